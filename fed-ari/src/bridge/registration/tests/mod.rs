//! Tests of the state machine and the queue against a model registrar and the real map, without I/O.

mod model;
mod properties;
mod registrar;
mod scenarios;
mod script;
mod takeovers;

use std::time::{Duration, Instant, SystemTime};

use fed_core::ids::DeviceId;

use super::{queue::Queue, state::When, worker::event_time};

#[test]
fn an_urgent_check_overtakes_an_import_and_requests_are_coalesced() {
    let (mut queue, now) = (Queue::new(Duration::from_secs(5)), Instant::now());
    let devices: Vec<_> = (0..100)
        .map(|n| DeviceId::new(format!("d{n:02}")).expect("an id"))
        .collect();
    for device in devices.iter().chain(&devices) {
        queue.schedule(device, When::Later, now);
    }
    assert!(queue.next_batch(now).is_none() && !queue.is_settled());
    let now = queue.next_due().expect("a queued check");
    queue.schedule(&devices[99], When::Now, now);
    queue.schedule(&devices[99], When::Later, now);
    let batches: Vec<_> = std::iter::from_fn(|| queue.next_batch(now))
        .map(|batch| batch.devices)
        .collect();
    assert!(batches[0].contains(&devices[99]));
    assert_eq!(
        batches.iter().map(|batch| batch.len()).collect::<Vec<_>>(),
        [33, 32, 32, 3]
    );
    assert!(queue.is_settled());
}

#[test]
fn a_late_event_is_backdated_unless_the_wall_clock_was_set() {
    let (delay, before) = (Duration::from_secs(5), Instant::now());
    assert!(event_time(Some(SystemTime::now() - delay)).elapsed() >= delay);
    for timestamp in [
        Some(SystemTime::now() + 100 * delay),
        Some(SystemTime::UNIX_EPOCH),
        None,
    ] {
        assert!(event_time(timestamp) >= before);
    }
}
