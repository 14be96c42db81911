//! Voicemail: callers leave messages at the near server, and users hear them at the far one.

pub(crate) mod direct;
mod email;
pub(crate) mod faults;
mod orphans;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Host;
use fed_tests::phone::{Behaviour, Call};
use fed_tests::{eventually, write_private};
use serde_json::Value;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::parties::dialogue;
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;
use email::a_message_is_mailed_once_a_server_accepts_it;
use orphans::a_lost_pending_message_takes_no_quota_and_is_dropped;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_message_lights_the_lamp_and_is_heard_kept_and_deleted),
        gate(&OFFICE).both(a_message_lights_the_lamp_and_is_heard_kept_and_deleted),
        full(&OFFICE).both(busy_and_unanswered_calls_are_recorded_up_to_the_quota),
        full(&OFFICE).both(a_greeting_is_replaced_heard_elsewhere_and_erased),
        gate(&OFFICE).both(the_pin_is_set_by_phone_and_guesses_are_limited),
        full(&OFFICE)
            .once(a_message_is_mailed_once_a_server_accepts_it)
            .owning("mock"),
        full(&OFFICE).once(a_lost_pending_message_takes_no_quota_and_is_dropped),
    ]
}

/// The last prompts of the main menu and of the menu after a message.
const MAIN: &str = "vm-helpexit";
const AFTER_MESSAGE: &str = "vm-starmain";

/// Waits for the beep, and then until the phone has sent that many packets of 20 ms.
pub(crate) fn speak(call: &Call, packets: u64) -> Result<()> {
    call.rtp().wait_prompt("beep", DEADLINE)?;
    let enough = call.rtp().sent() + packets;
    eventually(DEADLINE, || {
        (call.rtp().sent() >= enough)
            .then_some(())
            .context("the phone is silent")
    })
}

fn leave(caller: &User, owner: &User) -> Result<()> {
    let mut call = caller.connect(&owner.number)?;
    speak(&call, 75)?;
    call.hang_up()
}

/// Plays the first message, which must have the caller's voice.
fn listen(owner: &User, caller: &User) -> Result<Call> {
    let call = owner.connect("*97")?;
    dialogue(&call, &[(MAIN, "1"), (AFTER_MESSAGE, "")])?;
    expect_voice(&call, caller)?;
    Ok(call)
}

fn expect_voice(call: &Call, speaker: &User) -> Result<()> {
    let packets = call.rtp().heard_from(speaker.phone.voice());
    ensure!(
        packets >= 20,
        "{packets} packets of {} among {:?}",
        speaker.id,
        call.rtp().prompts()
    );
    Ok(())
}

/// Waits until the mailbox holds recordings in exactly these states, each on two reachable nodes.
fn stored(host: &Host, owner: &User, states: &[&str]) -> Result<Vec<Value>> {
    eventually(DEADLINE, || {
        let found: Vec<Value> = serde_json::from_value(host.node()?.json(&["voicemail", "messages", &owner.id])?)?;
        let as_expected = found.iter().map(|message| &message["state"]).eq(states);
        let copied = found.iter().all(|message| message["copies"][1].is_string());
        ensure!(as_expected && copied, "expected {states:?}, found {found:?}");
        Ok(found)
    })
}

fn audio_file(host: &Host, message: &Value) -> Result<PathBuf> {
    let id = message["id"].as_str().context("no id")?;
    Ok(host.node()?.data_dir().join(format!("voicemail/{id}.wav")))
}

fn secret_file(t: &Roles<'_>, secret: &str) -> Result<String> {
    let file = t.lab.folder().join(t.name("secret"));
    write_private(&file, secret)?;
    Ok(file.display().to_string())
}

