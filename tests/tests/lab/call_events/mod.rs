//! The events of calls, their stories and their outcomes.

pub(crate) mod accounts;
pub(crate) mod client;
pub(crate) mod resume;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Following, Host, Lab};
use fed_tests::phone::{Behaviour, Leg};
use serde_json::{Value, json};

use crate::runner::{Case, at_edge, bench, full, gate};
use crate::support::carrier::{Scripted, did, refused, route, talk};
use crate::support::office::{add, ringing_user};
use crate::support::parties::{dialogue, hear_each_other, speak, speak_for};
use crate::support::records::{Menu, numbered};
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(a_customers_call_is_followed_and_told_across_servers),
        at_edge().both(a_consultation_continues_in_the_call_that_it_joins),
        full(&OFFICE).both(a_consultation_continues_in_the_call_that_it_joins),
        full(&OFFICE).both(the_history_tells_each_outcome_apart),
        gate(&OFFICE).once(a_dead_node_leaves_a_gap_and_then_reports_its_calls_again),
        bench(&OFFICE).once(events_arrive_soon).consuming(),
    ]
}

/// A subscription at one node.
struct Watch(Following);

impl Watch {
    /// Returns once it is open: a call of `user`, whom the filter must name, has appeared in it.
    fn open(host: &Host, user: &User, filter: &str) -> Result<Self> {
        let line = format!("-o json call watch --user {} {filter}", user.id);
        let watch = Self(host.node()?.follow(&Vec::from_iter(line.split_whitespace()))?);
        let mut probe = user.connect("*97")?;
        while watch.event()?.1["kind"] == "gap" {}
        probe.hang_up()?;
        watch.until("ended").map(|_| watch)
    }

    fn event(&self) -> Result<(Instant, Value)> {
        let (at, line) = self.0.next(DEADLINE)?;
        Ok((at, serde_json::from_str(&line)?))
    }

    /// The events up to the next of this kind.
    fn until(&self, kind: &str) -> Result<Vec<Value>> {
        let mut events = Vec::<Value>::new();
        while events.last().is_none_or(|last| last["kind"] != kind) {
            events.push(self.event().with_context(|| format!("no {kind} after {events:#?}"))?.1);
        }
        Ok(events)
    }
}

/// Each kind with the number of its party, without those who leave: servers release them in any order.
fn summary(events: &[Value]) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let line = |event: &Value| format!("{} {}", text(&event["kind"]), text(&event["party"]["number"]));
    events
        .iter()
        .filter(|event| event["kind"] != "left")
        .map(line)
        .collect()
}

/// Waits until the story has these parts in this order.
fn tells(t: &Roles<'_>, id: &Value, parts: &[&str]) -> Result<()> {
    eventually(DEADLINE, || {
        let story = t.run(&format!("call show {}", id.as_str().context("no id")?))?;
        let rest = parts.iter().try_fold(story.as_str(), |rest, part| {
            Ok::<_, anyhow::Error>(
                rest.split_once(part)
                    .with_context(|| format!("no {part:?} in order in\n{story}"))?
                    .1,
            )
        });
        rest.map(drop)
    })
}

