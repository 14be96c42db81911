//! What a CRM or a wallboard learns of a call: its last event, its story and its row must all tell the same.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Call, Leg, LegState};
use serde_json::{Value, json};

use super::{Watch, tells};
use crate::calls::originate::poster;
use crate::runner::{Case, full, gate};
use crate::support::carrier::{Scripted, applied, did, refused, route};
use crate::support::office::{add, ringing_user, shows};
use crate::support::parties::{dialogue, hear_each_other, speak, speak_for};
use crate::support::records::Menu;
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(whoever_picks_up_a_customer_has_answered),
        gate(&OFFICE).both(a_providers_early_media_and_refusals_are_in_its_trunks_stream),
        gate(&OFFICE).both(a_click_to_call_is_answered_only_by_the_customer),
        gate(&OFFICE).both(a_customer_who_is_handed_to_a_queue_is_its_caller),
        full(&OFFICE).both(a_panel_that_starts_late_knows_who_waits_and_who_is_parked),
        full(&OFFICE).both(a_call_that_rings_nobody_has_a_row),
        full(&OFFICE).both(a_consultation_that_is_refused_after_the_transfer_was_not_answered),
        full(&OFFICE).both(a_story_has_invalid_keys_forwards_and_the_mobile),
        full(&OFFICE).once(the_offices_own_applications_have_their_outcomes),
    ]
}

const CUSTOMER: &str = "15550100";

fn watch(t: &Roles<'_>, filter: &str) -> Result<Watch> {
    Watch::open(t.third, &t.user("probe", t.third, "--mailbox 1")?, filter)
}

/// The customer calls a number through a new DID.
fn call_in(t: &Roles<'_>, line: &Scripted, number: &str) -> Result<Call> {
    let from = format!("\"Customer\" <sip:{CUSTOMER}@{}>;tag=1", line.phone.address().ip());
    (line.phone).call_with(t.near.sip(), &did(t, &format!("--to {number}"))?, &[("From", &from)])
}

/// The events up to the end of a call that does not continue in another.
fn to_the_end(watch: &Watch) -> Result<Vec<Value>> {
    let mut events = watch.until("ended")?;
    while events.last().is_some_and(|last| last["joined_into"] != "") {
        events.extend(watch.until("ended")?);
    }
    Ok(events)
}

fn has(events: &[Value], kind: &str, field: &str, value: &str) -> Result<()> {
    let is_it = |event: &Value| event["kind"] == kind && event["party"][field] == value;
    ensure!(events.iter().any(is_it), "no {kind} of {value} in {events:#?}");
    Ok(())
}

/// Checks that the last event, the story and the history all have the expected values, by the columns of `cdr_calls`.
fn agree(t: &Roles<'_>, events: &[Value], expected: &Value) -> Result<()> {
    let ended = events.last().context("no events")?;
    let (account, id) = (&ended["account"], ended["call_id"].as_str().context("no id")?);
    let text = |value: &Value| Some(value.clone()).filter(|value| *value != "").unwrap_or_default();
    let who = |party: &Value| {
        Some(text(&party["user"]))
            .filter(Value::is_string)
            .unwrap_or(text(&party["number"]))
    };
    let told = json!({
        "call_outcome": ended["outcome"], "direction": account["direction"], "trunk": text(&account["trunk"]),
        "caller_number": text(&ended["caller"]["number"]), "dialled": text(&ended["dialled"]),
        "answered_by": who(&account["answered_by"]), "spoke_last": who(&account["spoke_last"]),
        "talk_seconds": account["talk_seconds"], "last_queue": text(&account["queue"]),
        "last_group": text(&account["group"]), "end_cause": account["end_cause"],
        "joined_into": text(&ended["joined_into"]),
    });
    let mut row = told.as_object().cloned().unwrap_or_default();
    for (name, value) in expected.as_object().into_iter().flatten() {
        let before = row.insert(name.clone(), value.clone());
        ensure!(
            before.is_none_or(|told| told == *value),
            "{name} is not {value} in {ended:#}"
        );
    }
    let columns = Vec::from_iter(row.keys().map(String::as_str)).join(", ");
    let sql = format!("SELECT {columns} FROM cdr_calls WHERE call_id = '{id}'");
    expect(t, &sql, json!([Vec::from_iter(row.values())]))?;
    eventually(DEADLINE, || {
        let story = t.third.node()?.json(&["call", "show", id])?;
        let is_same = story["account"] == *account || ended["joined_into"] != "";
        ensure!(is_same, "{story:#} is not {account:#}");
        Ok(())
    })
}

