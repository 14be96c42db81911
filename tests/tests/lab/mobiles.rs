//! A mobile that rings too.

use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::phone::{Behaviour, Leg};

use crate::lamps::{IDLE, IN_USE};
use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{Scripted, applied, contains, route};
use crate::support::office::{add, ringing_user};
use crate::support::parties::{dialogue, hear_each_other, speak};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().near(a_mobile_takes_the_call_only_with_its_key),
        gate(&OFFICE).both(a_mobile_takes_the_call_only_with_its_key),
        full(&OFFICE).both(a_desk_phones_forward_leaves_the_call_to_the_mobile_alone),
        full(&OFFICE).both(a_mobile_that_answers_late_may_accept_after_the_ring_timeout),
        full(&OFFICE).both(a_call_on_the_mobile_is_its_users_for_lamps_queues_and_pull),
    ]
}

const OPTIONS: &str = "followme/options";

fn a_mobile_takes_the_call_only_with_its_key(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, line) = (
        t.user("ann", t.near, "")?,
        ringing_user(t, "bob", t.third)?,
        Scripted::new(t, &[t.far], "")?,
    );
    let (mobile, number) = (&line.phone, route(t, &format!("--trunk {}", line.trunk))? + "15550123");
    mobile.enable_keypad();
    t.run(&format!("user set {} --name Bob --mailbox 1 --ring-timeout 4", bob.id))?;
    t.run(&format!("mobile add {} --number {number}", bob.id))?;
    applied(t)?;
    contains(&t.run(&format!("route {} --explain", bob.number))?, "rings too")?;

    // The mobile's voicemail answers, and presses nothing.
    let mut call = ann.call(&bob.number)?;
    let (desk, voicemail) = (bob.incoming()?, mobile.incoming(DEADLINE)?);
    voicemail.rtp().wait_prompt(OPTIONS, DEADLINE)?;
    desk.wait_cancel(DEADLINE)?;
    call.wait_answer(DEADLINE)?;
    dialogue(&call, &[("vm-intro", "")])?;
    ensure!(
        call.rtp().heard_from(mobile.voice()) == 0,
        "the caller heard the mobile's voicemail"
    );
    voicemail.wait_hang_up(DEADLINE)?;
    call.hang_up()?;

    t.run(&format!("user set {} --ring-timeout 30", bob.id))?;
    t.run(&format!("mobile set {} --delay 2", bob.id))?;
    let mut call = ann.call(&bob.number)?;
    let (desk, answered) = (bob.incoming()?, mobile.incoming(DEADLINE)?);
    ensure!(
        answered.at - desk.at > Duration::from_secs(1),
        "the mobile rang without its delay"
    );
    answered.rtp().wait_prompt(OPTIONS, DEADLINE)?;
    answered.rtp().press("1")?;
    call.wait_answer(DEADLINE)?;
    desk.wait_cancel(DEADLINE)?;
    hear_each_other((&ann.phone, call.rtp()), (mobile, answered.rtp()))?;
    let mut leg = Leg::Placed(call.into());
    leg.poll()?;
    let shown = leg.display();
    ensure!(
        shown
            .as_ref()
            .is_some_and(|shown| (&*shown.name, &shown.number) == ("Bob", &bob.number)),
        "{shown:?}"
    );
    leg.end()?;
    answered.wait_hang_up(DEADLINE)?;

    // The desk phone answers while the mobile is being asked.
    let mut call = ann.call(&bob.number)?;
    let (desk, asked) = (bob.incoming()?, mobile.incoming(DEADLINE)?);
    asked.rtp().wait_prompt(OPTIONS, DEADLINE)?;
    desk.answer()?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, desk.rtp()))?;
    asked.wait_hang_up(DEADLINE)?;
    call.hang_up()?;

    // Both decline, so the user is busy.
    let mut call = ann.call(&bob.number)?;
    bob.incoming()?.refuse(486)?;
    let asked = mobile.incoming(DEADLINE)?;
    asked.rtp().wait_prompt(OPTIONS, DEADLINE)?;
    asked.rtp().press("2")?;
    call.wait_answer(DEADLINE)?;
    dialogue(&call, &[("vm-isonphone", "")])?;
    call.hang_up()
}

