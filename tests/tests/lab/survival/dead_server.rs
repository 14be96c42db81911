//! A server or its Asterisk dies. Each case loses many calls at once, because a restart takes a while.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Leg, Transport};
use serde_json::json;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, ringing_user, takes};
use crate::support::sql::{expect, wait_for_ami};
use crate::support::{DEADLINE, Roles, kill_server, no_channels, restore};
use crate::survival::conversation::{CALLEE, CALLER, Conversation, PLEASE_WAIT, SORRY};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).once(calls_that_passed_through_go_on_without_ringing),
        gate(&OFFICE).once(lost_phones_are_called_back),
        at_edge().once(the_phones_of_a_failed_edge_are_called_back),
        full(&OFFICE).once(members_who_were_transferred_into_a_room_rejoin_it),
        full(&OFFICE).once(calls_go_on_after_a_call_back),
        full(&OFFICE).once(nothing_stays_behind).owning("lot"),
        full(&OFFICE).once(calls_lost_in_an_unnoticed_restart_are_called_back),
        full(&OFFICE).once(without_reconnection_calls_end),
    ]
}

fn calls_that_passed_through_go_on_without_ringing(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let mut calls = Vec::new();
    for (from, to) in [(t.near, t.far), (t.far, t.near), (t.far, t.far)] {
        let (caller, agent) = (t.user("ann", from, "")?, t.user("agent", to, "")?);
        let (_, queue) = add(&t, "queue", &format!("--member {} --node {}", agent.id, t.third.name))?;
        calls.push(Conversation::by(&queue, caller, agent)?);
    }
    let (mut transferred, target) = (Conversation::between(&t, t.near, t.third)?, t.user("cat", t.far, "")?);
    transferred.legs[CALLEE].transfer(&format!("sip:{}@{}", target.number, t.third.ip))?;
    transferred.legs[CALLEE] = Leg::Received(Box::new(target.incoming()?));
    transferred.users[CALLEE] = target;
    calls.push(transferred);
    calls.iter().try_for_each(Conversation::talk)?;

    let killed = Instant::now();
    kill_server(lab, 2)?;
    for call in &calls {
        call.talk()?;
        println!("    both hear each other {:.1?} after the kill", killed.elapsed());
    }
    for (index, call) in calls.iter_mut().enumerate() {
        ensure!(call.rung() == [0, 1], "call {index} rang {:?} times", call.rung());
        call.shows_each_other()?;
        call.hold_and_resume()?;
        call.hang_up(index % 2)?;
    }
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    restore(lab)?;
    calls.iter().try_for_each(|call| has_one_reconnected_record(lab, call))
}

fn has_one_reconnected_record(lab: &Lab, call: &Conversation) -> Result<()> {
    let [ann, bob] = call.users.each_ref().map(|user| &user.id);
    let told = format!(
        "SELECT count(*) > 0 FROM call_events WHERE event = 'reconnected' AND call_id IN \
         (SELECT call_id FROM call_events WHERE user IN ('{ann}', '{bob}'))"
    );
    expect(&Roles::new(lab, 0, 1), &told, json!([[1]]))?;
    has_one_record(lab, call, true)
}

fn has_one_record(lab: &Lab, call: &Conversation, is_reconnected: bool) -> Result<()> {
    let [ann, bob] = call.users.each_ref().map(|user| &user.id);
    let statement = format!(
        "SELECT disposition, reconnected FROM cdr_calls WHERE call_id IN \
         (SELECT call_id FROM cdr WHERE caller_device IN ('{ann}', '{bob}') OR callee_device IN ('{ann}', '{bob}'))"
    );
    expect(
        &Roles::new(lab, 0, 1),
        &statement,
        json!([["ANSWERED", u8::from(is_reconnected)]]),
    )
}

