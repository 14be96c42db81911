//! Schedules and the night switch.

use anyhow::{Context, Result};
use fed_tests::lab::run;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{self, Public, applied, contains, did};
use crate::support::office::{hears, refused};
use crate::support::parties::dialogue;
use crate::support::records::{Menu, numbered, sound};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().serial(hours_and_holidays_choose_the_destination),
        gate(&OFFICE).serial(hours_and_holidays_choose_the_destination),
        full(&OFFICE).both(the_night_switch_and_its_lamp_work_across_servers),
    ]
}

/// A time relative to now, in UTC.
fn date(offset: &str, format: &str) -> Result<String> {
    Ok(run("date", &["-u", "-d", offset, format])?.trim().to_owned())
}

/// Flags for daily opening hours between two offsets from now.
fn hours(from: &str, to: &str) -> Result<String> {
    Ok(format!(
        "--hours mon-sun/{}-{}",
        date(from, "+%H:00")?,
        date(to, "+%H:00")?
    ))
}

fn hours_and_holidays_choose_the_destination(t: &Roles<'_>) -> Result<()> {
    let (public, ann) = (Public::new(t.lab)?, t.user("ann", t.near, "")?);
    let (day, night) = (sound(t, "day")?, sound(t, "night")?);
    let schedule = |flags: &str| {
        numbered(
            t,
            "schedule",
            &format!("--time-zone UTC --open-to announcement:{day} {flags}"),
        )
    };
    let (now, later) = (hours("now", "2 hours")?, hours("3 hours", "4 hours")?);
    let holidays = format!(
        "--holiday {} --holiday {}",
        date("now", "+%m-%d")?,
        date("1 day", "+%m-%d")?
    );
    let closed_to = format!("--closed-to announcement:{night}");
    let (_, open) = schedule(&format!("{now} {closed_to}"))?;
    let (closed, _) = schedule(&format!("{later} {closed_to}"))?;
    let (_, holiday) = schedule(&format!("{now} {holidays} {closed_to}"))?;
    let (_, unattended) = schedule(&later)?;
    let menu = Menu::add(t, &format!("--key 1=schedule:{closed}"))?;

    hears(&ann, &open, &day)?;
    hears(&ann, &holiday, &night)?;
    refused(&ann, &unattended, 480)?;
    dialogue(&ann.connect(&menu.number)?, &[(&menu.greeting, "1"), (&night, "")])?;

    let dial = |to: &str| {
        public.dial(&format!(
            "PJSIP/{}@{}",
            did(t, &format!("--to {to}"))?,
            t.member(t.near).name
        ))
    };
    let mut call = dial(&format!("schedule:{closed}"))?;
    call.wait_answer(DEADLINE)?;
    dialogue(&call, &[(&night, "")])?;
    call.wait_hang_up(DEADLINE)?;
    carrier::refused(dial(&unattended)?, 480)
}

fn the_night_switch_and_its_lamp_work_across_servers(t: &Roles<'_>) -> Result<()> {
    let (ann, reception) = (t.user("ann", t.near, "")?, t.user("reception", t.far, "")?);
    let (day, night) = (sound(t, "day")?, sound(t, "night")?);
    let targets = format!("--time-zone UTC --open-to announcement:{day} --closed-to announcement:{night}");
    let (name, number) = numbered(t, "schedule", &targets)?;
    let code = format!("*28{number}");
    let lamps = [ann.subscribe("dialog", &code)?, reception.subscribe("dialog", &code)?];
    let expect = |lamp_state: &str, prompt: &str| {
        for lamp in &lamps {
            lamp.wait_for(lamp_state, DEADLINE)?;
        }
        hears(&ann, &number, prompt)
    };
    let is_open = || expect("<state>terminated", &day);
    let is_closed = || expect("<state>confirmed", &night);
    let switch = |value: &str| t.third.node()?.run(&["schedule", "set", &name, "--switch", value]);

    is_open().context("at first")?;
    hears(&reception, &code, "activated")?;
    is_closed().context("after the code")?;
    hears(&reception, &code, "de-activated")?;
    is_open().context("after the code again")?;

    switch("closed until 2099-04-19 08:00")?;
    is_closed().context("after the command")?;
    switch("")?;
    is_open().context("after clearing the switch")?;

    // Outside the hours, the same code opens.
    t.run(&format!("schedule set {name} {}", hours("3 hours", "4 hours")?))?;
    is_closed().context("outside the hours")?;
    let until = date("2 hours", "+%H")?;
    hears(&reception, &format!("{code}*{until}37"), "de-activated")?;
    is_open().context("after the code with a time")?;
    contains(&t.run(&format!("schedule show {name}"))?, &format!("{until}:37"))?;

    let class = t.name("class");
    t.run(&format!("class add {class} --feature voicemail"))?;
    t.run(&format!("user set {} --service-class {class}", ann.id))?;
    refused(&ann, &code, 403)?;
    t.run(&format!("class set {class} --feature night-switch"))?;
    applied(t)?;
    hears(&ann, &code, "activated")?;
    is_closed().context("after the code of a user whose class allows it")
}