fn whoever_picks_up_a_customer_has_answered(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.third, "")?, ringing_user(t, "bob", t.far)?);
    let ((group, number), line) = (
        add(t, "group", &format!("--member {}", bob.id))?,
        Scripted::new(t, &[t.near], "")?,
    );
    let watch = watch(t, &format!("--trunk {}", line.trunk))?;
    let mut call = call_in(t, &line, &number)?;
    watch.until("ringing")?;
    let mut pickup = ann.connect(&format!("**{}", bob.number))?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&line.phone, call.rtp()), (&ann.phone, pickup.rtp()))?;
    has(&watch.until("answered")?, "answered", "user", &ann.id)?;
    pickup.hang_up()?;
    let expected = json!({
        "call_outcome": "answered", "direction": "inbound", "trunk": line.trunk, "caller_number": CUSTOMER,
        "answered_by": ann.id, "spoke_last": ann.id, "callee_device": ann.id, "last_group": group, "end_cause": "hung up",
    });
    agree(t, &to_the_end(&watch)?, &expected)?;

    let list = |of: &str| t.third.node()?.json(&["call", "list", of]);
    let listed = list(&line.trunk)?;
    let id = listed[0]["call_id"].as_str().unwrap_or_default();
    let is_the_call = listed[0]["caller"] == CUSTOMER && listed[0]["outcome"] == "answered";
    ensure!(is_the_call && listed[1].is_null(), "{listed:#}");
    ensure!(t.run(&format!("call show {id}"))?.contains(&ann.id));
    ensure!(list(&ann.id)?.to_string().contains(id) && list("nobody")? == json!([]));
    let trunks = t.run("trunk list")?;
    let state = trunks
        .lines()
        .find_map(|row| row.trim().strip_prefix(&line.trunk)?.split_whitespace().next());
    ensure!(matches!(state, Some("up" | "unmonitored")), "{trunks}");
    Ok(())
}

fn a_providers_early_media_and_refusals_are_in_its_trunks_stream(t: &Roles<'_>) -> Result<()> {
    let (ann, line) = (t.user("ann", t.near, "")?, Scripted::new(t, &[t.far], "")?);
    let number = route(t, &format!("--trunk {}", line.trunk))? + "30123";
    let watch = watch(t, &format!("--trunk {}", line.trunk))?;
    let ends = |outcome: &str, cause: &str| {
        let expected = json!({
            "call_outcome": outcome, "end_cause": cause, "direction": "outbound", "trunk": line.trunk, "dialled": number,
            "caller_number": ann.number, "answered_by": null, "billsec": 0,
        });
        agree(t, &to_the_end(&watch)?, &expected)
    };
    line.phone.behave(Behaviour::EarlyMedia);
    let (mut call, _outside) = (ann.call(&number)?, line.phone.incoming(DEADLINE)?);
    has(&watch.until("ringing")?, "ringing", "number", "30123")?;
    call.cancel()?;
    ends("missed", "cancelled")?;
    for (status, outcome, cause) in [
        (404, "failed", "unknown number"),
        (486, "missed", "busy"),
        (503, "failed", "no line available"),
    ] {
        line.phone.behave(Behaviour::Refuse(status));
        refused(ann.call(&number)?, status)?;
        ends(outcome, cause).context(status)?;
    }
    Ok(())
}

