//! A mobile that rings too.

use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::phone::Leg;

use crate::runner::{Case, at_edge, gate};
use crate::support::carrier::{Scripted, applied, contains, route};
use crate::support::office::ringing_user;
use crate::support::parties::{dialogue, hear_each_other};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().near(a_mobile_takes_the_call_only_with_its_key),
        gate(&OFFICE).both(a_mobile_takes_the_call_only_with_its_key),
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
