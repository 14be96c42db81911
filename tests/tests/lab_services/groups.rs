//! Ring groups.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::cases::Case;

use crate::office::{add, explains, ringing_user, takes};
use crate::support::{DEADLINE, Roles, User, cases};

pub(crate) const CASES: &[Case] = cases![both members_ring_together_in_order_or_in_turn];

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