fn a_customers_call_is_followed_and_told_across_servers(t: &Roles<'_>) -> Result<()> {
    let (agent, bob) = (ringing_user(t, "agent", t.third)?, t.user("bob", t.far, "--mailbox 1")?);
    let (queue, number) = add(t, "queue", &format!("--member {} --node {}", agent.id, t.far.name))?;
    let (menu, line) = (
        Menu::add(t, &format!("--key 2={number}"))?,
        Scripted::new(t, &[t.near], "")?,
    );
    let (schedule, open) = numbered(
        t,
        "schedule",
        &format!("--open-to {} --closed-to {}", menu.number, bob.number),
    )?;
    let did = did(t, &format!("--to {open}"))?;
    let watch = Watch::open(t.far, &bob, &format!("--trunk {}", line.trunk))?;

    line.phone.enable_keypad();
    let from = format!("\"Customer\" <sip:15550100@{}>;tag=1", line.phone.address().ip());
    let mut call = line.phone.call_with(t.near.sip(), &did, &[("From", &from)])?;
    call.wait_answer(DEADLINE)?;
    dialogue(&call, &[(&menu.greeting, "2")])?;
    let answered = agent.incoming()?;
    answered.answer()?;
    hear_each_other((&line.phone, call.rtp()), (&agent.phone, answered.rtp()))?;
    answered.hold(true)?;
    answered.hold(false)?;
    answered.transfer(&format!("sip:{}@{}", bob.number, t.third.ip))?;
    let colleague = bob.incoming()?;
    hear_each_other((&line.phone, call.rtp()), (&bob.phone, colleague.rtp()))?;
    // Until the quality of the provider's leg has been read.
    speak_for(call.rtp(), 350_u64.saturating_sub(call.rtp().sent()))?;
    colleague.hang_up()?;
    call.wait_hang_up(DEADLINE)?;

    let (events, [agents, bobs]) = (watch.until("ended")?, [&agent.number, &bob.number]);
    let mut seen = summary(&events);
    // A phone that answers at once may not ring.
    seen.retain(|line| *line != format!("ringing {bobs}"));
    let expected = format!(
        "started 15550100, queued , ringing {agents}, answered {agents}, held {agents}, resumed {agents}, \
         transferred {agents}, answered {bobs}, ended {bobs}"
    );
    ensure!(seen.join(", ") == expected, "{seen:#?}");
    let (id, last) = (&events[0]["call_id"], &events[events.len() - 1]);
    ensure!(events.iter().all(|event| event["call_id"] == *id), "{events:#?}");
    let end = json!([
        last["outcome"],
        last["dialled"],
        last["queue"],
        last["caller"]["name"],
        last["caller"]["trunk"]
    ]);
    ensure!(
        end == json!(["answered", did, queue, "Customer", line.trunk]),
        "{last:#}"
    );
    let (transfer, hangup) = (format!("transfers the call to {bobs}"), "hangs up after 0:");
    let steps = [
        &did,
        &schedule,
        &menu.name,
        "presses 2",
        &queue,
        "rings",
        "answers",
        "holds",
        &transfer,
        hangup,
        "0.0 %",
    ];
    tells(t, id, &steps)?;
    let sql = format!(
        "SELECT call_outcome, dialled FROM cdr_calls WHERE call_id = {}",
        id.to_string().replace('"', "'")
    );
    expect(t, &sql, json!([["answered", did]]))
}

fn a_consultation_continues_in_the_call_that_it_joins(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cat", t.third, "--mailbox 1")?,
    );
    let watch = Watch::open(t.third, &cat, "")?;
    let mut call = ann.connect(&bob.number)?;
    let answered = bob.incoming()?;
    answered.hold(true)?;
    let consultation = Leg::Placed(bob.connect(&cat.number)?.into());
    let colleague = cat.incoming()?;
    colleague.rtp().wait_voice(&bob.phone, DEADLINE)?;
    Leg::Received(answered.into()).transfer(&consultation.replacing_uri()?)?;
    hear_each_other((&ann.phone, call.rtp()), (&cat.phone, colleague.rtp()))?;
    colleague.hold(true)?;
    let first = watch.until("ended")?.pop().unwrap_or_default();
    let held = watch.until("held")?.pop().unwrap_or_default();
    let users = Vec::from_iter(
        held["parties"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|party| &party["user"]),
    );
    ensure!(
        held["call_id"] == first["joined_into"] && users == [&ann.id, &cat.id],
        "{first:#} {held:#}"
    );
    call.hang_up()?;
    let last = watch.until("ended")?.pop().unwrap_or_default();
    ensure!(
        last["party"]["user"] == ann.id && last["call_id"] == held["call_id"],
        "{last:#}"
    );
    let dials = [&bob, &cat].map(|user| format!("dials {}", user.number));
    tells(
        t,
        &first["call_id"],
        &[&dials[0], &dials[1], "attended transfer", "holds", "hangs up"],
    )
}

