//! fed-node restarts, as in an upgrade.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::labelled_wav;
use serde_json::json;

use crate::runner::{Case, full, gate};
use crate::support::office::{add, explains};
use crate::support::sql::{expect, wait_for_ami};
use crate::support::{DEADLINE, Roles, User, kill_server, no_channels, restore};
use crate::survival::conversation::{CALLEE, CALLER, Conversation};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(a_rolling_restart_fails_no_call),
        full(&OFFICE).once(a_node_that_does_not_return_goes_offline),
        full(&OFFICE).once(idle_services_return_to_their_node),
    ]
}

pub(crate) const PROVISIONING: Duration = Duration::from_secs(900);

/// Calls until told to stop. Returns how long each call took until both parties heard each other.
fn call_steadily((dialled, caller, callee): &(String, User, User), is_over: &AtomicBool) -> Result<Vec<Duration>> {
    let mut times = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let start = Instant::now();
        let call = Conversation::by(dialled, caller.clone(), callee.clone());
        let mut call = call.with_context(|| format!("call {} of {}", times.len(), caller.id))?;
        times.push(start.elapsed());
        call.hang_up(times.len() % 2)?;
        thread::sleep(Duration::from_millis(200));
    }
    Ok(times)
}

fn sessions(lab: &Lab) -> Result<Vec<String>> {
    let nodes = lab.hosts[0].node()?.json(&["node", "list"])?;
    let objects = fed_tests::lab::all_objects(&nodes);
    let sessions = Vec::from_iter(objects.iter().filter_map(|node| Some(node.get("session")?.to_string())));
    ensure!(sessions.len() >= lab.hosts.len(), "{nodes}");
    Ok(sessions)
}

pub(crate) fn a_rolling_restart_fails_no_call(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let astray = t.user("astray", t.near, "")?;
    let forward = format!("--forward-offline {}", astray.number);
    let mut lines = Vec::new();
    for (from, to) in [(t.near, t.far), (t.far, t.third), (t.third, t.near), (t.far, t.far)] {
        let (caller, callee) = (t.user("ann", from, "")?, t.user("bob", to, &forward)?);
        lines.push((callee.number.clone(), caller, callee));
    }
    for (kind, flags) in [("queue", format!("--node {}", t.far.name)), ("group", String::new())] {
        let (caller, member) = (t.user("ann", t.near, "")?, t.user("member", t.third, "")?);
        let (_, number) = add(&t, kind, &format!("--member {} {flags}", member.id))?;
        lines.push((number, caller, member));
    }
    let mut standing = Conversation::between(&t, t.near, t.third)?;
    let mut lamps = Vec::new();
    for (host, side) in [(t.far, CALLER), (t.near, CALLEE), (t.third, CALLER)] {
        let lamp = t
            .user("watcher", host, "")?
            .subscribe("dialog", &standing.users[side].number)?;
        lamp.wait_for("confirmed", DEADLINE)?;
        lamps.push(lamp);
    }
    let (sound, greeting) = (t.name("sound"), lab.folder().join("greeting.wav"));
    fs::write(&greeting, labelled_wav("greeting"))?;
    t.run(&format!("sound add {sound} --file {}", greeting.display()))?;
    let (guest, chosen) = (t.user("guest", t.third, "")?, t.user("chosen", t.far, "")?);
    let (_, menu) = add(
        &t,
        "menu",
        &format!("--greeting {sound} --timeout 5 --retries 9 --key 1={}", chosen.number),
    )?;
    let (before, is_over) = (sessions(lab)?, AtomicBool::new(false));
    // The first NOTIFY of a subscription can overtake those of the new hint's earlier states, which are discarded here.
    for (index, lamp) in lamps.iter().enumerate() {
        ensure!(
            lamp.latest().contains("confirmed"),
            "lamp {index} is dark before the restarts"
        );
    }

    let mut times = thread::scope(|scope| {
        let callers = Vec::from_iter(lines.iter().map(|line| scope.spawn(|| call_steadily(line, &is_over))));
        let restarted = (0..lab.hosts.len()).try_for_each(|host| {
            let mut in_menu = guest.connect(&menu)?;
            in_menu.rtp().wait_prompt("greeting", DEADLINE)?;
            lab.hosts[host].stop_node_for_restart()?;
            lab.hosts[host].restart_node()?;
            eventually(DEADLINE, || {
                in_menu.rtp().press("1")?;
                chosen.phone.incoming(Duration::from_secs(1))
            })
            .context("the caller in the menu")?;
            in_menu.hang_up()?;
            eventually(PROVISIONING, || {
                let log = lab.hosts[host].node()?.said()?;
                let last_run = log.rsplit("SIGUSR2").next().unwrap_or_default();
                ensure!(last_run.contains("Asterisk and map agree"), "the resync has not ended");
                Ok(())
            })
        });
        is_over.store(true, Ordering::Relaxed);
        let times = callers
            .into_iter()
            .map(|caller| caller.join().map_err(|_| anyhow!("panicked"))?);
        times
            .collect::<Result<Vec<_>>>()
            .and_then(|times| restarted.map(|()| times.concat()))
    })?;
    times.sort();
    let (median, longest) = (times[times.len() / 2], times[times.len() - 1]);
    println!(
        "    {} calls, none failed; audio after {median:.2?} (median), {longest:.2?} (longest)",
        times.len()
    );
    ensure!(astray.phone.invites() == 0, "a call took the offline forward");
    ensure!(sessions(lab)? == before, "a session ended");
    let callers = Vec::from_iter(lines.iter().map(|(_, caller, _)| format!("'{}'", caller.number))).join(", ");
    let records = format!("SELECT count(*) FROM cdr_calls WHERE caller_number IN ({callers})");
    expect(&Roles::new(lab, 0, 1), &records, json!([[times.len()]]))?;
    for (index, lamp) in lamps.iter().enumerate() {
        ensure!(
            lamp.wait_for("terminated", Duration::ZERO).is_err(),
            "lamp {index} went dark during the call"
        );
    }

    // The new processes know the calls of their predecessors.
    standing.talk()?;
    kill_server(lab, 2)?;
    standing.called_back(CALLEE)?;
    standing.hang_up(CALLER)?;
    lamps[0].wait_for("terminated", DEADLINE)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])
}

