//! Pickup and call pull.

use anyhow::Result;
use fed_tests::phone::{Behaviour, Rtp};

use crate::lamps::{IDLE, IN_USE, RINGING};
use crate::runner::{Case, at_edge, gate};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_call_is_picked_up_at_another_server),
        gate(&OFFICE).both(a_call_is_picked_up_at_another_server),
        at_edge().both(a_call_is_pulled_to_another_server_and_back),
        gate(&OFFICE).both(a_call_is_pulled_to_another_server_and_back),
    ]
}

/// Waits until each party hears the other.
pub(crate) fn talk(one: (&User, &Rtp), other: (&User, &Rtp)) -> Result<()> {
    one.1.wait_voice(&other.0.phone, DEADLINE)?;
    other.1.wait_voice(&one.0.phone, DEADLINE)
}

fn a_call_is_picked_up_at_another_server(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, caller) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.third, "")?,
    );
    bob.phone.behave(Behaviour::Ring);
    let lamp = ann.subscribe("dialog", &bob.number)?;
    for code in [&format!("**{}", bob.number), "*40"] {
        let mut call = caller.call(&bob.number)?;
        let ringing = bob.incoming()?;
        lamp.wait_for(RINGING, DEADLINE)?;
        if code == "*40" {
            ann.connect(code)?.rtp().wait_prompt("beeperr", DEADLINE)?;
            t.run(&format!(
                "pickup-group add {} --member {} --member {}",
                t.name("desk"),
                ann.id,
                bob.id
            ))?;
        }
        let mut pickup = ann.connect(code)?;
        ringing.wait_cancel(DEADLINE)?;
        call.wait_answer(DEADLINE)?;
        talk((&ann, pickup.rtp()), (&caller, call.rtp()))?;
        lamp.wait_for(IDLE, DEADLINE)?;
        pickup.hang_up()?;
        call.wait_hang_up(DEADLINE)?;
    }
    Ok(())
}

fn a_call_is_pulled_to_another_server_and_back(t: &Roles<'_>) -> Result<()> {
    let (desk, caller) = (t.user("ann", t.far, "")?, t.user("cid", t.third, "")?);
    let mobile = t.device(&desk, t.near)?;
    mobile.phone.behave(Behaviour::Refuse(486));
    let mut nothing = mobile.connect("*11")?;
    nothing.rtp().wait_prompt("beeperr", DEADLINE)?;
    nothing.wait_hang_up(DEADLINE)?;

    let mut call = caller.connect(&desk.number)?;
    let incoming = desk.incoming()?;
    talk((&desk, incoming.rtp()), (&caller, call.rtp()))?;
    mobile.subscribe("dialog", &desk.number)?.wait_for(IN_USE, DEADLINE)?;
    let mut pulled = mobile.connect("*11")?;
    incoming.wait_hang_up(DEADLINE)?;
    talk((&mobile, pulled.rtp()), (&caller, call.rtp()))?;

    // This time the old device is the one that dialled.
    let mut back = desk.connect("*11")?;
    pulled.wait_hang_up(DEADLINE)?;
    talk((&desk, back.rtp()), (&caller, call.rtp()))?;
    back.hang_up()?;
    call.wait_hang_up(DEADLINE).map(drop)
}
