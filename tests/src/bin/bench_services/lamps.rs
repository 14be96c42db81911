//! The time from a phone's answer or hang-up to the NOTIFY at a watching phone. `USERS=20` shortens the run.
//!
//! The users are spread over the servers, and every server watches all of them. At a user's own server the watcher
//! subscribes to a plain `PJSIP/<device>` hint, which does not involve fed-node: that is the baseline.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::Result;
use fed_tests::figures::Figures;
use fed_tests::lab::{CONTEXT, Lab};
use fed_tests::phone::{Behaviour, Phone, Subscription, Transport};
use fed_tests::{eventually, parameter};

const DEADLINE: Duration = Duration::from_secs(30);
const TARGET_MS: f64 = 100.0;

pub(crate) fn measure(lab: &Lab) -> Result<()> {
    let count: usize = parameter("USERS", 500)?;
    let users: Vec<String> = (0..count).map(|index| format!("user{index}")).collect();
    let watchers = prepare(lab, &users)?;
    let home = |index: usize| index % lab.hosts.len();
    let mut lamps: Vec<Vec<Subscription>> = Vec::new();
    for (index, user) in users.iter().enumerate() {
        let subscribe = |(at, watcher): (usize, &Phone)| {
            let prefix = if at == home(index) { "9" } else { "" };
            watcher.subscribe(lab.hosts[at].sip(), "dialog", &format!("{prefix}{user}"))
        };
        lamps.push(watchers.iter().enumerate().map(subscribe).collect::<Result<_>>()?);
    }

    let (mut local, mut remote) = (Figures::default(), Figures::default());
    for (index, (user, lamps)) in users.iter().zip(&lamps).enumerate() {
        let mut record = |state: &str, since: Instant| -> Result<()> {
            for (at, lamp) in lamps.iter().enumerate() {
                let figures = if at == home(index) { &mut local } else { &mut remote };
                figures.add(lamp.wait_for(state, DEADLINE)?.duration_since(since));
            }
            Ok(())
        };
        let (server, phone) = (lab.hosts[home(index)].sip(), lab.phone_of(user, Transport::Udp)?);
        phone.behave(Behaviour::Ring);
        phone.register(server)?;
        let mut call = watchers[home(index)].call(server, &format!("7{user}"))?;
        let incoming = phone.incoming(DEADLINE)?;
        for lamp in lamps {
            lamp.wait_for("<state>early", DEADLINE)?;
        }
        let answered = Instant::now();
        incoming.answer()?;
        call.wait_answer(DEADLINE)?;
        record("<state>confirmed", answered)?;
        let ended = Instant::now();
        incoming.hang_up()?;
        record("<state>terminated", ended)?;
    }
    let verdict = if remote.percentile(0.99) <= TARGET_MS {
        "met"
    } else {
        "MISSED"
    };
    println!("lamp changes with {count} watched users");
    println!("  same server, plain hint: {}", local.words());
    println!(
        "  other servers:           {} (target p99 <= {TARGET_MS} ms: {verdict})",
        remote.words()
    );
    Ok(())
}

/// Adds the users and the plain hints `9<user>`, and returns a watching phone for each server.
fn prepare(lab: &Lab, users: &[String]) -> Result<Vec<Phone>> {
    lab.import_users(users)?;
    let mut watchers = Vec::new();
    for (at, host) in lab.hosts.iter().enumerate() {
        let file = host.asterisk.etc().join("extensions.conf");
        let hints = format!("[{CONTEXT}](+)\nexten => _9user.,hint,PJSIP/${{EXTEN:1}}\n");
        fs::write(&file, fs::read_to_string(&file)? + &hints)?;
        host.asterisk.cli("dialplan reload")?;
        let id = format!("watcher{at}");
        lab.add_user(at, &id, &[])?;
        watchers.push(eventually(DEADLINE, || lab.registered(&id, Transport::Udp, at))?);
    }
    Ok(watchers)
}
