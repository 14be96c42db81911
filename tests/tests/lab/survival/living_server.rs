//! A server looks dead to the others, but still has its calls.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, LegState};

use crate::runner::{Case, full};
use crate::support::office::{add, explains};
use crate::support::{DEADLINE, Roles, isolate, kill_server, no_channels, restore};
use crate::survival::conversation::{CALLEE, CALLER, Conversation, PLEASE_WAIT};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).once(calls_with_audio_or_signalling_are_left_alone),
        full(&OFFICE).once(a_caller_who_reaches_a_former_owner_is_moved),
        full(&OFFICE).once(only_the_majority_calls_back_and_waiting_parties_are_joined_when_a_partition_heals),
    ]
}

/// Without a quorum the near node suspects every server. That it releases the third shows that it has judged the far one.
fn calls_with_audio_or_signalling_are_left_alone(lab: &mut Lab) -> Result<()> {
    for blocks_sip in [false, true] {
        restore(lab)?;
        let t = Roles::new(lab, 0, 1);
        let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
        if !blocks_sip {
            bob.phone.mute();
        }
        let (mut spared, answered) = (ann.connect(&bob.number)?, bob.incoming()?);
        let lost = Conversation::between(&t, t.near, t.third)?;
        lost.talk()?;
        if blocks_sip {
            t.far
                .namespace
                .drop_incoming(&format!("ip saddr {} udp dport 5060", t.near.ip))?;
        }
        lab.hosts[1].node_mut()?.kill()?;
        kill_server(lab, 2)?;
        let released = lost.hears(CALLER, PLEASE_WAIT);
        lab.hosts[1].namespace.accept_incoming()?;
        released?;
        let heard = answered.rtp().wait_voice(&ann.phone, DEADLINE);
        heard.with_context(|| format!("SIP blocked: {blocks_sip}"))?;
        ensure!(spared.rtp().prompts().is_empty(), "a living call was interrupted");
        ensure!(lost.rung() == [0, 1], "a node without a quorum called back");
        spared.hang_up()?;
        let [mut waiting, _] = lost.legs;
        waiting.end()?;
        no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    }
    Ok(())
}

/// The caller's fed-node is cut off, so it does not learn that the room has moved.
fn a_caller_who_reaches_a_former_owner_is_moved(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.third, "")?);
    let (name, room) = add(&t, "room", &format!("--node {}", t.far.name))?;
    t.third.isolate_node()?;
    let meet = || {
        t.near.wait_peer_down(t.third, DEADLINE)?;
        t.run(&format!("room set {name} --node {}", t.near.name))?;
        explains(&Roles::new(lab, 1, 0), &ann, &room, "is hosted at h1")?;
        let first = ann.connect(&room)?;
        first.rtp().wait_prompt("conf-onlyperson", DEADLINE)?;
        let second = bob.connect(&room)?;
        first.rtp().wait_voice(&bob.phone, DEADLINE)?;
        second.rtp().wait_voice(&ann.phone, DEADLINE)
    };
    let met = meet();
    t.third.namespace.accept_incoming()?;
    met?;
    lab.wait_healthy(2 * DEADLINE)?;
    no_channels(&Vec::from_iter(&lab.hosts))
}

fn only_the_majority_calls_back_and_waiting_parties_are_joined_when_a_partition_heals(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    t.run("setting set reconnect_timeout 120")?;
    // With the side that will be cut off.
    let mut calls = [
        (Conversation::between(&t, t.near, t.far)?, CALLEE),
        (Conversation::between(&t, t.far, t.third)?, CALLER),
    ];
    for (call, _) in &calls {
        call.talk()?;
        call.users.iter().for_each(|user| user.phone.behave(Behaviour::Ring));
    }
    isolate(lab, 1)?;
    let mut second_calls = Vec::new();
    for (call, minority) in &calls {
        call.hears(CALLER, PLEASE_WAIT)?;
        call.hears(CALLEE, PLEASE_WAIT)?;
        second_calls.push(call.users[*minority].incoming()?);
    }
    restore(lab)?;
    for ((call, minority), second) in calls.iter_mut().zip(second_calls) {
        second.wait_cancel(DEADLINE)?;
        call.talk()?;
        call.shows_each_other()?;
        let mut expected = [0, 1];
        expected[*minority] += 1;
        ensure!(call.rung() == expected, "the phones rang {:?} times", call.rung());
        ensure!(call.legs[CALLER].poll()? == LegState::Up, "the caller was hung up");
        call.hang_up(*minority)?;
    }
    no_channels(&Vec::from_iter(&lab.hosts))?;
    Roles::new(lab, 0, 1).run("setting unset reconnect_timeout").map(drop)
}