fn a_click_to_call_is_answered_only_by_the_customer(t: &Roles<'_>) -> Result<()> {
    let (ann, line, post) = (
        ringing_user(t, "ann", t.near)?,
        Scripted::new(t, &[t.far], "")?,
        poster(t)?,
    );
    let number = route(t, &format!("--trunk {}", line.trunk))? + "30123";
    let watch = watch(t, &format!("--user {}", ann.id))?;
    line.phone.behave(Behaviour::Ring);
    for is_answered in [false, true] {
        let placed = post("/v1/calls", json!({"from": ann.id, "to": number}))?;
        let own = ann.incoming()?;
        has(&watch.until("ringing")?, "ringing", "user", &ann.id)?;
        own.answer()?;
        has(&watch.until("answered")?, "answered", "user", &ann.id)?;
        let customer = line.phone.incoming(DEADLINE)?;
        if is_answered {
            customer.answer()?;
            hear_each_other((&ann.phone, own.rtp()), (&line.phone, customer.rtp()))?;
        }
        speak_for(own.rtp(), 60)?;
        post(
            "/v1/hangup",
            json!({"node": placed["node"], "channel": placed["channel"]}),
        )?;
        let (events, mut expected) = (
            to_the_end(&watch)?,
            json!({
                "call_id": placed["call_id"], "caller_number": ann.number, "dialled": number, "direction": "outbound",
                "end_cause": "hung up by a client", "call_outcome": "answered", "answered_by": "30123", "talk_seconds > 0": 1,
            }),
        );
        if !is_answered {
            let changes = json!({
                "call_outcome": "missed", "answered_by": null, "talk_seconds > 0": 0, "billsec": 0, "disposition": "NO ANSWER",
            });
            (changes.as_object().into_iter().flatten()).for_each(|(name, value)| expected[name] = value.clone());
        }
        agree(t, &events, &expected)?;
        tells(t, &placed["call_id"], &["asks for a call", "answers", "API hangs up"])?;
    }
    Ok(())
}

/// The first user takes the call, dials the number, and joins the two calls.
fn hand_over(reception: &User, number: &str, when: impl FnOnce(&mut Call) -> Result<()>) -> Result<()> {
    let answered = reception.incoming()?;
    answered.wait_acknowledged(DEADLINE)?;
    answered.hold(true)?;
    let mut consultation = reception.call(number)?;
    when(&mut consultation)?;
    let mut consultation = Leg::Placed(consultation.into());
    Leg::Received(answered.into()).transfer(&consultation.replacing_uri()?)?;
    // The server ends the replaced dialog (RFC 5589, section 7.3).
    eventually(DEADLINE, || {
        ensure!(consultation.poll()? == LegState::Ended, "the consultation is left");
        Ok(())
    })
}

fn a_customer_who_is_handed_to_a_queue_is_its_caller(t: &Roles<'_>) -> Result<()> {
    let (reception, agent) = (t.user("desk", t.far, "")?, ringing_user(t, "agent", t.near)?);
    let line = Scripted::new(t, &[t.near], "")?;
    for owner in [t.far, t.third] {
        let (queue, number) = add(
            t,
            "queue",
            &format!("--member {} --node {} --wrap-up 0", agent.id, owner.name),
        )?;
        let watch = watch(t, &format!("--queue {queue}"))?;
        let mut call = call_in(t, &line, &reception.number)?;
        call.wait_answer(DEADLINE)?;
        hand_over(&reception, &number, |call| {
            call.wait_answer(DEADLINE)
                .and_then(|_| watch.until("ringing"))
                .map(drop)
        })?;
        let ringing = agent.incoming()?;
        watch.until("joined")?;
        ringing.answer()?;
        let answered = watch.until("answered")?.pop().unwrap_or_default();
        ensure!(answered["queued"] == false, "{answered:#}");
        hear_each_other((&line.phone, call.rtp()), (&agent.phone, ringing.rtp()))?;
        speak(&call)?;
        call.hang_up()?;
        let (events, name) = (to_the_end(&watch)?, &owner.name);
        let expected = json!({
            "caller_number": CUSTOMER, "answered_by": reception.id, "spoke_last": agent.id, "last_queue": queue,
        });
        agree(t, &events, &expected).context(name.clone())?;
        let sql =
            format!("SELECT call_id, caller_number, outcome, agent, talk > 0 FROM queue_calls WHERE queue = '{queue}'");
        let id = &events[events.len() - 1]["call_id"];
        expect(t, &sql, json!([[id, CUSTOMER, "answered", agent.id, 1]])).context(name.clone())?;
    }
    Ok(())
}

