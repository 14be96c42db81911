//! Calls and services between two servers of different versions.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::Behaviour;
use fed_tests::{eventually, write_private};

use crate::support::carrier::{Scripted, applied, did, route, talk};
use crate::support::office::{add, hears, refused, ringing_user, takes};
use crate::support::parties::{dialogue, has_message, hear_each_other, speak};
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User};

/// A user at the near server and one at the far server.
fn ann_and_bob(t: &Roles<'_>) -> Result<(User, User)> {
    Ok((t.user("ann", t.near, "")?, t.user("bob", t.far, "")?))
}

fn reaches(caller: &User, dialled: &str, callee: &User) -> Result<()> {
    talk(caller.call(dialled)?, &caller.phone, &callee.phone).map(drop)
}

pub(crate) fn a_call_is_answered_and_follows_a_302(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob), cat) = (ann_and_bob(t)?, t.user("cat", t.near, "")?);
    reaches(&ann, &bob.number, &bob)?;
    bob.phone
        .behave(Behaviour::Redirect(cat.number.clone().leak(), t.far.sip()));
    reaches(&ann, &bob.number, &cat).context("after a 302")?;
    bob.phone.behave(Behaviour::Refuse(486));
    refused(&ann, &bob.number, 486)
}

pub(crate) fn a_group_rings_and_overflows(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob), cat) = (ann_and_bob(t)?, t.user("cat", t.far, "")?);
    let (_, number) = add(t, "group", &format!("--member {} --overflow {}", bob.id, cat.number))?;
    reaches(&ann, &number, &bob)?;
    bob.phone.behave(Behaviour::Refuse(486));
    reaches(&ann, &number, &cat).context("the overflow")
}

pub(crate) fn a_queue_connects_and_overflows(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob), agent) = (ann_and_bob(t)?, ringing_user(t, "agent", t.near)?);
    let flags = format!("--member {} --node {} --overflow {}", agent.id, t.far.name, bob.number);
    let (name, number) = add(t, "queue", &flags)?;
    let mut call = ann.connect(&number)?;
    let incoming = takes(&agent, &call, &ann)?;
    incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE)?;

    t.run(&format!("queue set {name} --max-wait 1"))?;
    applied(t)?;
    reaches(&ann, &number, &bob).context("the overflow")
}

pub(crate) fn a_room_asks_for_its_pin(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob), pin) = (ann_and_bob(t)?, t.lab.folder().join(t.name("pin")));
    write_private(&pin, "4711")?;
    let (_, number) = add(
        t,
        "room",
        &format!("--node {} --pin-file {}", t.far.name, pin.display()),
    )?;
    let enter = |user: &User, pin: &str| {
        let call = user.connect(&number)?;
        dialogue(&call, &[("conf-getpin", pin)]).map(|()| call)
    };
    dialogue(&enter(&ann, "1234#")?, &[("conf-invalidpin", "")])?;
    let (guest, member) = (enter(&ann, "4711#")?, enter(&bob, "4711#")?);
    hear_each_other((&ann.phone, guest.rtp()), (&bob.phone, member.rtp()))
}

pub(crate) fn voicemail_is_left_and_heard(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--mailbox 1")?);
    bob.phone.behave(Behaviour::Refuse(486));
    let mut call = ann.connect(&bob.number)?;
    dialogue(&call, &[("beep", "")])?;
    speak(&call)?;
    call.hang_up()?;
    has_message(&bob, &ann)
}