/// A caller at the near server, a user at the third, and that user's mobile behind a trunk at the far one.
fn with_mobile(t: &Roles<'_>) -> Result<(User, User, Scripted)> {
    let (ann, bob, line) = (
        t.user("ann", t.near, "")?,
        ringing_user(t, "bob", t.third)?,
        Scripted::new(t, &[t.far], "")?,
    );
    line.phone.enable_keypad();
    t.run(&format!(
        "mobile add {} --number {}15550123",
        bob.id,
        route(t, &format!("--trunk {}", line.trunk))?
    ))?;
    applied(t).map(|()| (ann, bob, line))
}

fn a_mobile_that_answers_late_may_accept_after_the_ring_timeout(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, line) = with_mobile(t)?;
    t.run(&format!("user set {} --ring-timeout 3", bob.id))?;
    let mut call = ann.call(&bob.number)?;
    let (desk, mobile) = (bob.incoming()?, line.phone.incoming(DEADLINE)?);
    desk.wait_cancel(DEADLINE)?;
    mobile.rtp().press("1")?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&ann.phone, call.rtp()), (&line.phone, mobile.rtp()))?;
    call.hang_up()?;

    // A desk phone that answers outlasts its timer.
    line.phone.behave(Behaviour::Ring);
    let mut call = ann.call(&bob.number)?;
    let desk = bob.incoming()?;
    desk.answer()?;
    call.wait_answer(DEADLINE)?;
    (0..3).try_for_each(|_| speak(&call))?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, desk.rtp()))?;
    call.hang_up()?;

    // If nobody answers, the caller does not wait for the time to accept.
    let (started, mut call) = (std::time::Instant::now(), ann.call(&bob.number)?);
    ensure!(call.wait_refusal(DEADLINE)?.status == 480, "another status");
    ensure!(
        started.elapsed() < Duration::from_secs(15),
        "refused after {:?}",
        started.elapsed()
    );
    Ok(())
}

fn a_call_on_the_mobile_is_its_users_for_lamps_queues_and_pull(t: &Roles<'_>) -> Result<()> {
    let ((ann, bob, line), cat) = (with_mobile(t)?, t.user("cat", t.far, "")?);
    let (_, queue) = add(t, "queue", &format!("--member {} --node {}", bob.id, t.far.name))?;
    let (lamp, mut call) = (cat.subscribe("dialog", &bob.number)?, ann.call(&bob.number)?);
    let (desk, mobile) = (bob.incoming()?, line.phone.incoming(DEADLINE)?);
    mobile.rtp().wait_prompt(OPTIONS, DEADLINE)?;
    mobile.rtp().press("1")?;
    call.wait_answer(DEADLINE)?;
    desk.wait_cancel(DEADLINE)?;
    lamp.wait_for(IN_USE, DEADLINE)?;

    let mut waiting = cat.connect(&queue)?;
    speak(&waiting)?;
    ensure!(bob.phone.invites() == 1, "the queue rang the desk");
    waiting.hang_up()?;

    let mut pulled = bob.connect("*11")?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, pulled.rtp()))?;
    mobile.wait_hang_up(DEADLINE)?;
    pulled.hang_up()?;
    call.wait_hang_up(DEADLINE)?;
    lamp.wait_for(IDLE, DEADLINE).map(drop)
}

fn a_desk_phones_forward_leaves_the_call_to_the_mobile_alone(t: &Roles<'_>) -> Result<()> {
    let ((ann, mut bob, line), cat) = (with_mobile(t)?, ringing_user(t, "cat", t.far)?);
    for (round, (host, is_accepted)) in (1..).zip([(t.third, true), (t.near, true), (t.near, false)]) {
        t.register(&mut bob, host)?;
        let mut call = ann.call(&bob.number)?;
        let (desk, mobile) = (bob.incoming()?, line.phone.incoming(DEADLINE)?);
        mobile.rtp().wait_prompt(OPTIONS, DEADLINE)?;
        let diversion = format!("<sip:{}@{}>;reason=no-answer", bob.number, host.ip);
        desk.forward(&format!("sip:{}@{}", cat.number, host.ip), &diversion)?;
        let target = cat.incoming()?;
        let (winner, phone, loser) = if is_accepted {
            mobile.rtp().press("1")?;
            (&mobile, &line.phone, &target)
        } else {
            target.answer()?;
            (&target, &cat.phone, &mobile)
        };
        call.wait_answer(DEADLINE)?;
        hear_each_other((&ann.phone, call.rtp()), (phone, winner.rtp()))?;
        loser.wait_end(DEADLINE)?;
        ensure!(line.phone.invites() == round, "the mobile was called again");
        call.hang_up()?;
        winner.wait_hang_up(DEADLINE)?;
    }
    Ok(())
}