fn a_panel_that_starts_late_knows_who_waits_and_who_is_parked(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, agent) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        ringing_user(t, "agent", t.third)?,
    );
    let [slot, _] = crate::parking::add_lot(t, [&ann, &bob], 60)?;
    let first = watch(t, &format!("--user {}", ann.id))?;
    let present = || {
        t.far
            .node()?
            .json(&["call", "watch", "--user", &ann.id, "--count", "1"])
    };
    let mut call = crate::parking::park(&ann, &bob, &slot)?;
    let (parked, ongoing) = (first.until("parked")?, present()?);
    let account = &ongoing["account"];
    let told = json!([
        ongoing["kind"],
        ongoing["parking_slot"],
        account["started_at_unix_ms"],
        account["answered_by"]["user"]
    ]);
    ensure!(
        told == json!(["ongoing", slot, parked[0]["at_unix_ms"], bob.id]),
        "{ongoing:#}"
    );
    call.hang_up()?;
    to_the_end(&first)?;

    let owner = t.offline_user("owner", "--mailbox 1")?;
    let (queue, number) = add(
        t,
        "queue",
        &format!("--member {} --max-wait 3 --mailbox {}", agent.id, owner.id),
    )?;
    let mut call = ann.connect(&number)?;
    first.until("queued")?;
    let ongoing = present()?;
    ensure!(ongoing["queued"] == true && ongoing["queue"] == queue, "{ongoing:#}");
    let left = first.until("dequeued")?.pop().unwrap_or_default();
    ensure!(left["queued"] == false && left["detail"] == "timeout", "{left:#}");
    dialogue(&call, &[("beep", "")])?;
    speak(&call)?;
    call.hang_up()?;
    let expected = json!({"call_outcome": "voicemail", "last_queue": queue, "talk_seconds": 0});
    agree(t, &to_the_end(&first)?, &expected)
}

fn a_call_that_rings_nobody_has_a_row(t: &Roles<'_>) -> Result<()> {
    let (away, line) = (t.offline_user("away", "")?, Scripted::new(t, &[t.near], "")?);
    let watch = watch(t, &format!("--user {}", away.id))?;
    refused(call_in(t, &line, &away.number)?, 480)?;
    let expected = json!({
        "call_outcome": "missed", "direction": "inbound", "caller_number": CUSTOMER, "end_cause": "not reachable",
    });
    agree(t, &to_the_end(&watch)?, &expected)
}

fn a_consultation_that_is_refused_after_the_transfer_was_not_answered(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        ringing_user(t, "cat", t.third)?,
    );
    let watch = watch(t, &format!("--user {}", cat.id))?;
    let mut call = ann.connect(&bob.number)?;
    hand_over(&bob, &cat.number, |call| {
        call.wait_ringing(DEADLINE)
            .and_then(|_| watch.until("ringing"))
            .map(drop)
    })?;
    let consultation = watch.until("ended")?;
    cat.incoming()?.refuse(603)?;
    call.wait_hang_up(DEADLINE)?;
    let expected = json!({"call_outcome": "missed", "answered_by": null, "end_cause": "joined"});
    agree(t, &consultation, &expected)?;
    agree(
        t,
        &to_the_end(&watch)?,
        &json!({"answered_by": bob.id, "spoke_last": bob.id}),
    )
}

