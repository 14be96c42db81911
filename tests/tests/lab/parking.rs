//! Parking.

use anyhow::Result;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Call};

use crate::lamps::{IDLE, IN_USE};
use crate::pickup::talk;
use crate::runner::{Case, at_edge, full, gate};
use crate::support::{DEADLINE, Roles, User, isolate, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(servers_share_the_slots_of_a_lot),
        gate(&OFFICE).both(servers_share_the_slots_of_a_lot),
        full(&OFFICE).both(an_attended_park_announces_its_slot_and_the_call_returns),
        full(&OFFICE).both(a_class_may_allow_parking_alone_and_a_refused_transfer_returns),
        full(&OFFICE).both(a_caller_whom_nobody_takes_after_a_transfer_or_parking_is_told),
        full(&OFFICE).once(a_server_that_is_cut_off_keeps_parking),
        full(&OFFICE).once(without_fed_node_the_call_returns_once_the_parker_is_free),
    ]
}

/// Adds a lot of two slots, whose numbers end in 8 and 9, and waits until both servers know them.
pub(crate) fn add_lot(t: &Roles<'_>, members: [&User; 2], seconds: u32) -> Result<[String; 2]> {
    let stem = t.number();
    let slots = [8, 9].map(|digit| format!("5{stem}{digit}"));
    t.run(&format!(
        "parking-lot add lot{stem} --first {} --last {} --return-after {seconds} --member {} --member {}",
        slots[0], slots[1], members[0].id, members[1].id
    ))?;
    for member in members {
        let empty = fed_tests::eventually(DEADLINE, || member.connect(&slots[1]))?;
        empty.rtp().wait_prompt("pbx-invalidpark", DEADLINE)?;
    }
    Ok(slots)
}

/// Calls the parker, who transfers the call blindly to `target`.
pub(crate) fn park(caller: &User, parker: &User, target: &str) -> Result<Call> {
    let call = caller.connect(&parker.number)?;
    let incoming = parker.incoming()?;
    incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
    incoming.transfer(&format!("sip:{target}@{}", parker.server.ip()))?;
    Ok(call)
}

fn servers_share_the_slots_of_a_lot(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cid) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.third, "")?,
    );
    let slots = add_lot(t, [&ann, &bob], 600)?;
    let lamps = [bob.subscribe("dialog", &slots[0])?, ann.subscribe("dialog", &slots[1])?];
    let first = park(&cid, &ann, &slots[0])?;
    lamps[0].wait_for(IN_USE, DEADLINE)?;
    let second = park(&cid, &bob, "*70")?;
    lamps[1].wait_for(IN_USE, DEADLINE)?;

    let mut surplus = park(&cid, &ann, "*70")?;
    talk((&ann, ann.incoming()?.rtp()), (&cid, surplus.rtp()))?;
    surplus.hang_up()?;

    for (index, (retriever, mut parked)) in [(&bob, first), (&ann, second)].into_iter().enumerate() {
        let mut retrieved = retriever.connect(&slots[index])?;
        parked.rtp().wait_prompt("beep", DEADLINE)?;
        talk((retriever, retrieved.rtp()), (&cid, parked.rtp()))?;
        lamps[index].wait_for(IDLE, DEADLINE)?;
        retrieved.hang_up()?;
        parked.wait_hang_up(DEADLINE)?;
    }
    Ok(())
}

fn an_attended_park_announces_its_slot_and_the_call_returns(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    add_lot(t, [&ann, &bob], 5)?;
    let mut call = bob.connect(&ann.number)?;
    let incoming = ann.incoming()?;
    let mut park = ann.connect("*70")?;
    park.rtp().wait_prompt("digits/8", DEADLINE)?;
    park.transfer_to(&incoming)?;
    talk((&ann, ann.incoming()?.rtp()), (&bob, call.rtp()))?;
    call.hang_up()
}

fn a_class_may_allow_parking_alone_and_a_refused_transfer_returns(t: &Roles<'_>) -> Result<()> {
    let class = t.name("class");
    t.run(&format!("class add {class} --feature park"))?;
    let (ann, bob, cid) = (
        t.user("ann", t.near, &format!("--service-class {class}"))?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.third, "")?,
    );
    let slots = add_lot(t, [&ann, &bob], 600)?;
    for (transferrer, refused) in [(&ann, bob.number.as_str()), (&bob, "*78")] {
        let mut call = park(&cid, transferrer, refused)?;
        talk((transferrer, transferrer.incoming()?.rtp()), (&cid, call.rtp()))?;
        call.hang_up()?;
    }
    let lamp = bob.subscribe("dialog", &slots[0])?;
    let mut parked = park(&cid, &ann, "*70")?;
    lamp.wait_for(IN_USE, DEADLINE)?;
    talk((&bob, bob.connect(&slots[0])?.rtp()), (&cid, parked.rtp()))?;
    parked.hang_up()
}

fn a_caller_whom_nobody_takes_after_a_transfer_or_parking_is_told(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, busy) = (
        t.user("ann", t.near, "--ring-timeout 2")?,
        t.user("bob", t.far, "")?,
        t.user("busy", t.third, "")?,
    );
    add_lot(t, [&ann, &bob], 5)?;
    busy.phone.behave(Behaviour::Refuse(486));
    for target in [busy.number.as_str(), "*70"] {
        let mut call = park(&bob, &ann, target)?;
        ann.phone.behave(Behaviour::Ring);
        call.rtp().wait_prompt("vm-nobodyavail", DEADLINE)?;
        call.wait_hang_up(DEADLINE)?;
        ann.phone.behave(Behaviour::Answer);
    }
    Ok(())
}

fn a_server_that_is_cut_off_keeps_parking(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob, cid) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.far, "")?,
    );
    let slots = add_lot(&t, [&ann, &bob], 600)?;
    let lamp = ann.subscribe("dialog", &slots[0])?;
    let mut before = park(&cid, &bob, "*70")?;
    lamp.wait_for(IN_USE, DEADLINE)?;

    isolate(lab, 1)?;
    lamp.wait_for(IDLE, DEADLINE)?;
    let mut during = park(&cid, &bob, "*70")?;
    bob.subscribe("dialog", &slots[1])?.wait_for(IN_USE, DEADLINE)?;
    let retrieved = bob.connect(&slots[1])?;
    talk((&bob, retrieved.rtp()), (&cid, during.rtp()))?;
    during.hang_up()?;

    restore(lab)?;
    lamp.wait_for(IN_USE, DEADLINE)?;
    let retrieved = ann.connect(&slots[0])?;
    talk((&ann, retrieved.rtp()), (&cid, before.rtp()))?;
    before.hang_up()
}

fn without_fed_node_the_call_returns_once_the_parker_is_free(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 1, 0);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.near, "")?);
    let mut call = bob.connect(&ann.number)?;
    let incoming = ann.incoming()?;
    incoming.rtp().wait_voice(&bob.phone, DEADLINE)?;

    lab.hosts[1].node_mut()?.kill()?;
    ann.phone.behave(Behaviour::Refuse(486));
    incoming.transfer(&format!("sip:*70@{}", ann.server.ip()))?;
    let _refused = ann.incoming()?;
    ann.phone.behave(Behaviour::Answer);
    talk((&ann, ann.incoming()?.rtp()), (&bob, call.rtp()))?;
    call.hang_up()
}