fn lost_phones_are_called_back(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    // At their last contact.
    let mut calls = vec![
        (Conversation::between(&t, t.near, t.third)?, CALLEE),
        (Conversation::between(&t, t.third, t.far)?, CALLER),
    ];
    // At their other registration.
    let (twice, callee) = (t.user("ann", t.third, "--max-contacts 2")?, t.user("bob", t.far, "")?);
    let second = t.lab.phone_of(&twice.id, Transport::Udp)?;
    second.register(t.near.sip())?;
    calls.push((Conversation::by(&callee.number.clone(), twice, callee)?, CALLER));
    calls[2].0.users[CALLER].phone = second;
    // After the administrator's own `Dial(PJSIP/device)`.
    let (caller, callee) = (t.user("ann", t.near, "")?, t.user("bob", t.third, "")?);
    calls.push((Conversation::by(&format!("7{}", callee.id), caller, callee)?, CALLEE));
    // At a new registration. Like a phone behind NAT, this one does not answer another server before that.
    let mut moving = Conversation::between(&t, t.far, t.third)?;
    moving.users[CALLEE].phone.ignore_options();
    let (_, room) = add(&t, "room", &format!("--node {}", t.near.name))?;
    let (host, guest) = (t.user("host", t.far, "")?, t.user("guest", t.third, "")?);
    let (mut stays, lost) = (host.connect(&room)?, guest.connect(&room)?);
    stays.rtp().wait_voice(&guest.phone, DEADLINE)?;
    lost.rtp().wait_voice(&host.phone, DEADLINE)?;
    moving.talk()?;

    let killed = Instant::now();
    kill_server(lab, 2)?;
    for (call, lost) in &mut calls {
        call.called_back(*lost)?;
        if let Leg::Received(incoming) = &call.legs[*lost] {
            eprintln!("    a phone rang {:.1?} after the kill", incoming.at - killed);
        }
    }
    moving.hears(CALLER, PLEASE_WAIT)?;
    ensure!(
        moving.rung() == [0, 1],
        "a phone that did not answer the probe was called"
    );
    moving.users[CALLEE].phone = lab.phone_of(&moving.users[CALLEE].id, Transport::Udp)?;
    moving.users[CALLEE].phone.register(lab.hosts[0].sip())?;
    moving.users[CALLEE]
        .incoming()
        .map(|call| moving.legs[CALLEE] = Leg::Received(Box::new(call)))?;
    calls.push((moving, CALLEE));

    let back = guest.incoming().context("the room's member")?;
    ensure!(
        back.invite.header("From").is_some_and(|from| from.contains(&room)),
        "{:?}",
        back.invite
    );
    stays.rtp().wait_voice(&guest.phone, DEADLINE)?;
    back.rtp().wait_voice(&host.phone, DEADLINE)?;
    ensure!(
        !stays.rtp().prompts().contains(&PLEASE_WAIT.to_owned()),
        "the room heard the announcement"
    );
    back.hang_up()?;
    stays.hang_up()?;
    for (index, (call, _)) in calls.iter_mut().enumerate() {
        call.hold_and_resume()?;
        call.hang_up(index % 2)?;
    }
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    restore(lab)?;
    calls
        .iter()
        .try_for_each(|(call, _)| has_one_reconnected_record(lab, call))
}

fn the_phones_of_a_failed_edge_are_called_back(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let mut calls = [
        (Conversation::between(&t, t.near, t.far)?, CALLEE),
        (Conversation::between(&t, t.far, t.third)?, CALLER),
    ];
    calls.iter_mut().try_for_each(|(call, _)| call.hold_and_resume())?;
    kill_server(lab, 1)?;
    for (call, lost) in &mut calls {
        call.called_back(*lost)?;
        call.hold_and_resume()?;
        call.hang_up(CALLER)?;
    }
    no_channels(&[&lab.hosts[0], &lab.hosts[2]])
}

fn members_who_were_transferred_into_a_room_rejoin_it(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let (_, room) = add(&t, "room", &format!("--node {}", t.third.name))?;
    let Conversation {
        users: [caller, _],
        legs: [placed, mut first],
    } = Conversation::between(&t, t.near, t.third)?;
    let Conversation {
        users: [_, callee],
        legs: [mut second, received],
    } = Conversation::between(&t, t.third, t.far)?;
    for leg in [&mut first, &mut second] {
        leg.transfer(&format!("sip:{room}@{}", t.third.ip))?;
    }
    let mut members = Conversation {
        users: [caller, callee],
        legs: [placed, received],
    };
    members.talk()?;
    members.hold_and_resume()?;
    kill_server(lab, 2)?;
    members.talk().context("after the room's server has died")?;
    members.hold_and_resume()?;
    ensure!(members.rung() == [0, 1], "a phone rang again");
    members.legs.iter_mut().try_for_each(Leg::end)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])
}

fn calls_go_on_after_a_call_back(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let (agent, mut colleague) = (t.user("agent", t.third, "")?, t.offline_user("colleague", "")?);
    let members = format!("--member {} --member {}", agent.id, colleague.id);
    let (_, queue) = add(&t, "queue", &format!("{members} --node {}", t.near.name))?;
    let mut queued = Conversation::by(&queue, t.user("ann", t.far, "")?, agent)?;
    t.register(&mut colleague, t.near)?;
    let absent = t.offline_user("absent", "")?;
    let mut recalled = Conversation::between(&t, t.near, t.third)?;
    let mut rejected = Conversation::between(&t, t.far, t.third)?;
    rejected.talk()?;
    for call in [&queued, &rejected] {
        call.users[CALLEE].phone.behave(Behaviour::Ring);
    }

    kill_server(lab, 2)?;
    for call in [&queued, &rejected] {
        call.users[CALLEE].incoming()?.refuse(603)?;
    }
    queued.legs[CALLEE] = Leg::Received(Box::new(colleague.incoming().context("the next agent")?));
    queued.users[CALLEE] = colleague;
    queued.talk()?;
    queued.hang_up(CALLER)?;

    recalled.called_back(CALLEE)?;
    recalled.legs[CALLEE].transfer(&format!("sip:{}@{}", absent.number, lab.hosts[0].ip))?;
    let again = recalled.users[CALLEE].incoming();
    recalled.legs[CALLEE] = Leg::Received(Box::new(again.context("the recall of a failed transfer")?));
    recalled.talk()?;
    recalled.hang_up(CALLEE)?;

    rejected.hears(CALLER, SORRY)?;
    rejected.ends(CALLER)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    restore(lab)?;
    has_one_record(lab, &rejected, false)
}

