//! Busy lamps and message lamps.

pub(crate) mod interest;
mod reloads;
mod renewal;

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::{DEADLINE, Roles, append_config, in_roles, restore};
use crate::topologies::{OFFICE, PAIR};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().far(a_lamp_follows_a_user_at_another_server),
        gate(&OFFICE).both(a_lamp_follows_a_user_at_another_server),
        gate(&OFFICE).both(renewal::the_subscriptions_of_a_phone_that_moves_are_ended_over_udp_nat_and_tcp),
        full(&OFFICE)
            .once(renewal::the_subscriptions_that_a_restart_of_asterisk_has_lost_are_ended)
            .consuming(),
        full(&OFFICE)
            .once(renewal::a_realtime_server_keeps_its_subscriptions_across_a_restart)
            .consuming(),
        full(&OFFICE).both(own_hints_and_queues_see_calls_at_other_servers),
        full(&OFFICE).both(a_phone_is_busy_everywhere_at_its_device_state_busy_at),
        full(&OFFICE).once(a_mailbox_of_app_voicemail_lights_phones_everywhere),
        full(&OFFICE).once(presence_expires_and_returns_with_its_node),
        full(&OFFICE)
            .once(lamps_work_where_ami_allows_one_login_for_each_user)
            .consuming(),
        full(&PAIR)
            .once(reloads::a_reload_during_that_of_the_lamps_takes_effect)
            .consuming(),
    ]
}

pub(crate) const IDLE: &str = "<state>terminated";
pub(crate) const RINGING: &str = "<state>early";
pub(crate) const IN_USE: &str = "<state>confirmed";

fn expect_output(host: &Host, command: &str, text: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let output = host.asterisk.cli(command)?;
        ensure!(output.contains(text), "no {text:?} at {}: {output}", host.name);
        Ok(())
    })
}

fn a_lamp_follows_a_user_at_another_server(t: &Roles<'_>) -> Result<()> {
    let (ann, mut bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "")?);
    let (dialog, presence) = (
        ann.subscribe("dialog", &bob.number)?,
        ann.subscribe("presence", &bob.id)?,
    );
    presence.wait_for("Unavailable", DEADLINE)?;
    t.register(&mut bob, t.far)?;
    presence.wait_for("Ready", DEADLINE)?;

    bob.phone.behave(Behaviour::Ring);
    let mut call = ann.call(&bob.number)?;
    dialog.wait_for(RINGING, DEADLINE)?;
    let incoming = bob.incoming()?;
    incoming.answer()?;
    call.wait_answer(DEADLINE)?;
    dialog.wait_for(IN_USE, DEADLINE)?;
    presence.wait_for("On the phone", DEADLINE)?;
    call.hang_up()?;
    dialog.wait_for(IDLE, DEADLINE)?;

    bob.phone.unregister(bob.server)?;
    presence.wait_for("Unavailable", DEADLINE)?;
    let report = String::from_utf8(t.near.node()?.try_run(&["doctor", "--all"])?.stdout)?;
    ensure!(
        report.contains("ok    service wiring") && report.contains("ok    busy lamp hints"),
        "{report}"
    );
    Ok(())
}

fn a_phone_is_busy_everywhere_at_its_device_state_busy_at(t: &Roles<'_>) -> Result<()> {
    let profile = t.name("busy");
    t.run(&format!("profile add {profile} --set device_state_busy_at=2"))?;
    let (ann, bob) = (
        t.user("ann", t.third, "")?,
        t.user("bob", t.far, &format!("--profile {profile}"))?,
    );
    let hint = format!(
        "dialplan add extension {},hint,PJSIP/{} into customer",
        t.number(),
        bob.id
    );
    t.near.asterisk.cli(&hint)?;
    let becomes = |state: &str| {
        let command = format!("dialplan eval function DEVICE_STATE(PJSIP/{})", bob.id);
        expect_output(t.near, &command, &format!("Result: {state}"))
    };
    let mut first = ann.connect(&bob.number)?;
    becomes("INUSE")?;
    let mut second = ann.connect(&bob.number)?;
    becomes("BUSY")?;
    second.hang_up()?;
    becomes("INUSE")?;
    first.hang_up()
}

