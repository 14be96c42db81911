//! Delays all traffic between two hosts through a pair of TUN devices, because not every kernel has netem.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use fed_tests::lab::{Host, finish};
use tun_rs::{DeviceBuilder, SyncDevice};

/// Lasts until the process ends. Phones keep their direct path to every host.
pub(crate) fn separate(a: &Host, b: &Host, round_trip: Duration) -> Result<()> {
    let (at_a, at_b) = (divert(a, b)?, divert(b, a)?);
    carry(at_a.clone(), at_b.clone(), round_trip / 2);
    carry(at_b, at_a, round_trip / 2);
    Ok(())
}

fn divert(from: &Host, to: &Host) -> Result<Arc<SyncDevice>> {
    let name = format!("to-{}", to.name);
    let route = format!("route add {}/32 dev {name} src {}", to.ip, from.ip);
    let device = from
        .namespace
        .enter(|| DeviceBuilder::new().name(name).enable(true).build_sync())??;
    finish(from.namespace.command("ip").args(route.split(' ')))?;
    Ok(Arc::new(device))
}

fn carry(from: Arc<SyncDevice>, to: Arc<SyncDevice>, delay: Duration) {
    let (send, queue) = mpsc::channel();
    thread::spawn(move || {
        let mut packet = [0; 2_048];
        while let Ok(length) = from.recv(&mut packet)
            && send.send((Instant::now() + delay, packet[..length].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        for (due, packet) in queue {
            // This is the delay of the link.
            thread::sleep(due.saturating_duration_since(Instant::now()));
            // A full queue loses the packet, as on a real link.
            let _ = to.send(&packet);
        }
    });
}
