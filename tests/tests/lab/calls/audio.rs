//! Audio between servers after hold, and when a phone's RTP sequence numbers step back.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Call, Codec};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, shows};
use crate::support::{DEADLINE, Roles, User, in_both_roles, in_roles, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().once(hold_and_resume_keep_every_voice_and_play_no_music_into_a_room),
        gate(&OFFICE).once(hold_and_resume_keep_every_voice_and_play_no_music_into_a_room),
        gate(&OFFICE).once(a_transcoded_intercom_call_is_heard_after_the_shortest_beep),
        full(&OFFICE).once(a_direct_leg_keeps_every_voice).owning("locate"),
        full(&OFFICE).once(a_server_without_func_frame_trace_keeps_every_voice),
    ]
}

/// The labelled prompt that serves as hold music.
pub(crate) const MUSIC: &str = "tt-weasels";

/// An affected Asterisk drops this many packets, which is 200 s of audio.
pub(super) const STEP: u16 = 10_000;

fn hold_and_resume_keep_every_voice_and_play_no_music_into_a_room(lab: &mut Lab) -> Result<()> {
    let originals = lab.hosts.iter().map(install_music).collect::<Result<Vec<_>>>()?;
    let results = [
        in_both_roles(lab, transcoded_call).context("transcoded call"),
        in_both_roles(lab, transcoded_callee).context("transcoded call that the callee holds"),
        in_both_roles(lab, room).context("room"),
        in_both_roles(lab, transferred_guest).context("transferred guest"),
        in_both_roles(lab, held_colleague).context("held colleague"),
    ];
    for (host, original) in lab.hosts.iter().zip(originals) {
        configure_music(host, &original)?;
    }
    let failures: Vec<_> = results
        .into_iter()
        .filter_map(Result::err)
        .map(|why| format!("{why:#}"))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n    "));
    Ok(())
}

/// The beep passes the translator of the voice, which Debian's Asterisk 22 then stalls. Its length must not matter.
fn a_transcoded_intercom_call_is_heard_after_the_shortest_beep(lab: &mut Lab) -> Result<()> {
    use Codec::{Alaw, Ulaw};
    let t = &Roles::new(lab, 0, 1);
    let beep = t.near.asterisk.etc().with_file_name("prompts").join("beep.ulaw");
    let original = fs::read(&beep)?;
    fs::write(&beep, &original[..160])?;
    let result = (|| {
        let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.near, "--codec alaw")?);
        bob.phone.speak(&[Alaw]);
        let mut call = ann.call(&format!("*80{}", bob.number))?;
        // A file's frames have the sequence number 0.
        call.rtp().step_back(call.rtp().sequence().wrapping_add(STEP));
        call.wait_answer(DEADLINE)?;
        let incoming = bob.incoming()?;
        incoming.rtp().wait_converted(&ann.phone, (Ulaw, Alaw), DEADLINE)?;
        call.rtp().wait_converted(&bob.phone, (Alaw, Ulaw), DEADLINE)?;
        let unplayed = t.near.asterisk.log_lines("/silence (format")?;
        ensure!(unplayed == 0, "Asterisk could not open the silence");
        call.hang_up()
    })();
    fs::write(&beep, original)?;
    result
}

/// With `locate` set to `direct`, the administrator's own `Dial` reaches another server without the trunk's endpoint.
fn a_direct_leg_keeps_every_voice(lab: &mut Lab) -> Result<()> {
    use Codec::{Alaw, Ulaw};
    let t = &Roles::new(lab, 1, 0);
    t.run("setting set locate direct")?;
    let result = (|| {
        let (bob, ann) = (t.user("bob", t.far, "")?, t.user("ann", t.near, "")?);
        bob.phone.speak(&[Alaw]);
        let mut call = ann.connect(&format!("7{}", bob.id))?;
        let incoming = bob.incoming()?;
        incoming.rtp().wait_converted(&ann.phone, (Ulaw, Alaw), DEADLINE)?;
        call.rtp().step_back(STEP);
        receives_a_second(incoming.rtp()).context("after a step back")?;
        call.hang_up()
    })();
    t.run("setting set locate redirect")?;
    result
}

fn a_server_without_func_frame_trace_keeps_every_voice(lab: &mut Lab) -> Result<()> {
    let host = &mut lab.hosts[1];
    host.asterisk.cli("module unload func_frame_trace.so")?;
    host.node_mut()?.kill()?;
    restore(lab)?;
    let report = String::from_utf8(lab.hosts[1].node()?.try_run(&["doctor", "--all"])?.stdout)?;
    let result = in_roles(lab, 1, 0, room);
    lab.hosts[1].asterisk.cli("module load func_frame_trace.so")?;
    lab.hosts[1].asterisk.cli("bridge technology unsuspend native_rtp")?;
    ensure!(report.contains("ok    service wiring"), "{report}");
    result
}