fn a_story_has_invalid_keys_forwards_and_the_mobile(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        ringing_user(t, "bob", t.far)?,
        t.offline_user("cat", "")?,
    );
    let (menu, line) = (
        Menu::add(t, &format!("--key 1={}", bob.number))?,
        Scripted::new(t, &[t.far], "")?,
    );
    let mobile = route(t, &format!("--trunk {}", line.trunk))? + "15550123";
    line.phone.enable_keypad();
    t.run(&format!("mobile add {} --number {mobile}", cat.id))?;
    applied(t)?;
    let watch = watch(t, &format!("--user {}", ann.id))?;
    let mut call = ann.connect(&menu.number)?;
    dialogue(
        &call,
        &[(&menu.greeting, "*"), ("pbx-invalid", ""), (&menu.greeting, "1")],
    )?;
    let source = format!("<sip:{}@{}>;reason=unconditional", bob.number, t.far.ip);
    bob.incoming()?
        .forward(&format!("sip:{}@{}", cat.number, t.far.ip), &source)?;
    let answered = line.phone.incoming(DEADLINE)?;
    answered.rtp().wait_prompt("followme/options", DEADLINE)?;
    answered.rtp().press("1")?;
    hear_each_other((&ann.phone, call.rtp()), (&line.phone, answered.rtp()))?;
    call.hang_up()?;
    let events = to_the_end(&watch)?;
    agree(
        t,
        &events,
        &json!({"answered_by": cat.id, "direction": "outbound", "trunk": line.trunk}),
    )?;
    let forward = format!("forwards the call to {}", cat.number);
    tells(
        t,
        &events[0]["call_id"],
        &["*, which the menu does not have", &forward, "on the mobile answers"],
    )
}

/// Debian's Asterisk 16 has no `app_voicemail`.
fn the_offices_own_applications_have_their_outcomes(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        ringing_user(t, "bob", t.far)?,
        t.user("cat", t.near, "")?,
    );
    let [desk, listen, lobby] = [(); 3].map(|()| t.number());
    fs::create_dir_all(t.near.asterisk.spool().join("voicemail"))?;
    t.near.asterisk.account().give(&t.near.asterisk.spool())?;
    append_config(
        lab,
        t.near,
        "voicemail.conf",
        &format!("[office]\n{desk} => 1234,Bob\n"),
    )?;
    t.near.asterisk.cli("voicemail reload")?;
    t.near.asterisk.cli("module load app_bridgewait.so")?;
    for step in [
        format!("{desk},1,Dial(PJSIP/{},1)", bob.id),
        format!("{desk},2,VoiceMail({desk}@office,s)"),
        format!("{listen},1,VoiceMailMain({desk}@office,s)"),
        format!("{lobby},1,BridgeWait({lobby})"),
    ] {
        t.near
            .asterisk
            .cli(&format!("dialplan add extension {step} into customer"))?;
    }
    let watch = watch(t, &format!("--user {} --user {}", ann.id, cat.id))?;
    for (number, outcome) in [(&desk, "voicemail"), (&listen, "answered")] {
        let mut call = ann.connect(number)?;
        speak_for(call.rtp(), 150)?;
        call.hang_up()?;
        agree(
            t,
            &to_the_end(&watch)?,
            &json!({"call_outcome": outcome, "dialled": number, "answered_by": null}),
        )?;
    }
    let calls = [ann.connect(&lobby)?, cat.connect(&lobby)?];
    shows(t.near, "bridge show all", "     2 base")?;
    for (mut call, user) in calls.into_iter().zip([&ann, &cat]) {
        call.hang_up()?;
        let expected = json!({"caller_number": user.number, "answered_by": null, "joined_into": null});
        agree(t, &watch.until("ended")?, &expected)?;
    }
    Ok(())
}
