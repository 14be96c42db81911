//! Ring groups.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, explains, ringing_user, takes};
use crate::support::parties::hear_each_other;
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(members_ring_together_in_order_or_in_turn),
        gate(&OFFICE).both(members_ring_together_in_order_or_in_turn),
        full(&OFFICE).both(every_member_of_a_large_group_rings),
        full(&OFFICE).once(every_member_of_a_large_group_at_the_callers_server_rings),
        full(&OFFICE).both(a_phone_that_forwards_to_its_own_group_rings_nobody_twice),
    ]
}

fn members_ring_together_in_order_or_in_turn(t: &Roles<'_>) -> Result<()> {
    let ann = t.user("ann", t.near, "")?;
    let (bob, cat) = (ringing_user(t, "bob", t.far)?, ringing_user(t, "cat", t.third)?);
    let members = format!("--member {} --member {}", bob.id, cat.id);
    let (_, all) = add(t, "group", &members)?;
    let (name, number) = add(t, "group", &format!("{members} --strategy in-order --overflow {all}"))?;

    let mut call = ann.call(&number)?;
    let first = bob.incoming()?;
    ensure!(cat.phone.invites() == 0, "the second member rang with the first");
    first.refuse(486)?;
    cat.incoming().context("the second member")?.refuse(480)?;
    let loser = bob.incoming().context("the overflow")?;
    takes(&cat, &call, &ann)?;
    loser.wait_cancel(DEADLINE)?;
    call.wait_answer(DEADLINE)?;
    call.hang_up()?;

    // The turn advances for the whole federation, wherever a call enters.
    t.run(&format!("group set {name} --strategy round-robin"))?;
    for (server, member) in [(t.far, &bob), (t.near, &cat), (t.near, &bob)] {
        explains(t, &ann, &number, &format!("first: ring {} ", member.id))?;
        let mut call = User {
            server: server.sip(),
            ..ann.clone()
        }
        .call(&number)?;
        takes(member, &call, &ann)?;
        call.wait_answer(DEADLINE)?;
        call.hang_up()?;
    }
    Ok(())
}

fn a_phone_that_forwards_to_its_own_group_rings_nobody_twice(t: &Roles<'_>) -> Result<()> {
    let (ann, cat) = (t.user("ann", t.near, "")?, ringing_user(t, "cat", t.near)?);
    let (bob, dan) = (t.user("bob", t.near, "")?, t.user("dan", t.far, "")?);
    let members = [&bob, &cat, &dan].map(|user| format!("--member {}", user.id));
    let number = &*add(t, "group", &members.join(" "))?.1.leak();
    for member in [&bob, &dan] {
        member.phone.behave(Behaviour::Redirect(number, member.server));
    }
    let mut call = ann.call(number)?;
    let _forwarded = [bob.incoming()?, dan.incoming()?];
    for (host, member) in [(t.near, &bob), (t.far, &dan)] {
        eventually(DEADLINE, || {
            let channels = host.asterisk.cli("core show channels concise")?;
            let mut names = channels.lines().filter_map(|line| line.split('!').next());
            ensure!(names.all(|name| !name.contains(&member.id)), "{channels}");
            Ok(())
        })?;
    }
    takes(&cat, &call, &ann)?;
    call.wait_answer(DEADLINE)?;
    ensure!(cat.phone.invites() == 1, "cat got {} calls", cat.phone.invites());
    call.hang_up()
}

fn every_member_of_a_large_group_rings(t: &Roles<'_>) -> Result<()> {
    all_ring(t, &[[t.far; 48].as_slice(), &[t.near; 2]].concat(), 47)
}

fn every_member_of_a_large_group_at_the_callers_server_rings(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 1, 0);
    all_ring(t, &[t.near; 80], 79)
}

/// Calls a group with a member at each of `hosts`, of whom the one at the index `answering` answers.
fn all_ring(t: &Roles<'_>, hosts: &[&Host], answering: usize) -> Result<()> {
    let (ann, mut members, mut flags) = (t.user("ann", t.near, "")?, Vec::new(), String::new());
    for host in hosts {
        let mut member = t.offline_user("member-with-a-name-that-is-so-long", "")?;
        member.phone.behave(Behaviour::Ring);
        member.server = host.sip();
        eventually(DEADLINE, || member.phone.register(host.sip()))?;
        flags += &format!(" --member {}", member.id);
        members.push(member);
    }
    let (_, number) = add(t, "group", &flags)?;
    let mut call = ann.call(&number)?;
    let ringing = members
        .iter()
        .map(|member| member.incoming().context(member.id.clone()));
    let mut ringing = ringing.collect::<Result<Vec<_>>>()?;
    let (member, answered) = (&members[answering], ringing.remove(answering));
    answered.answer()?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&ann.phone, call.rtp()), (&member.phone, answered.rtp()))?;
    for other in ringing {
        let cancel = other.wait_cancel(DEADLINE)?;
        ensure!(format!("{cancel:?}").contains("cause=200"), "a missed call: {cancel:?}");
    }
    call.hang_up()?;
    answered.wait_hang_up(DEADLINE).map(drop)
}
