//! What queues offer besides waiting, name prefixes, and calls that return from parking.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::phone::Incoming;
use serde_json::json;

use crate::runner::{Case, full};
use crate::support::carrier::{applied, contains};
use crate::support::office::{add, hears, ringing_user, shows, takes};
use crate::support::parties::{dialogue, hear_each_other, speak};
use crate::support::records::sound;
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(callers_are_greeted_hear_their_position_and_each_leave_one_row),
        full(&OFFICE).both(a_member_who_misses_calls_is_paused_and_the_next_priority_rings),
        full(&OFFICE).both(a_groups_name_prefix_and_team_lamp_reach_every_server),
        full(&OFFICE).both(a_parked_call_returns_marked_to_its_destination_or_its_parker),
        full(&OFFICE).both(records_that_cannot_work_are_warned_about),
    ]
}

const IDLE: &str = "<state>terminated";
const LIT: &str = "<state>confirmed";

fn shows_name(call: &Incoming, name: &str) -> Result<()> {
    let from = call.invite.header("From").unwrap_or_default();
    ensure!(from.starts_with(&format!("\"{name}\"")), "{from} instead of {name}");
    Ok(())
}

fn callers_are_greeted_hear_their_position_and_each_leave_one_row(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (
        t.user("ann", t.near, "--name Ann")?,
        t.user("bob", t.far, "--name Bob")?,
    );
    let (agent, desk) = (ringing_user(t, "agent", t.third)?, ringing_user(t, "desk", t.near)?);
    let greeting = sound(t, "welcome")?;
    let flags = format!(
        "--member {} --node {} --greeting {greeting} --announce-position 5 --exit-key # --exit-to {} --name-prefix Süd:",
        agent.id, t.far.name, desk.number
    );
    let (name, number) = add(t, "queue", &flags)?;
    hears(&agent, "*47", "activated")?;
    let mut first = ann.connect(&number)?;
    dialogue(&first, &[(&greeting, ""), ("queue-youarenext", "")])?;
    let mut second = bob.connect(&number)?;
    dialogue(
        &second,
        &[
            (&greeting, ""),
            ("queue-thereare", ""),
            ("digits/2", ""),
            ("queue-thankyou", ""),
        ],
    )?;
    let shown = t.third.node()?.json(&["queue", "show", &name])?;
    ensure!(
        shown["callers"][0]["number"] == ann.number
            && shown["callers"][1]["number"] == bob.number
            && shown["members"] == json!([{"member": agent.id, "priority": 1, "state": "paused"}]),
        "{shown}"
    );
    contains(&t.run(&format!("route {number} --explain"))?, "the key # leads to")?;

    // app_queue discards a key while it says the position, so the caller lets the next announcement end.
    let announcements = || {
        second
            .rtp()
            .prompts()
            .iter()
            .filter(|name| *name == "queue-thankyou")
            .count()
    };
    let heard = announcements();
    eventually(DEADLINE, || {
        (announcements() > heard)
            .then_some(())
            .context("the position is not repeated")
    })?;
    second.rtp().press("1#")?;
    shows_name(&takes(&desk, &second, &bob)?, "Bob")?;
    second.hang_up()?;
    hears(&agent, "*48", "de-activated")?;
    let answered = takes(&agent, &first, &ann)?;
    shows_name(&answered, "Süd: Ann")?;
    hear_each_other((&ann.phone, first.rtp()), (&agent.phone, answered.rtp()))?;
    speak(&first)?;
    contains(&t.run(&format!("queue show {name}"))?, "in a call")?;
    let mut third = bob.connect(&number)?;
    shows(t.far, &format!("queue show fed-{name}"), "has 1 calls")?;
    third.hang_up()?;
    answered.transfer(&format!("sip:{}@{}", desk.number, t.third.ip))?;
    let colleague = takes(&desk, &first, &ann)?;
    shows_name(&colleague, "Ann")?;
    first.hang_up()?;
    colleague.wait_hang_up(DEADLINE)?;

    let sql = format!(
        "SELECT q.caller_number, outcome, agent, wait >= 1 OR outcome = 'abandoned', talk BETWEEN 1 AND 30, dialled \
         FROM queue_calls q JOIN cdr_calls USING (call_id) WHERE queue = '{name}' ORDER BY q.caller_number, outcome DESC"
    );
    let expected = json!([
        [ann.number, "answered", agent.id, 1, 1, number],
        [bob.number, "exit key", null, 1, null, number],
        [bob.number, "abandoned", null, 1, null, number]
    ]);
    expect(t, &sql, expected)
}

