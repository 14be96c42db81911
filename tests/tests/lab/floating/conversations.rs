//! Conversations go on at the heir, without ringing where the phone supports `Replaces`.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Leg;
use serde_json::json;

use super::site::{FLOATING, IP, call, call_each_other, desk_phone, fixed_phone, let_calls_age, only_at, resumed};
use crate::support::carrier::contains;
use crate::support::office::add;
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User, isolate, kill_server, no_channels, restore};
use crate::survival::conversation::{CALLEE, CALLER, Conversation, PLEASE_WAIT};

fn old_phone(lab: &Lab, stem: &str) -> Result<User> {
    desk_phone(lab, stem).inspect(|user| user.phone.support_replaces(false))
}

fn between_desk_phones(lab: &Lab) -> Result<Conversation> {
    call(&desk_phone(lab, "ann")?, &desk_phone(lab, "bob")?)
}

fn finish(calls: &mut [Conversation]) -> Result<()> {
    for (index, call) in calls.iter_mut().enumerate() {
        call.hold_and_resume().with_context(|| format!("call {index}"))?;
        call.hang_up(index % 2).with_context(|| format!("call {index}"))?;
    }
    Ok(())
}

fn all_resumed(calls: &mut [Conversation]) -> Result<()> {
    let mut calls = calls.iter_mut().enumerate();
    calls.try_for_each(|(index, call)| resumed(call).with_context(|| format!("call {index}")))
}

fn takes_call_back(call: &mut Conversation, side: usize) -> Result<()> {
    call.legs[side] = Leg::Received(Box::new(call.users[side].incoming().context("the call back")?));
    if call.users[1 - side].server == FLOATING {
        call.legs[1 - side].wait_replaced(DEADLINE)?;
    }
    call.talk()?;
    call.shows_each_other()
}

fn has_one_record(lab: &Lab, call: &Conversation) -> Result<()> {
    let [ann, bob] = call.users.each_ref().map(|user| &user.id);
    let statement = format!(
        "SELECT disposition, reconnected FROM cdr_calls WHERE call_id IN \
         (SELECT call_id FROM cdr WHERE caller_device IN ('{ann}', '{bob}') OR callee_device IN ('{ann}', '{bob}'))"
    );
    expect(&Roles::new(lab, 0, 1), &statement, json!([["ANSWERED", 1]]))
}

pub(super) fn a_pair_resumes_its_conversations_without_a_quorum(lab: &mut Lab) -> Result<()> {
    let mut calls = [
        between_desk_phones(lab)?,
        call(&desk_phone(lab, "cat")?, &fixed_phone(lab, "near", 1)?)?,
    ];
    let (idle, mut rings) = (
        desk_phone(lab, "idle")?,
        call(&desk_phone(lab, "dan")?, &old_phone(lab, "old")?)?,
    );
    let_calls_age();
    kill_server(lab, 0)?;
    all_resumed(&mut calls)?;
    takes_call_back(&mut rings, CALLEE)?;
    rings.hang_up(CALLEE)?;
    for leg in calls.iter().flat_map(|call| &call.legs) {
        ensure!(
            !leg.rtp().prompts().contains(&PLEASE_WAIT.to_owned()),
            "a party was asked to wait"
        );
    }
    finish(&mut calls)?;
    call_each_other(&idle, &rings.users[CALLER])?;
    no_channels(&[&lab.hosts[1]])?;
    restore(lab)?;
    only_at(lab, 1, &[&idle])?;
    calls.iter().try_for_each(|call| has_one_record(lab, call))
}

/// Asterisk repeats an INVITE for half a minute, so one that the standby had sent would arrive after the split.
pub(super) fn a_standby_that_is_cut_off_takes_no_call(lab: &mut Lab) -> Result<()> {
    let mut calls = [between_desk_phones(lab)?];
    let_calls_age();
    lab.network.cut("h2", "phones")?;
    isolate(lab, 1)?;
    lab.wait_holders(IP, &[0, 1])?;
    eventually(DEADLINE, || {
        contains(&lab.hosts[1].asterisk.cli("pjsip show contacts")?, "Unavail")
    })?;
    let invited = lab.hosts[1].asterisk.channels()?;
    ensure!(invited.is_empty(), "the standby calls the phones: {invited:#?}");
    restore(lab)?;
    lab.wait_holders(IP, &[0])?;
    calls[0].talk().context("after the split")?;
    ensure!(calls[0].rung() == [0, 1], "a phone rang");
    finish(&mut calls)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])
}