/// Returns the previous configuration.
pub(crate) fn install_music(host: &Host) -> Result<String> {
    let etc = host.asterisk.etc();
    let (folder, file) = (etc.with_file_name("lib").join("music"), format!("{MUSIC}.ulaw"));
    fs::create_dir_all(&folder)?;
    fs::copy(etc.with_file_name("prompts").join(&file), folder.join(&file))?;
    let original = fs::read_to_string(etc.join("musiconhold.conf"))?;
    configure_music(host, "[default]\nmode=files\ndirectory=/var/lib/asterisk/music\n")?;
    shows(host, "moh show files", MUSIC).map(|()| original)
}

fn configure_music(host: &Host, text: &str) -> Result<()> {
    fs::write(host.asterisk.etc().join("musiconhold.conf"), text)?;
    host.asterisk.cli("moh reload").map(drop)
}

/// Checks `talk` at first, after hold and resume, and after the caller's sequence numbers have stepped back.
fn disturb(call: &mut Call, while_held: impl Fn() -> Result<()>, talk: impl Fn(&Call) -> Result<()>) -> Result<()> {
    talk(call)?;
    call.hold(true)?;
    while_held().context("on hold")?;
    call.hold(false)?;
    talk(call).context("after hold")?;
    call.rtp().step_back(STEP);
    talk(call).context("after a step back")?;
    call.hang_up()
}

fn transcoded_call(t: &Roles<'_>) -> Result<()> {
    use Codec::{Alaw, Ulaw};
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--codec alaw")?);
    bob.phone.speak(&[Alaw]);
    let mut call = ann.connect(&bob.number)?;
    let incoming = bob.incoming()?;
    let talk = |call: &Call| {
        incoming.rtp().wait_converted(&ann.phone, (Ulaw, Alaw), DEADLINE)?;
        call.rtp().wait_converted(&bob.phone, (Alaw, Ulaw), DEADLINE)
    };
    disturb(&mut call, || receives_a_second(incoming.rtp()), talk)
}

fn transcoded_callee(t: &Roles<'_>) -> Result<()> {
    use Codec::{Alaw, Ulaw};
    let (ann, bob) = (
        t.user("ann", t.near, "--codec alaw")?,
        t.user("bob", t.far, "--codec ulaw")?,
    );
    ann.phone.speak(&[Alaw]);
    let mut call = ann.connect(&bob.number)?;
    let incoming = bob.incoming()?;
    let talk = || {
        incoming.rtp().wait_converted(&ann.phone, (Alaw, Ulaw), DEADLINE)?;
        call.rtp().wait_converted(&bob.phone, (Ulaw, Alaw), DEADLINE)
    };
    talk()?;
    incoming.hold(true)?;
    receives_a_second(call.rtp()).context("on hold")?;
    incoming.hold(false)?;
    talk().context("after hold")?;
    call.hang_up()
}

fn room(t: &Roles<'_>) -> Result<()> {
    let ann = t.user("ann", t.near, "")?;
    meet(t, &ann, |number| ann.connect(number))
}

fn transferred_guest(t: &Roles<'_>) -> Result<()> {
    let (ann, reception) = (t.user("ann", t.near, "")?, t.user("reception", t.far, "")?);
    meet(t, &ann, |number| {
        let (call, incoming) = (ann.connect(&reception.number)?, reception.incoming()?);
        incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
        incoming.transfer(&format!("sip:{number}@{}", t.far.ip))?;
        Ok(call)
    })
}

/// `ann` joins a room at the far server, and holds it.
fn meet(t: &Roles<'_>, ann: &User, join: impl Fn(&str) -> Result<Call>) -> Result<()> {
    let bob = t.user("bob", t.far, "")?;
    let (_, number) = add(t, "room", &format!("--node {}", t.member(t.far).name))?;
    let (mut guest, mut member) = (join(&number)?, bob.connect(&number)?);
    let no_music = || {
        receives_a_second(member.rtp())?;
        ensure!(
            !member.rtp().prompts().contains(&MUSIC.to_owned()),
            "the room hears music"
        );
        Ok(())
    };
    let talk = |guest: &Call| {
        member.rtp().wait_voice(&ann.phone, DEADLINE)?;
        guest.rtp().wait_voice(&bob.phone, DEADLINE)
    };
    disturb(&mut guest, no_music, talk)?;
    member.hang_up()
}

fn held_colleague(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let mut call = ann.connect(&bob.number)?;
    let incoming = bob.incoming()?;
    let talk = |call: &Call| {
        incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
        call.rtp().wait_voice(&bob.phone, DEADLINE)
    };
    disturb(&mut call, || incoming.rtp().wait_prompt(MUSIC, DEADLINE), talk)
}

pub(super) fn receives_a_second(rtp: &fed_tests::phone::Rtp) -> Result<()> {
    let enough = rtp.heard() + 50;
    eventually(DEADLINE, || {
        (rtp.heard() >= enough).then_some(()).context("no audio arrives")
    })
}
