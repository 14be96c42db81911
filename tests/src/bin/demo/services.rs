//! The demo's services: a busy lamp, a queue call, and a voicemail that outlives its server.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Call, Phone};
use fed_tests::{both_hear, eventually};

use super::done;

/// Long enough for the stock prompts.
pub(super) const DEADLINE: Duration = Duration::from_secs(40);

pub(super) fn configure(lab: &Lab, command: &str) -> Result<()> {
    let clock = Instant::now();
    lab.hosts[0].node()?.run(&command.split(' ').collect::<Vec<_>>())?;
    done(clock, &format!("fed-node {command}"));
    Ok(())
}

/// Alice is at h1, bob at h2 and carol at h3.
pub(super) fn lamp_and_queue(lab: &Lab, alice: &Phone, bob: &Phone, carol: &Phone) -> Result<()> {
    println!("\nA queue call, and a busy lamp at a third host");
    configure(lab, "queue add sales --number 500 --member carol")?;
    let lamp = alice.subscribe(lab.hosts[0].sip(), "dialog", "1003")?;
    lamp.wait_for("<state>terminated", DEADLINE)?;
    carol.behave(Behaviour::Ring);
    let mut call = bob.call(lab.hosts[1].sip(), "500")?;
    let incoming = carol.incoming(DEADLINE)?;
    done(
        call.invited,
        "bob at h2 dials the queue 500: its member carol rings at h3",
    );
    let clock = Instant::now();
    incoming.answer()?;
    lamp.wait_for("<state>confirmed", DEADLINE)?;
    done(clock, "carol answers: her lamp on alice's phone at h1 shows busy");
    call.wait_answer(DEADLINE)?;
    both_hear(&call, bob, &incoming, carol)?;
    let clock = Instant::now();
    call.hang_up()?;
    lamp.wait_for("<state>terminated", DEADLINE)?;
    done(clock, "they talk and hang up: the lamp goes out");
    carol.behave(Behaviour::Answer);
    incoming.wait_hang_up(DEADLINE).map(drop)
}

/// Presses a key once a prompt is playing.
fn interrupt(call: &mut Call, key: &str) -> Result<()> {
    call.wait_answer(DEADLINE)?;
    eventually(DEADLINE, || (call.rtp().heard() > 0).then_some(()).context("no prompt"))?;
    call.rtp().press(key)
}

pub(super) fn leave_voicemail(lab: &Lab, carol: &Phone, bob: &Phone) -> Result<()> {
    println!("\nBob is busy, so carol leaves a voicemail at h3");
    configure(lab, "feature-codes add default")?;
    configure(lab, "voicemail add bob --max-seconds 3")?;
    bob.behave(Behaviour::Refuse(486));
    let mut call = carol.call(lab.hosts[2].sip(), "1002")?;
    interrupt(&mut call, "#")?;
    let ended = call.wait_hang_up(DEADLINE)?;
    bob.behave(Behaviour::Answer);
    bob.forget_incoming();
    let copies: Vec<String> = eventually(DEADLINE, || {
        let messages = lab.hosts[0].node()?.json(&["voicemail", "messages", "bob"])?;
        ensure!(messages[0]["state"] == "new", "{messages}");
        Ok(serde_json::from_value(messages[0]["copies"].clone())?)
    })?;
    done(
        ended,
        &format!(
            "from the end of the call until the message is stored on {}",
            copies.join(" and ")
        ),
    );
    configure(lab, "voicemail set bob --max-seconds 180")
}

pub(super) fn hear_voicemail(lab: &Lab, bob: &Phone, carol: &Phone) -> Result<()> {
    let mut call = bob.call(lab.hosts[1].sip(), "*97")?;
    interrupt(&mut call, "1")?;
    // The prompts' samples equal her marker now and then, but not for most of a second.
    eventually(DEADLINE, || {
        (call.rtp().heard_from(carol.voice()) >= 40)
            .then_some(())
            .context("the message was not played")
    })?;
    done(
        call.invited,
        "bob at h2 dials *97 and hears carol's voicemail, which the dead h3 recorded",
    );
    call.hang_up()
}
