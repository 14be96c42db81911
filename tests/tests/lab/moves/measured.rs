//! How soon a move is known, and what comes of one who comes back while her old contact is being deleted.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use fed_tests::eventually;
use fed_tests::figures::Figures;
use fed_tests::lab::{Asker, Following, Lab, Located};
use fed_tests::phone::{Phone, Transport};

use super::{SOON, alices};

/// Moves of which each is asked about once at every node, so long after the 200 OK: whether a call that is placed then goes to the new place. Nobody asks
/// before, which on a small machine is half of what is measured, and nothing is rounded up to the next question.
pub(super) fn asked(lab: &mut Lab) -> Result<()> {
    const AFTER: [f64; 5] = [1.0, 1.5, 2.0, 3.0, 10.0];
    const TIMES: usize = 100;
    let mut askers = lab
        .hosts
        .iter()
        .map(|host| Asker::open(&host.namespace))
        .collect::<Result<Vec<_>>>()?;
    lab.register(&alice(lab)?, 0)?;
    for pause in [Duration::ZERO, Duration::from_millis(20)] {
        let mut there = AFTER.map(|_| 0);
        for turn in 1..=TIMES * AFTER.len() {
            let wanted = lab.hosts[turn % lab.hosts.len()].sip();
            let step = turn % AFTER.len();
            thread::sleep(pause);
            let moved = alice(lab)?.register(wanted).with_context(|| format!("move {turn}"))?;
            wait_until(moved.ok + Duration::from_secs_f64(AFTER[step] / 1_000.0));
            askers.iter_mut().try_for_each(|asker| asker.put("alice"))?;
            let mut everywhere = true;
            for (asker, host) in askers.iter_mut().zip(&lab.hosts) {
                let (located, _) = asker.answer()?;
                ensure!(
                    !matches!(located, Located::Refused(_)),
                    "move {turn}, a call placed {} ms after the 200 OK: {} says {located:?}",
                    AFTER[step],
                    host.name
                );
                everywhere &= leads_to(&located, host.sip(), wanted);
            }
            there[step] += usize::from(everywhere);
            for (asker, host) in askers.iter_mut().zip(&lab.hosts) {
                when_located(asker, host.sip(), wanted).with_context(|| format!("move {turn}, at {}", host.name))?;
            }
        }
        println!("    moves that all nodes route, by the time since the 200 OK; {pause:?} between moves");
        println!("    (goal: half of them after 3 ms, 99 % after 10 ms)");
        for (after, there) in AFTER.iter().zip(there) {
            println!("    {after:5.1} ms: {there:3} of {TIMES}");
        }
    }
    Ok(())
}

/// A phone of hers with a contact that no server has seen. Who is back at a contact within three seconds has it looked at before she is bound (`Doubts` of
/// fed-ari), half a millisecond that others do not wait for.
fn alice(lab: &Lab) -> Result<Phone> {
    lab.phone_of("alice", Transport::Udp)
}

/// Sleeps are late by some 60 microseconds: the last of it is waited out awake.
fn wait_until(then: Instant) {
    thread::sleep(then.saturating_duration_since(Instant::now() + Duration::from_micros(100)));
    while Instant::now() < then {
        std::hint::spin_loop();
    }
}

/// When each node's own watch tells of a move. A change is shown to watchers when the node has applied it, and from then on it routes there.
pub(super) fn watched(lab: &mut Lab) -> Result<()> {
    const MOVES: usize = 200;
    lab.register(&alice(lab)?, 0)?;
    let mut watches = Vec::new();
    for host in &lab.hosts {
        watches.push(host.node()?.follow(&["watch", "-o", "json"])?);
    }
    // A watch begins with what comes after it was let in: she moves on until all tell of it.
    let mut turn = 0;
    eventually(SOON, || {
        turn += 1;
        let at = turn % lab.hosts.len();
        let phone = alice(lab)?;
        let since = Instant::now();
        lab.register(&phone, at)?;
        let contact = phone.contact();
        for watch in &watches {
            when_told(watch, &contact, since, Duration::from_secs(1))?;
        }
        Ok(())
    })?;
    let first = turn + 1;
    let mut everywhere = Figures::default();
    for turn in first..first + MOVES {
        let at = turn % lab.hosts.len();
        let phone = alice(lab)?;
        let since = Instant::now();
        let moved = phone.register(lab.hosts[at].sip())?;
        let contact = phone.contact();
        let mut last = moved.ok;
        for (watch, host) in watches.iter().zip(&lab.hosts) {
            let when = when_told(watch, &contact, since, SOON);
            last = last.max(when.with_context(|| format!("move {turn} as {} tells it", host.name))?);
        }
        everywhere.add(last.saturating_duration_since(moved.ok));
    }
    println!(
        "    from the 200 OK until every node's watch reports the move: {}",
        everywhere.words()
    );
    Ok(())
}

