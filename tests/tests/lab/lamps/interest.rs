//! A server is sent only the calls that something there reads, also when that begins during a call.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::sampler::metric;

use crate::lamps::{IDLE, IN_USE};
use crate::runner::{Case, full, gate};
use crate::support::office::{refused, shows};
use crate::support::{DEADLINE, Roles, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(a_server_is_sent_no_call_until_a_phone_there_subscribes),
        full(&OFFICE).both(an_own_hint_or_queue_that_is_added_during_a_call_shows_it),
        full(&OFFICE).both(a_limit_that_is_set_during_a_call_holds_at_every_server),
        full(&OFFICE).both(a_dialplan_can_ask_for_the_state_of_every_device),
        full(&OFFICE).both(a_dialplan_that_reads_a_device_state_gets_it_without_asking),
        full(&OFFICE)
            .once(a_server_whose_scripts_may_read_device_states_gets_them_all)
            .consuming(),
        gate(&OFFICE).both(a_plain_dial_finds_an_unregistered_device_unavailable),
    ]
}

fn received(host: &Host) -> Result<u64> {
    metric(&host.namespace, "fed_presence_changes_received_total")
}

fn state_is(host: &Host, device: &str, state: &str) -> Result<()> {
    let command = format!("dialplan eval function DEVICE_STATE(PJSIP/{device})");
    shows(host, &command, &format!("Result: {state}"))
}

fn a_server_is_sent_no_call_until_a_phone_there_subscribes(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cid) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.third, "")?,
    );
    let before = received(t.near)?;
    bob.connect(&cid.number)?.hang_up()?;
    let mut call = bob.connect(&cid.number)?;
    call.rtp().wait_voice(&cid.phone, DEADLINE)?;
    ensure!(received(t.near)? == before, "an uninvolved server was sent calls");

    let lamp = ann.subscribe("dialog", &bob.number)?;
    lamp.wait_for(IN_USE, DEADLINE)?;
    call.hang_up()?;
    lamp.wait_for(IDLE, DEADLINE)?;
    let sent = received(t.near)? - before;
    ensure!(sent == 2, "{sent} changes instead of the call of bob and its end");
    Ok(())
}

fn an_own_hint_or_queue_that_is_added_during_a_call_shows_it(t: &Roles<'_>) -> Result<()> {
    let (bob, cid, own) = (t.user("bob", t.far, "")?, t.user("cid", t.third, "")?, t.number());
    let mut call = bob.connect(&cid.number)?;

    let hint = format!("[customer](+)\nexten => {own},hint,PJSIP/{}\n", bob.id);
    append_config(t.lab, t.near, "extensions.conf", &hint)?;
    t.near.asterisk.cli("dialplan reload")?;
    shows(t.near, &format!("core show hint {own}"), "State:InUse")?;

    append_config(
        t.lab,
        t.near,
        "queues.conf",
        &format!("[own{own}]\nmember => PJSIP/{}\n", cid.id),
    )?;
    t.near.asterisk.cli(&format!("queue reload all own{own}"))?;
    shows(t.near, &format!("queue show own{own}"), "In use")?;

    call.hang_up()?;
    shows(t.near, &format!("core show hint {own}"), "State:Idle")?;
    shows(t.near, &format!("queue show own{own}"), "Not in use")?;
    t.near.wait_short_path(DEADLINE)
}

fn a_limit_that_is_set_during_a_call_holds_at_every_server(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cid) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.third, "")?,
    );
    let (mut call, before) = (bob.connect(&cid.number)?, received(t.near)?);
    let was_sent = |changes: u64| {
        eventually(DEADLINE, || {
            ensure!(received(t.near)? >= before + changes, "the change was not sent");
            Ok(())
        })
    };
    t.run(&format!("user-options add {} --call-waiting false", bob.id))?;
    was_sent(1)?;
    refused(&ann, &bob.number, 486)?;
    call.hang_up()?;
    was_sent(2)?;
    ann.connect(&bob.number)?.hang_up()
}

fn a_dialplan_can_ask_for_the_state_of_every_device(t: &Roles<'_>) -> Result<()> {
    let (bob, cid) = (t.user("bob", t.far, "")?, t.user("cid", t.third, "")?);
    let mut call = bob.connect(&cid.number)?;
    for (value, state) in [("yes", "INUSE"), ("no", "NOT_INUSE")] {
        t.near
            .asterisk
            .cli(&format!("dialplan set global FED_ALL_DEVICE_STATES {value}"))?;
        state_is(t.near, &bob.id, state)?;
    }
    // A global variable outlasts the reload that restores the dialplan for the next case.
    t.near.asterisk.cli("dialplan set global FED_ALL_DEVICE_STATES \"\"")?;
    shows(t.near, "dialplan show globals", "FED_ALL_DEVICE_STATES=\n")?;
    call.hang_up()
}

fn a_dialplan_that_reads_a_device_state_gets_it_without_asking(t: &Roles<'_>) -> Result<()> {
    let (bob, cid) = (t.user("bob", t.far, "")?, t.user("cid", t.third, "")?);
    let mut call = bob.connect(&cid.number)?;
    for (device, of_cid) in [(bob.id.as_str(), "NOT_INUSE"), ("${EXTEN}", "INUSE")] {
        let step = format!(
            "[{}]\nexten => s,1,NoOp(${{DEVICE_STATE(PJSIP/{device})}})\n",
            t.name("own")
        );
        append_config(t.lab, t.near, "extensions.conf", &step)?;
        t.near.asterisk.cli("dialplan reload")?;
        state_is(t.near, &bob.id, "INUSE")?;
        state_is(t.near, &cid.id, of_cid)?;
    }
    call.hang_up()
}

fn a_server_whose_scripts_may_read_device_states_gets_them_all(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (bob, cid) = (t.user("bob", t.third, "")?, t.user("cid", t.third, "")?);
    let mut call = bob.connect(&cid.number)?;
    state_is(t.near, &bob.id, "NOT_INUSE")?;
    append_config(
        lab,
        t.near,
        "extensions.conf",
        "[scripted]\nexten => s,1,AGI(route.py)\n",
    )?;
    t.near.asterisk.cli("dialplan reload")?;
    state_is(t.near, &bob.id, "INUSE")?;

    state_is(t.far, &bob.id, "NOT_INUSE")?;
    let file = t.far.asterisk.etc().join("extconfig.conf");
    std::fs::write(file, "[settings]\nqueue_members => sqlite3,queues\n")?;
    t.far.asterisk.cli("module reload extconfig")?;
    t.far.asterisk.cli("dialplan reload")?;
    state_is(t.far, &bob.id, "INUSE")?;
    call.hang_up()
}

fn a_plain_dial_finds_an_unregistered_device_unavailable(t: &Roles<'_>) -> Result<()> {
    let (bob, own) = (t.offline_user("bob", "")?, t.name("own"));
    let steps = format!(
        "[{own}]\nexten => s,1,Dial(PJSIP/{})\n same => n,Set(GLOBAL({own})=${{DIALSTATUS}})\n",
        bob.id
    );
    append_config(t.lab, t.near, "extensions.conf", &steps)?;
    t.near.asterisk.cli("dialplan reload")?;
    shows(
        t.near,
        &format!("pjsip show endpoint {}", bob.id),
        &format!("{}-fed", bob.id),
    )?;
    t.near
        .asterisk
        .cli(&format!("channel originate Local/s@{own} application Wait 1"))?;
    shows(t.near, "dialplan show globals", &format!("{own}=CHANUNAVAIL"))?;
    t.near.wait_short_path(DEADLINE)
}