fn a_member_who_misses_calls_is_paused_and_the_next_priority_rings(t: &Roles<'_>) -> Result<()> {
    let (ann, away, backup) = (
        t.user("ann", t.third, "")?,
        ringing_user(t, "away", t.near)?,
        ringing_user(t, "backup", t.far)?,
    );
    let flags = format!(
        "--member {} --member {1} --priority {1}=2 --auto-pause 2 --ring-timeout 2 --node {2}",
        away.id, backup.id, t.far.name
    );
    let (name, number) = add(t, "queue", &flags)?;
    let (pause, login) = (format!("*44{}", away.number), format!("*43{}*{number}", away.number));
    let (paused, logged_in) = (away.subscribe("dialog", &pause)?, backup.subscribe("dialog", &login)?);
    paused.wait_for(IDLE, DEADLINE)?;
    logged_in.wait_for(LIT, DEADLINE)?;

    let mut call = ann.connect(&number)?;
    for _ in 0..2 {
        let missed = away.incoming()?;
        ensure!(backup.phone.invites() == 0, "the second priority rang too early");
        missed.wait_cancel(DEADLINE)?;
    }
    paused.wait_for(LIT, DEADLINE)?;
    takes(&backup, &call, &ann)?;
    ensure!(away.phone.invites() == 2, "the paused member rang again");
    call.hang_up()?;

    hears(&away, &pause, "de-activated")?;
    paused.wait_for(IDLE, DEADLINE)?;
    hears(&backup, &login, "pbx-invalid")?;
    hears(&away, &login, "agent-loggedoff")?;
    logged_in.wait_for(IDLE, DEADLINE)?;
    expect(
        t,
        &format!("SELECT outcome, agent FROM queue_calls WHERE queue = '{name}'"),
        json!([["answered", backup.id]]),
    )
}

fn a_groups_name_prefix_and_team_lamp_reach_every_server(t: &Roles<'_>) -> Result<()> {
    let (ann, team) = (
        t.user("ann", t.near, "--name Ann")?,
        t.offline_user("team", "--mailbox 1")?,
    );
    let members = [ringing_user(t, "bob", t.near)?, ringing_user(t, "cat", t.far)?];
    let flags = format!(
        "--member {} --member {} --mailbox {} --name-prefix ${{A}},B:",
        members[0].id, members[1].id, team.id
    );
    let (_, number) = add(t, "group", &flags)?;
    let lamp = members[1].subscribe("dialog", &format!("*97{number}"))?;
    lamp.wait_for(IDLE, DEADLINE)?;

    let mut call = ann.call(&number)?;
    for member in &members {
        let ringing = member.incoming()?;
        shows_name(&ringing, "${A},B: Ann")?;
        ringing.refuse(486)?;
    }
    call.wait_answer(DEADLINE)?;
    dialogue(&call, &[("beep", "")])?;
    speak(&call)?;
    call.hang_up()?;
    lamp.wait_for(LIT, DEADLINE)?;
    t.run(&format!("voicemail erase {} --all --yes", team.id))?;
    lamp.wait_for(IDLE, DEADLINE)?;

    // The prefix belongs to the call to the group, not to the caller.
    let mut call = ann.call(&number)?;
    let other = members[1].incoming()?;
    let first = members[0].incoming()?;
    first.answer()?;
    other.wait_cancel(DEADLINE)?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&ann.phone, call.rtp()), (&members[0].phone, first.rtp()))?;
    first.transfer(&format!("sip:{}@{}", members[1].number, t.near.ip))?;
    shows_name(&takes(&members[1], &call, &ann)?, "Ann")?;
    call.hang_up()
}

fn a_parked_call_returns_marked_to_its_destination_or_its_parker(t: &Roles<'_>) -> Result<()> {
    let (ann, parker, desk) = (
        t.user("ann", t.third, "--name Ann")?,
        ringing_user(t, "parker", t.near)?,
        ringing_user(t, "desk", t.far)?,
    );
    let (lot, slot) = (t.name("lot"), t.number());
    t.run(&format!(
        "parking-lot add {lot} --first {slot} --last {slot} --return-after 1 --return-to {} --member {}",
        desk.number, parker.id
    ))?;
    applied(t)?;
    let mut call = ann.call(&parker.number)?;
    let mut held = parker.incoming()?;
    held.answer()?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&ann.phone, call.rtp()), (&parker.phone, held.rtp()))?;
    for (is_refused, taker) in [(true, &parker), (false, &desk)] {
        held.transfer(&format!("sip:*70@{}", t.near.ip))?;
        if is_refused {
            desk.incoming()?.refuse(486)?;
        }
        held = takes(taker, &call, &ann)?;
        shows_name(&held, &format!("Parked {slot}: Ann"))?;
        hear_each_other((&ann.phone, call.rtp()), (&taker.phone, held.rtp()))?;
    }
    call.hang_up()?;
    held.wait_hang_up(DEADLINE).map(drop)
}

fn records_that_cannot_work_are_warned_about(t: &Roles<'_>) -> Result<()> {
    let (name, number, ann) = (t.name("queue"), t.number(), t.offline_user("ann", "")?);
    let stderr = |line: &str| {
        let output = t.near.node()?.try_run(&Vec::from_iter(line.split_whitespace()))?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stderr)?)
    };
    let warnings = stderr(&format!(
        "queue add {name} --number {number} --overflow 98765 --mailbox {}",
        ann.id
    ))?;
    for part in ["it has no members", "98765 is unknown", "has no mailbox"] {
        contains(&warnings, part)?;
    }
    contains(
        &stderr(&format!("mobile add {} --number 98765 --delay 25", ann.id))?,
        "no outbound route",
    )?;
    t.run(&format!("voicemail add {}", ann.id))?;
    let warnings = stderr(&format!("queue set {name} --member {0} --overflow {0}", ann.id))?;
    ensure!(!warnings.contains("warning"), "{warnings}");
    Ok(())
}