fn a_message_lights_the_lamp_and_is_heard_kept_and_deleted(t: &Roles<'_>) -> Result<()> {
    let (ann, mut bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "--mailbox 1")?);
    leave(&ann, &bob)?;
    let message = stored(t.third, &bob, &["new"])?.remove(0);
    assert_eq!(message["caller"], ann.number);
    t.register(&mut bob, t.far)?;
    let lamp = bob.subscribe("message-summary", &bob.id)?;
    lamp.wait_for("Voice-Message: 1/0", DEADLINE)?;

    let call = listen(&bob, &ann)?;
    call.rtp().press("3")?;
    dialogue(
        &call,
        &[("vm-from", ""), (AFTER_MESSAGE, "9"), ("vm-saved", ""), ("vm-Old", "")],
    )?;
    lamp.wait_for("Voice-Message: 0/1", DEADLINE)?;
    dialogue(
        &call,
        &[
            (MAIN, "1"),
            (AFTER_MESSAGE, "7"),
            ("vm-deleted", ""),
            ("vm-no", ""),
            (MAIN, "#"),
            ("vm-goodbye", ""),
        ],
    )?;
    lamp.wait_for("Voice-Message: 0/0", DEADLINE)?;
    for host in &t.lab.hosts {
        let file = audio_file(host, &message)?;
        eventually(DEADLINE, || {
            (!file.exists()).then_some(()).context("deleted audio remains")
        })?;
    }
    Ok(())
}

fn busy_and_unanswered_calls_are_recorded_up_to_the_quota(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--ring-timeout 2")?);
    t.run(&format!("voicemail add {} --max-messages 2 --max-seconds 2", bob.id))?;
    for (behaviour, greeting) in [
        (Behaviour::Refuse(486), "vm-isonphone"),
        (Behaviour::Ring, "vm-isunavail"),
    ] {
        bob.phone.behave(behaviour);
        dialogue(
            &ann.connect(&bob.number)?,
            &[(greeting, ""), ("beep", ""), ("auth-thankyou", "")],
        )?;
    }
    stored(t.far, &bob, &["new", "new"])?;
    bob.phone.behave(Behaviour::Refuse(486));
    let mut refused = ann.connect(&bob.number)?;
    refused.wait_hang_up(DEADLINE)?;
    assert_eq!(refused.rtp().prompts(), ["vm-mailboxfull"]);
    Ok(())
}

fn a_greeting_is_replaced_heard_elsewhere_and_erased(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--mailbox 1")?);
    bob.phone.behave(Behaviour::Refuse(486));
    let menu = bob.connect("*97")?;
    for steps in [
        [(MAIN, "0"), ("vm-options", "4")],
        [("vm-options", "4"), ("vm-tempgreeting2", "1")],
    ] {
        dialogue(&menu, &steps)?;
        speak(&menu, 75)?;
        menu.rtp().press("#")?;
        dialogue(&menu, &[("vm-msgsaved", "")])?;
    }
    drop(menu);
    stored(t.near, &bob, &["temporary greeting"])?;
    let call = ann.connect(&bob.number)?;
    dialogue(&call, &[("vm-intro", "")])?;
    expect_voice(&call, &bob)?;
    drop(call);
    dialogue(
        &bob.connect("*97")?,
        &[
            (MAIN, "0"),
            ("vm-options", "4"),
            ("vm-tempgreeting2", "2"),
            ("vm-tempremoved", ""),
        ],
    )?;
    dialogue(&ann.connect(&bob.number)?, &[("vm-isonphone", "")])
}

fn the_pin_is_set_by_phone_and_guesses_are_limited(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--mailbox 1")?);
    let from_anns_phone = |steps: &[(&str, &str)]| dialogue(&ann.connect(&format!("*97{}", bob.number))?, steps);
    from_anns_phone(&[("feature-not-avail-line", ""), ("vm-goodbye", "")])?;
    let set_pin = [
        (MAIN, "0"),
        ("vm-options", "5"),
        ("vm-newpassword", "4829#"),
        ("vm-reenterpassword", "4829#"),
        ("vm-passchanged", ""),
    ];
    dialogue(&bob.connect("*97")?, &set_pin)?;
    let (right, wrong) = (("vm-password", "4829#"), ("vm-password", "1#"));
    from_anns_phone(&[right, (MAIN, "")])?;
    from_anns_phone(&[wrong, wrong, wrong, ("vm-goodbye", "")])?;
    from_anns_phone(&[wrong, wrong, right, ("please-try-call-later", ""), ("vm-goodbye", "")])?;
    t.run(&format!(
        "voicemail set {} --pin-file {}",
        bob.id,
        secret_file(t, "1357")?
    ))?;
    from_anns_phone(&[("vm-password", "1357#"), (MAIN, "")])
}