/// No phone can then prove that the heir is on the network.
pub(super) fn a_pair_resumes_phones_that_are_not_qualified(lab: &mut Lab) -> Result<()> {
    Roles::new(lab, 0, 1).run("profile add default --set aor.qualify_frequency=0")?;
    let mut calls = [between_desk_phones(lab)?];
    let_calls_age();
    kill_server(lab, 0)?;
    all_resumed(&mut calls)?;
    finish(&mut calls)
}

pub(super) fn every_kind_of_conversation_survives_its_server(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (agent, target) = (desk_phone(lab, "agent")?, desk_phone(lab, "target")?);
    let (_, queue) = add(&t, "queue", &format!("--member {} --node h3", agent.id))?;
    let mut calls = [
        between_desk_phones(lab)?,
        call(&desk_phone(lab, "out")?, &fixed_phone(lab, "far", 2)?)?,
        call(&fixed_phone(lab, "far", 2)?, &desk_phone(lab, "in")?)?,
        call(&fixed_phone(lab, "near", 1)?, &desk_phone(lab, "in")?)?,
        // It leaves the server and comes back.
        Conversation::by(&queue, desk_phone(lab, "customer")?, agent)?,
    ];
    let mut members = Vec::new();
    for owner in ["h1", "h3"] {
        let (_, room) = add(&t, "room", &format!("--node {owner}"))?;
        let users = [desk_phone(lab, "guest")?, fixed_phone(lab, "host", 2)?];
        let legs = [users[0].connect(&room)?, users[1].connect(&room)?].map(|call| Leg::Placed(Box::new(call)));
        members.push(Conversation { users, legs });
    }
    members.iter().try_for_each(Conversation::talk)?;
    let mut rings = call(&fixed_phone(lab, "far", 2)?, &old_phone(lab, "old")?)?;
    let mut held = call(&desk_phone(lab, "holder")?, &fixed_phone(lab, "far", 2)?)?;
    held.legs[CALLER].hold(true)?;
    let mut over = call(&fixed_phone(lab, "far", 2)?, &desk_phone(lab, "gone")?)?;
    let_calls_age();
    over.legs[CALLEE].forget();

    kill_server(lab, 0)?;
    all_resumed(&mut calls)?;
    takes_call_back(&mut rings, CALLEE).context("without Replaces")?;
    takes_call_back(&mut held, CALLER).context("on hold")?;
    over.ends(CALLER).context("the party whose partner has hung up")?;
    for room in &mut members {
        room.legs[0].wait_replaced(DEADLINE)?;
        room.talk().context("in a room")?;
    }
    calls[2].legs[CALLEE].transfer(&format!("sip:{}@{IP}", target.number))?;
    calls[2].legs[CALLEE] = Leg::Received(Box::new(target.incoming()?));
    calls[2].users[CALLEE] = target;
    calls[2].talk().context("after a transfer")?;
    // By now the other servers have found the failure too.
    lab.hosts[2].wait_peer_down(&lab.hosts[0], DEADLINE)?;
    finish(&mut calls)?;
    let mut called_back = [rings, held];
    finish(&mut called_back)?;
    let rung = [&called_back[0], &called_back[1], &over, &members[0], &members[1]].map(Conversation::rung);
    ensure!(
        rung == [[0, 2], [1, 1], [0, 1], [0, 0], [0, 0]],
        "the phones rang {rung:?} times"
    );
    members
        .iter_mut()
        .flat_map(|room| &mut room.legs)
        .try_for_each(Leg::end)?;
    no_channels(&[&lab.hosts[1], &lab.hosts[2]])?;
    restore(lab)?;
    [1, 3]
        .into_iter()
        .try_for_each(|index| has_one_record(lab, &calls[index]))?;
    lab.expect_no_drift(3)
}