fn a_node_that_does_not_return_goes_offline(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.far, "")?, t.user("bob", t.far, "")?);
    lab.hosts[1].stop_node_for_restart()?;
    // It rings when the wait is over.
    Conversation::by(&bob.number.clone(), ann, bob)?.hang_up(CALLER)?;
    lab.hosts[0].wait_peer_down(&lab.hosts[1], DEADLINE)
}

fn idle_services_return_to_their_node(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob, agent) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.third, "")?,
        t.user("agent", t.third, "")?,
    );
    let (_, room) = add(&t, "room", "--node h2")?;
    // One for each stand-in, because the leader and a follower write differently.
    let mut queues = Vec::new();
    for stand_in in ["h1", "h3"] {
        queues.push(loop {
            let (_, queue) = add(&t, "queue", &format!("--node h2 --member {}", agent.id))?;
            let explained = t.run(&format!("route {queue} --from {} --explain", ann.id))?;
            ensure!(explained.contains("is hosted at h2"), "{explained}");
            if explained.contains(&format!("h2, failing that at {stand_in}")) {
                break queue;
            }
        });
    }
    kill_server(lab, 1)?;
    for host in [0, 2] {
        lab.hosts[host].wait_peer_down(&lab.hosts[1], DEADLINE)?;
    }
    let (mut first, mut second) = (ann.connect(&room)?, bob.connect(&room)?);
    first.rtp().wait_voice(&bob.phone, DEADLINE)?;

    restore(lab)?;
    let t = Roles::new(lab, 0, 1);
    for queue in &queues {
        explains(&t, &ann, queue, "is hosted at h2")?;
    }
    let explained = t.run(&format!("route {room} --from {} --explain", ann.id))?;
    ensure!(!explained.contains("is hosted at h2"), "an occupied room has moved");
    second.rtp().wait_voice(&ann.phone, DEADLINE)?;
    first.hang_up()?;
    second.hang_up()?;
    explains(&t, &ann, &room, "is hosted at h2")?;
    Conversation::by(&queues[0], ann, agent)?.hang_up(CALLER)
}
