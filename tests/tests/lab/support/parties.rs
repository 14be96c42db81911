//! What the parties of a call say and hear.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::phone::{Call, Phone, Rtp};

use crate::support::{DEADLINE, User};

/// Waits until each party hears the other.
pub(crate) fn hear_each_other(one: (&Phone, &Rtp), other: (&Phone, &Rtp)) -> Result<()> {
    one.1.wait_voice(other.0, DEADLINE)?;
    other.1.wait_voice(one.0, DEADLINE)
}

/// Waits for each prompt and then presses the keys beside it.
pub(crate) fn dialogue(call: &Call, steps: &[(&str, &str)]) -> Result<()> {
    steps.iter().try_for_each(|(prompt, keys)| {
        call.rtp().wait_prompt(prompt, DEADLINE)?;
        call.rtp().press(keys)
    })
}

/// Waits until the phone has sent another 1.5 s of its voice.
pub(crate) fn speak(call: &Call) -> Result<()> {
    speak_for(call.rtp(), 75)
}

/// Waits until the phone has sent this many more packets of 20 ms.
pub(crate) fn speak_for(rtp: &Rtp, packets: u64) -> Result<()> {
    let enough = rtp.sent() + packets;
    eventually(DEADLINE, || {
        (rtp.sent() >= enough).then_some(()).context("the phone is silent")
    })
}

/// Waits until the phone hears exactly these tones, and does so again 0.3 s later.
pub(crate) fn hears_only(rtp: &Rtp, tones: &[usize]) -> Result<()> {
    let check = || {
        let heard = Vec::from_iter(rtp.tones().iter().map(|tone| tone.0));
        ensure!(heard == tones, "heard the tones {heard:?} instead of {tones:?}");
        Ok(())
    };
    eventually(DEADLINE, || {
        check().and_then(|()| speak_for(rtp, 15)).and_then(|()| check())
    })
}

/// Checks that the call has carried at least 0.4 s of the speaker's voice.
pub(crate) fn has_heard(call: &Call, speaker: &User) -> Result<()> {
    let packets = call.rtp().heard_from(speaker.phone.voice());
    ensure!(
        packets >= 20,
        "{packets} packets of {} among {:?}",
        speaker.id,
        call.rtp().prompts()
    );
    Ok(())
}

/// Checks that the owner's message lamp shows one message, and that it has the caller's voice.
pub(crate) fn has_message(owner: &User, caller: &User) -> Result<()> {
    owner
        .subscribe("message-summary", &owner.id)?
        .wait_for("Voice-Message: 1/0", DEADLINE)?;
    let mut call = owner.connect("*97")?;
    dialogue(&call, &[("vm-helpexit", "1"), ("vm-starmain", "")])?;
    has_heard(&call, caller)?;
    call.hang_up()
}