pub(crate) fn a_call_is_picked_up_and_pulled(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob), caller) = (ann_and_bob(t)?, t.user("cid", t.third, "")?);
    let mobile = t.device(&ann, t.far)?;
    bob.phone.behave(Behaviour::Ring);
    let lamps = [
        ann.subscribe("dialog", &bob.number)?,
        mobile.subscribe("dialog", &ann.number)?,
    ];
    let (mut call, ringing) = (caller.call(&bob.number)?, bob.incoming()?);
    lamps[0].wait_for("<state>early", DEADLINE)?;
    let mut pickup = ann.connect(&format!("**{}", bob.number))?;
    ringing.wait_cancel(DEADLINE)?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&ann.phone, pickup.rtp()), (&caller.phone, call.rtp())).context("after the pickup")?;

    lamps[1].wait_for("<state>confirmed", DEADLINE)?;
    let mut pulled = mobile.connect("*11")?;
    pickup.wait_hang_up(DEADLINE)?;
    hear_each_other((&mobile.phone, pulled.rtp()), (&caller.phone, call.rtp())).context("after the pull")?;
    pulled.hang_up()?;
    call.wait_hang_up(DEADLINE).map(drop)
}

pub(crate) fn a_parked_call_is_retrieved(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob), caller) = (ann_and_bob(t)?, t.user("cid", t.third, "")?);
    let slot = format!("5{}", t.number());
    t.run(&format!(
        "parking-lot add lot{slot} --first {slot} --last {slot} --member {} --member {}",
        ann.id, bob.id
    ))?;
    for member in [&ann, &bob] {
        // The lot takes a moment to reach each Asterisk.
        dialogue(
            &eventually(DEADLINE, || member.connect(&slot))?,
            &[("pbx-invalidpark", "")],
        )?;
    }
    let lamp = ann.subscribe("dialog", &slot)?;
    let (mut call, incoming) = (caller.connect(&bob.number)?, bob.incoming()?);
    incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
    incoming.transfer(&format!("sip:*70@{}", t.far.ip))?;
    lamp.wait_for("<state>confirmed", DEADLINE)?;
    let mut retrieved = ann.connect(&slot)?;
    hear_each_other((&ann.phone, retrieved.rtp()), (&caller.phone, call.rtp()))?;
    lamp.wait_for("<state>terminated", DEADLINE)?;
    retrieved.hang_up()?;
    call.wait_hang_up(DEADLINE).map(drop)
}

pub(crate) fn a_feature_code_takes_effect(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = ann_and_bob(t)?;
    hears(&bob, "*78", "activated")?;
    refused(&ann, &bob.number, 486)?;
    hears(&bob, "*79", "de-activated")?;
    reaches(&ann, &bob.number, &bob)
}

pub(crate) fn a_trunk_carries_calls_both_ways_within_the_class(t: &Roles<'_>) -> Result<()> {
    let provider = Scripted::new(t, &[t.far], "")?;
    let prefix = route(t, &format!("--trunk {}", provider.trunk))?;
    let ann = t.user("ann", t.near, "--service-class national")?;
    refused(&ann, &format!("{prefix}900123"), 403)?;
    ensure!(provider.phone.invites() == 0, "a barred number reached the provider");
    talk(ann.call(&format!("{prefix}30123"))?, &ann.phone, &provider.phone).context("outbound")?;
    let did = did(t, &format!("--to {}", ann.id))?;
    talk(provider.phone.call(t.far.sip(), &did)?, &provider.phone, &ann.phone).context("inbound")?;
    Ok(())
}

/// The first host runs the earlier release.
pub(crate) fn new_columns_and_call_events_allow_for_an_earlier_release(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 1, 0);

    for host in &lab.hosts {
        std::fs::write(host.asterisk.etc().join("cdr.conf"), "[general]\nenable=yes\n")?;
        host.asterisk.cli("module reload cdr")?;
    }
    let ((ann, bob), node) = (ann_and_bob(t)?, t.third.node()?);
    reaches(&ann, &bob.number, &bob)?;
    let sql = format!(
        "SELECT call_outcome, records FROM cdr_calls WHERE caller_number = '{}'",
        ann.number
    );
    expect(t, &sql, serde_json::json!([["answered", 2]]))?;
    node.run(&["sql", "SELECT * FROM recordings"])?;
    node.run(&["recording", "list", &ann.number])?;
    let gap = node.json(&["call", "watch", "--count", "1"])?;
    ensure!(gap["kind"] == "gap" && gap["node"] == t.far.name, "{gap}");
    Ok(())
}
