//! Ring groups.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::phone::Behaviour;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, explains, ringing_user, takes};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(members_ring_together_in_order_or_in_turn),
        gate(&OFFICE).both(members_ring_together_in_order_or_in_turn),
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
