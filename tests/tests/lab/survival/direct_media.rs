//! Phones whose profile has `direct_media=yes`.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};

use crate::runner::{Case, full};
use crate::support::office::shows;
use crate::support::{DEADLINE, Roles, kill_server, no_channels, restore};
use crate::survival::conversation::{CALLEE, CALLER, Conversation};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE)
            .once(direct_media_bypasses_and_outlives_both_servers)
            .owning("direct"),
    ]
}

/// Reads a variable of the channels whose names start with `prefix`.
pub(crate) fn variables(host: &Host, prefix: &str, name: &str) -> Result<Vec<String>> {
    let listing = host.asterisk.cli("core show channels concise")?;
    let read = |line: &str| {
        let id = line.rsplit('!').next().unwrap_or_default();
        Ok(host
            .asterisk
            .ari("GET", &format!("/channels/{id}/variable?variable={name}"))?
            .1)
    };
    listing
        .lines()
        .filter(|line| line.starts_with(prefix))
        .map(read)
        .collect()
}

fn bypasses(call: &Conversation, hosts: [&Host; 2]) -> Result<()> {
    let received = |host| variables(host, "PJSIP/", "CHANNEL(rtcp,rxcount)");
    eventually(DEADLINE, || {
        let before = hosts.map(received).into_iter().collect::<Result<Vec<_>>>()?.concat();
        (0..3).try_for_each(|_| call.talk())?;
        let after = hosts.map(received).into_iter().collect::<Result<Vec<_>>>()?.concat();
        ensure!(
            before.len() == 4 && before == after,
            "RTP passes the servers: {before:?}, then {after:?}"
        );
        Ok(())
    })
}

fn direct_media_bypasses_and_outlives_both_servers(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    t.run("profile add direct --set direct_media=yes")?;
    for host in &lab.hosts {
        let endpoints = host.asterisk.endpoints()?;
        for trunk in endpoints.iter().filter(|word| {
            word.strip_prefix("fed-node-")
                .is_some_and(|id| id.parse::<u64>().is_ok())
        }) {
            shows(
                host,
                &format!("pjsip show endpoint {trunk}"),
                "direct_media                       : true",
            )?;
        }
    }
    let direct = |from, to| {
        let (ann, bob) = (
            t.user("ann", from, "--profile direct")?,
            t.user("bob", to, "--profile direct")?,
        );
        Conversation::by(&bob.number.clone(), ann, bob)
    };
    for (from, to) in [(t.near, t.far), (t.far, t.third)] {
        let mut call = direct(from, to)?;
        bypasses(&call, [from, to])?;
        call.hold_and_resume()?;
        bypasses(&call, [from, to])?;
        call.hang_up(CALLEE)?;
        no_channels(&[from, to])?;
    }

    // With only one such phone, the call keeps the frame hook, and is repaired like any other.
    let (ann, bob) = (t.user("ann", t.near, "--profile direct")?, t.user("bob", t.far, "")?);
    let mut relayed = Conversation::by(&bob.number.clone(), ann, bob)?;
    for host in [t.near, t.far] {
        shows(host, "bridge show all", "simple_bridge")?;
    }
    let call = direct(t.near, t.far)?;
    eventually(DEADLINE, || {
        let legs = [(CALLER, t.near), (CALLEE, t.far)];
        legs.into_iter().try_for_each(|(side, host)| {
            let channel = format!("PJSIP/{}-", call.users[side].id);
            let told = variables(host, &channel, "CHANNEL(rtp,direct)")?.concat();
            ensure!(told.contains(&lab.phones_ip().to_string()), "{channel} sends to {told}");
            Ok(())
        })
    })?;
    // The servers' re-INVITEs collide, so the caller of this one may still send to the other server.
    let mut young = direct(t.near, t.far)?;
    young.talk()?;
    kill_server(lab, 1)?;
    relayed.called_back(CALLEE)?;
    relayed.hang_up(CALLER)?;
    if young.rung() != [0, 1] {
        young.called_back(CALLEE)?;
    }
    young.talk().context("a call whose direct media was being set up")?;
    drop(young);
    call.talk()?;
    restore(lab)?;
    call.talk()?;
    kill_server(lab, 0)?;
    call.talk()?;
    ensure!(call.rung() == [0, 1], "a phone was called back");
    ensure!(call.legs[CALLER].rtp().prompts().is_empty(), "the call was interrupted");
    Ok(())
}