fn the_history_tells_each_outcome_apart(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        ringing_user(t, "bob", t.far)?,
        t.user("cat", t.far, "")?,
    );
    let dan = t.offline_user("dan", "--mailbox 1")?;
    let (_, queue) = add(t, "queue", &format!("--member {} --node {}", bob.id, t.third.name))?;
    let line = Scripted::new(t, &[t.far], "")?;
    line.phone.behave(Behaviour::Refuse(503));
    let menu = Menu::add(
        t,
        &format!("--key 1=forward:{}30123", route(t, &format!("--trunk {}", line.trunk))?),
    )?;
    talk(ann.call(&cat.number)?, &ann.phone, &cat.phone)?;

    // A user's calls include those for which nothing rings.
    let away = t.offline_user("away", "")?;
    let watch = Watch::open(
        t.third,
        &t.user("probe", t.far, "--mailbox 1")?,
        &format!("--user {}", away.id),
    )?;
    refused(t.user("fay", t.near, "")?.call(&away.number)?, 480)?;
    ensure!(
        watch
            .until("ended")?
            .pop()
            .is_some_and(|end| end["outcome"] == "missed"),
        "another outcome"
    );

    let (mut missed, ringing) = (ann.call(&bob.number)?, bob.incoming()?);
    missed.cancel()?;
    ringing.wait_cancel(DEADLINE)?;

    let (mut abandoned, ringing) = (ann.connect(&queue)?, bob.incoming()?);
    abandoned.hang_up()?;
    ringing.wait_cancel(DEADLINE)?;

    let mut message = ann.connect(&dan.number)?;
    dialogue(&message, &[("beep", "")])?;
    speak(&message)?;
    message.hang_up()?;

    // Its record says ANSWERED, because the menu has answered.
    let mut dropped = ann.connect(&menu.number)?;
    dialogue(&dropped, &[(&menu.greeting, "1"), ("vm-nobodyavail", "")])?;
    dropped.wait_hang_up(DEADLINE)?;

    let sql = format!(
        "SELECT dialled, call_outcome FROM cdr_calls WHERE caller_number = '{}' ORDER BY 1",
        ann.number
    );
    let expected = json!([
        [bob.number, "missed"],
        [cat.number, "answered"],
        [dan.number, "voicemail"],
        [queue, "abandoned"],
        [menu.number, "failed"]
    ]);
    expect(t, &sql, expected)
}

fn a_dead_node_leaves_a_gap_and_then_reports_its_calls_again(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "--mailbox 1")?, t.user("bob", t.far, "")?);
    let (watch, far) = (Watch::open(t.third, &ann, "")?, t.far.name.clone());
    let mut call = ann.connect(&bob.number)?;
    let (answered, id) = (bob.incoming()?, watch.until("answered")?[0]["call_id"].clone());
    lab.hosts[1].node_mut()?.kill()?;
    ensure!(
        watch.until("gap")?.pop().is_some_and(|gap| gap["node"] == far),
        "another node's gap"
    );
    answered.hold(true)?;
    restore(lab)?;
    let ongoing = watch.until("ongoing")?.pop().unwrap_or_default();
    let party = &ongoing["parties"][1];
    ensure!(
        json!([ongoing["call_id"], party["user"], party["state"]]) == json!([id, bob.id, "holding"]),
        "{ongoing:#}"
    );
    call.hang_up()?;
    ensure!(
        watch
            .until("ended")?
            .pop()
            .is_some_and(|end| end["outcome"] == "answered"),
        "another outcome"
    );
    tells(&Roles::new(lab, 0, 1), &id, &["dials", "holds", "hangs up"])
}

/// From a phone's action at one server to the line that `call watch` prints at another. No time is a criterion.
fn events_arrive_soon(lab: &mut Lab) -> Result<()> {
    const CALLS: usize = 500;
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "--mailbox 1")?, ringing_user(&t, "bob", t.far)?);
    let (watch, mut delays) = (Watch::open(t.third, &ann, "")?, Vec::<Duration>::new());
    let mut time = |kind: &str, since: Instant| loop {
        let (at, event) = watch.event()?;
        if event["kind"] == kind {
            delays.push(at.saturating_duration_since(since));
            return anyhow::Ok(());
        }
    };
    for _ in 0..CALLS {
        let (mut call, ringing) = (ann.call(&bob.number)?, bob.incoming()?);
        time("ringing", ringing.at)?;
        let answered = Instant::now();
        ringing.answer()?;
        call.wait_answer(DEADLINE)?;
        time("answered", answered)?;
        let ended = Instant::now();
        call.hang_up()?;
        time("ended", ended)?;
    }
    delays.sort();
    let [median, p99] = [50, 99].map(|percent| delays[delays.len() * percent / 100]);
    println!(
        "    {} call events: median {median:.1?}, p99 {p99:.1?}; the target is 100 ms at p99",
        delays.len()
    );
    Ok(())
}