fn nothing_stays_behind(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    t.run("setting set reconnect_timeout 5")?;
    let mut unreachable = Conversation::between(&t, t.near, t.third)?;
    unreachable.users[CALLEE].phone.ignore_options();
    let watcher = t.user("watcher", t.far, "")?;
    let lamp = watcher.subscribe("dialog", &unreachable.users[CALLER].number)?;
    lamp.wait_for("confirmed", DEADLINE)?;

    let (first, second) = (ringing_user(&t, "first", t.third)?, ringing_user(&t, "second", t.far)?);
    let flags = format!(
        "--member {} --member {} --strategy in-order --ring-timeout 120",
        first.id, second.id
    );
    let (ann, (_, group)) = (t.user("ann", t.near, "")?, add(&t, "group", &flags)?);
    let mut to_group = ann.call(&group)?;
    let _rings_in_vain = first.incoming()?;
    to_group.wait_ringing(DEADLINE)?;

    let (lost, callee) = (t.user("lost", t.third, "")?, ringing_user(&t, "callee", t.far)?);
    let (_call, ringing) = (lost.call(&callee.number)?, callee.incoming()?);
    let stem = t.number();
    t.run(&format!(
        "parking-lot add lot --first 5{stem}1 --last 5{stem}2 --return-after 300"
    ))?;
    let mut parked = Conversation::between(&t, t.third, t.near)?;
    let slot = watcher.subscribe("dialog", &format!("5{stem}1"))?;
    parked.legs[CALLEE].transfer(&format!("sip:5{stem}1@{}", t.near.ip))?;
    slot.wait_for("confirmed", DEADLINE)?;
    unreachable.talk()?;

    let killed = Instant::now();
    kill_server(lab, 2)?;
    ringing.wait_cancel(DEADLINE).context("the callee of a lost caller")?;
    println!("    a phone stopped ringing {:.1?} after the kill", killed.elapsed());
    takes(&second, &to_group, &ann).context("the group's next member")?;
    to_group.wait_answer(DEADLINE)?;
    to_group.hang_up()?;
    slot.wait_for("terminated", DEADLINE)?;
    unreachable.hears(CALLER, PLEASE_WAIT)?;
    unreachable.hears(CALLER, SORRY)?;
    unreachable.ends(CALLER)?;
    lamp.wait_for("terminated", DEADLINE)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    Roles::new(lab, 0, 1).run("setting unset reconnect_timeout").map(drop)
}

fn calls_lost_in_an_unnoticed_restart_are_called_back(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let mut call = Conversation::between(&t, t.near, t.far)?;
    call.hold_and_resume()?;
    lab.hosts[0].node_mut()?.process()?.pause()?;
    let restarted = (|| {
        lab.hosts[1].asterisk.kill()?;
        lab.hosts[1].restart_asterisk()?;
        let callee = &call.users[CALLEE].phone;
        fed_tests::eventually(DEADLINE, || callee.register(lab.hosts[1].sip()))?;
        fed_tests::eventually(DEADLINE, || lab.hosts[2].expect_located(callee.id(), &lab.hosts[1]))
    })();
    lab.hosts[0].node_mut()?.process()?.resume()?;
    restarted?;
    call.called_back(CALLEE)?;
    call.hang_up(CALLEE)?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    lab.wait_healthy(DEADLINE)
}

fn without_reconnection_calls_end(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    t.run("setting set reconnect off")?;
    let mut calls = [
        (Conversation::between(&t, t.near, t.far)?, CALLER),
        (Conversation::between(&t, t.far, t.third)?, CALLEE),
    ];
    let killed = Instant::now();
    lab.hosts[1].asterisk.kill()?;
    for (call, survivor) in &mut calls {
        call.ends(*survivor)?;
        println!("    a call ended {:.1?} after its Asterisk crashed", killed.elapsed());
        ensure!(call.rung() == [0, 1], "a phone was called back");
    }
    no_channels(&[&lab.hosts[0], &lab.hosts[2]])?;
    Roles::new(lab, 0, 1).run("setting unset reconnect").map(drop)
}