/// When a watch told, after `since`, that a device has this contact now.
fn when_told(watch: &Following, contact: &str, since: Instant, patience: Duration) -> Result<Instant> {
    let deadline = Instant::now() + patience;
    loop {
        let (at, line) = watch.next(deadline.saturating_duration_since(Instant::now()))?;
        let told: serde_json::Value = serde_json::from_str(&line).with_context(|| line.clone())?;
        let binding = &told["binding"];
        if told["event"] == "bound" && binding["contact"] == contact && at >= since {
            return Ok(at);
        }
    }
}

/// Whether an answer sends a call to `wanted`. `own` is the asker's own Asterisk, which is told "here".
fn leads_to(located: &Located, own: SocketAddr, wanted: SocketAddr) -> bool {
    match located {
        Located::Here => own == wanted,
        Located::At { address, .. } => *address == wanted.to_string(),
        Located::Refused(_) => false,
    }
}

/// Asks until calls for alice go to `wanted`: when that was asked, and when it was answered.
fn when_located(asker: &mut Asker, own: SocketAddr, wanted: SocketAddr) -> Result<(Instant, Instant)> {
    let deadline = Instant::now() + SOON;
    loop {
        let asked = Instant::now();
        let (located, at) = asker.ask("alice")?;
        if leads_to(&located, own, wanted) {
            return Ok((asked, at));
        }
        if at > deadline {
            bail!("still {located:?} after {SOON:?}");
        }
        thread::sleep(Duration::from_micros(200));
    }
}

/// What Asterisk says, in its own log only, of a registration that it drops after it has answered 200: the contact was taken away while it wrote it anew.
const DROPPED: &str = "Failed to update contact";

/// Back and forth between a 22 and a 16, with one contact at each: every time she is back as soon as both know that she had gone, which is before her old
/// contact is ended, or while it is. Asterisk takes that for a refresh, and the end must not take her along.
pub(super) fn coming_back(lab: &mut Lab) -> Result<()> {
    const TIMES: usize = 200;
    let phones = alices(lab)?;
    let places = [0, 2];
    let mut askers = places
        .iter()
        .map(|place| Asker::open(&lab.hosts[*place].namespace))
        .collect::<Result<Vec<_>>>()?;
    for turn in 0..TIMES {
        let at = places[turn % 2];
        phones[at].register(lab.hosts[at].sip())?;
        for (asker, place) in askers.iter_mut().zip(places) {
            when_located(asker, lab.hosts[place].sip(), lab.hosts[at].sip())
                .with_context(|| format!("time {turn}, at {}", lab.hosts[at].name))?;
        }
        if turn % 5 == 4 {
            // Whatever was going to be ended has ended by then; on a slower machine this looks too early, and sees less.
            thread::sleep(Duration::from_millis(300));
            let contacts = lab.hosts[at].asterisk.contacts()?;
            ensure!(
                contacts.iter().any(|(device, _)| device == "alice"),
                "time {turn}, at {}: her registration is gone",
                lab.hosts[at].name
            );
            eventually(SOON, || lab.hosts[1].expect_located("alice", &lab.hosts[at]))?;
        }
    }
    for place in places {
        let dropped = lab.hosts[place].asterisk.log_lines(DROPPED)?;
        ensure!(
            dropped == 0,
            "{} dropped {dropped} registrations",
            lab.hosts[place].name
        );
    }
    lab.expect_no_drift(lab.hosts.len())
}