pub(super) fn a_split_and_its_end_both_move_the_conversations(lab: &mut Lab) -> Result<()> {
    let mut calls = [
        between_desk_phones(lab)?,
        call(&fixed_phone(lab, "far", 2)?, &desk_phone(lab, "in")?)?,
    ];
    let_calls_age();
    lab.network.cut("h1", "phones")?;
    isolate(lab, 0)?;
    all_resumed(&mut calls).context("in the split")?;
    calls.iter_mut().try_for_each(Conversation::hold_and_resume)?;
    let_calls_age();
    restore(lab)?;
    lab.wait_holders(IP, &[0])?;
    all_resumed(&mut calls).context("after the split")?;
    no_channels(&[&lab.hosts[1]])?;
    finish(&mut calls)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[2]])
}

pub(super) fn a_drain_hands_over_and_breaks_no_call(lab: &mut Lab) -> Result<()> {
    let mut calls = [
        between_desk_phones(lab)?,
        call(&desk_phone(lab, "cat")?, &fixed_phone(lab, "near", 1)?)?,
    ];
    let mut stays = call(&old_phone(lab, "old")?, &fixed_phone(lab, "near", 1)?)?;
    stays.users[CALLER].phone.behave(fed_tests::phone::Behaviour::Ring);
    let_calls_age();
    Roles::new(lab, 0, 1).run("node drain h1 --no-wait")?;
    all_resumed(&mut calls)?;
    stays.users[CALLER].incoming()?.wait_cancel(DEADLINE)?;
    stays.talk().context("the call of a phone without Replaces")?;
    stays.legs[CALLEE].end()?;
    no_channels(&[&lab.hosts[0]])?;
    lab.wait_holders(IP, &[1])?;

    // A drained server is still the last resort.
    let file = lab.hosts[0].node()?.data_dir().join(format!("yield-{IP}"));
    eventually(DEADLINE, || contains(&std::fs::read_to_string(&file)?, "0"))?;
    calls[1].hang_up(CALLER)?;
    let_calls_age();
    kill_server(lab, 1)?;
    all_resumed(&mut calls[..1])?;
    finish(&mut calls[..1])?;
    no_channels(&[&lab.hosts[0]])
}

/// The drain first waits half a minute for that call.
pub(super) fn a_drain_calls_a_holding_phone_back(lab: &mut Lab) -> Result<()> {
    (lab.hosts.iter()).try_for_each(|host| crate::calls::audio::install_music(host).map(drop))?;
    let mut held = call(&desk_phone(lab, "holder")?, &fixed_phone(lab, "far", 2)?)?;
    held.legs[CALLER].hold(true)?;
    let_calls_age();
    Roles::new(lab, 0, 1).run("node drain h1 --deadline 60s")?;
    takes_call_back(&mut held, CALLER)?;
    finish(&mut [held])?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1], &lab.hosts[2]])?;

    (0..2).try_for_each(|host| lab.hosts[host].asterisk.kill())?;
    lab.wait_holders(IP, &[])?;
    eventually(DEADLINE, || {
        let report = lab.hosts[2].node()?.try_run(&["doctor", "--all"])?.stdout;
        contains(&String::from_utf8(report)?, &format!("no server holds {IP}"))
    })
}

pub(super) fn a_rehearsal_reports_its_times_and_spares_a_held_call(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 2, 1);
    let mut calls = [
        between_desk_phones(lab)?,
        call(&desk_phone(lab, "cat")?, &fixed_phone(lab, "far", 2)?)?,
        call(&desk_phone(lab, "dan")?, &fixed_phone(lab, "own", 0)?)?,
    ];
    let rehearse = format!("floating-address rehearse {IP}");
    calls[0].legs[CALLER].hold(true)?;
    let_calls_age();
    let refusal = t.run(&rehearse).err().context("a held call was put at risk")?;
    contains(&format!("{refusal:#}"), "1 of its calls would not be resumed")?;
    calls[0].legs[CALLER].hold(false)?;
    for heir in ["h2", "h1"] {
        let_calls_age();
        let report = t.run(&rehearse)?;
        for line in [&format!("to {heir}"), "4 of 4 phones", "4 of 4 calls"] {
            contains(&report, line)?;
        }
        all_resumed(&mut calls).with_context(|| format!("at {heir}"))?;
    }
    no_channels(&[&lab.hosts[1]])?;
    finish(&mut calls)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[2]])?;
    calls.iter().try_for_each(|call| has_one_record(lab, call))
}