fn own_hints_and_queues_see_calls_at_other_servers(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cid) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.far, "")?,
    );
    let (own, device) = (t.number(), format!("PJSIP/{}", bob.id));
    append_config(
        t.lab,
        t.near,
        "queues.conf",
        &format!("[own{own}]\nringinuse=no\nretry=1\nmember => {device}\n"),
    )?;
    let dialplan = format!("[customer](+)\nexten => {own},hint,{device}\nexten => {own},1,Queue(own{own})\n");
    append_config(t.lab, t.near, "extensions.conf", &dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    t.near.asterisk.cli(&format!("queue reload all own{own}"))?;

    let lamp = ann.subscribe("dialog", &own)?;
    let mut elsewhere = bob.connect(&cid.number)?;
    lamp.wait_for(IN_USE, DEADLINE)?;
    let mut queued = ann.call(&own)?;
    expect_output(t.near, &format!("queue show own{own}"), "has 1 calls")?;
    expect_output(t.near, &format!("queue show own{own}"), "In use")?;
    ensure!(bob.phone.invites() == 0, "the queue rang a member who is in a call");
    elsewhere.hang_up()?;
    lamp.wait_for(IDLE, DEADLINE)?;
    queued.wait_answer(DEADLINE)?;
    queued.hang_up()
}

/// Debian's Asterisk 16 has no `app_voicemail`, so the mailbox is at 22 and there is a phone at each version.
fn a_mailbox_of_app_voicemail_lights_phones_everywhere(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let ann = t.user("ann", t.far, "")?;
    let phones = [t.device(&ann, t.near)?, t.device(&ann, t.third)?, ann.clone()];
    let mailbox = t.number();
    let inbox = t
        .near
        .asterisk
        .etc()
        .join(format!("../spool/voicemail/office/{mailbox}/INBOX"));
    fs::create_dir_all(&inbox)?;
    fs::write(inbox.join("msg0000.txt"), "[message]\n")?;
    t.near.asterisk.account().give(&t.near.asterisk.spool())?;
    append_config(
        t.lab,
        t.near,
        "voicemail.conf",
        &format!("[office]\n{mailbox} => 1234,Ann\n"),
    )?;
    t.near.asterisk.cli("voicemail reload")?;
    let record = format!("dialplan add extension {mailbox},1,VoiceMail({mailbox}@office,s) into customer");
    t.near.asterisk.cli(&record)?;

    // The phones are registered already: their aors and endpoints change under them, as in an upgrade.
    t.run(&format!("user set {} --mailbox {mailbox}@office", ann.id))?;
    let mut subscriptions = Vec::new();
    for user in &phones {
        user.phone.wait_request("NOTIFY", "Voice-Message: 1/0", DEADLINE)?;
        subscriptions.push(user.subscribe("message-summary", user.phone.id())?);
    }
    let mut call = phones[0].connect(&mailbox)?;
    eventually(DEADLINE, || {
        ensure!(call.rtp().sent() > 150, "the message is too short");
        Ok(())
    })?;
    call.hang_up()?;
    for subscription in &subscriptions {
        subscription.wait_for("Voice-Message: 2/0", DEADLINE)?;
    }
    phones[0].connect(phones[1].phone.id())?.hang_up()
}

fn presence_expires_and_returns_with_its_node(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob, cid) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cid", t.far, "")?,
    );
    let dan = t.user("dan", t.near, "")?;
    let own = t.number();
    t.far.asterisk.cli(&format!(
        "dialplan add extension {own},hint,PJSIP/{} into customer",
        ann.id
    ))?;
    let (of_bob, of_ann) = (ann.subscribe("presence", &bob.number)?, bob.subscribe("dialog", &own)?);
    let (mut far_call, mut near_call) = (bob.connect(&cid.number)?, ann.connect(&dan.number)?);
    of_bob.wait_for("On the phone", DEADLINE)?;
    of_ann.wait_for(IN_USE, DEADLINE)?;

    lab.hosts[1].node_mut()?.kill()?;
    of_bob.wait_for("Unavailable", DEADLINE)?;
    near_call.hang_up()?;
    bob.phone.send_text(bob.server, &ann.number, "anybody?")?;
    bob.phone
        .wait_request("MESSAGE", "not delivered: the service is unavailable", DEADLINE)?;
    restore(lab)?;
    of_bob.wait_for("On the phone", DEADLINE)?;
    of_ann.wait_for(IDLE, DEADLINE)?;

    lab.hosts[0].asterisk.kill()?;
    restore(lab)?;
    let of_bob = eventually(DEADLINE, || ann.subscribe("dialog", &bob.number))?;
    of_bob.wait_for(IN_USE, DEADLINE)?;
    far_call.hang_up()
}

fn lamps_work_where_ami_allows_one_login_for_each_user(lab: &mut Lab) -> Result<()> {
    let host = &mut lab.hosts[1];
    let file = host.asterisk.etc().join("manager.conf");
    let text = fs::read_to_string(&file)?.replacen("\n[general]\n", "\n[general]\nallowmultiplelogin=no\n", 1);
    ensure!(text.contains("\nallowmultiplelogin=no"), "no [general] in {text}");
    fs::write(file, text)?;
    host.asterisk.kill()?;
    restore(lab)?;
    in_roles(lab, 1, 0, a_lamp_follows_a_user_at_another_server)
}
