//! Calls between servers in the native RTP bridge, and what makes them leave it.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;
use fed_tests::phone::Codec::{Alaw, Ulaw};

use super::audio::{MUSIC, STEP, install_music, receives_a_second};
use crate::runner::{Case, full, gate};
use crate::support::carrier::contains;
use crate::support::office::shows;
use crate::support::parties::hear_each_other;
use crate::support::{DEADLINE, Roles, in_roles, no_channels};
use crate::survival::conversation::{CALLEE, Conversation};
use crate::survival::direct_media::variables;
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(a_native_call_keeps_its_audio_after_a_transfer_to_another_codec),
        full(&OFFICE).once(keys_cross_a_native_call),
        full(&OFFICE)
            .once(hold_music_outlasts_a_call_that_waits_at_the_held_phone)
            .owning("musiconhold.conf"),
        full(&OFFICE)
            .once(a_music_class_that_is_set_during_a_native_call_plays)
            .owning("musiconhold.conf"),
        full(&OFFICE)
            .once(trunk_media_chooses_the_bridge_and_the_hops)
            .owning("hop trunk_media"),
    ]
}

/// One after the other, so that each server has one call.
fn each_way(lab: &mut Lab, case: fn(&Roles<'_>) -> Result<()>) -> Result<()> {
    in_roles(lab, 0, 1, case)?;
    in_roles(lab, 1, 0, case)
}

fn is_native(host: &Host) -> Result<()> {
    shows(host, "bridge show all", "native_rtp")
}

/// No dialplan runs for an attended transfer, so the caller's server must be hooked beforehand.
fn a_native_call_keeps_its_audio_after_a_transfer_to_another_codec(lab: &mut Lab) -> Result<()> {
    each_way(lab, transfer)
}

fn transfer(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let cat = t.user("cat", t.far, "--codec alaw")?;
    cat.phone.speak(&[Alaw]);
    for holds in [true, false] {
        let (mut call, first) = (ann.connect(&bob.number)?, bob.incoming()?);
        first.rtp().wait_voice(&ann.phone, DEADLINE)?;
        [t.near, t.far].into_iter().try_for_each(is_native)?;
        if holds {
            first.hold(true)?;
        }
        let (mut consultation, target) = (bob.connect(&cat.number)?, cat.incoming()?);
        target.rtp().wait_converted(&bob.phone, (Ulaw, Alaw), DEADLINE)?;
        consultation.transfer_to(&first)?;
        target.rtp().wait_converted(&ann.phone, (Ulaw, Alaw), DEADLINE)?;
        call.rtp().wait_converted(&cat.phone, (Alaw, Ulaw), DEADLINE)?;
        call.rtp().step_back(STEP);
        receives_a_second(target.rtp()).with_context(|| format!("after a step back; with hold: {holds}"))?;
        call.hang_up()?;
        no_channels(&[t.near, t.far])?;
    }
    Ok(())
}

fn keys_cross_a_native_call(lab: &mut Lab) -> Result<()> {
    each_way(lab, keys)
}

fn keys(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    ann.phone.enable_keypad();
    bob.phone.enable_keypad();
    let (mut call, answered) = (ann.connect(&bob.number)?, bob.incoming()?);
    answered.rtp().wait_voice(&ann.phone, DEADLINE)?;
    [t.near, t.far].into_iter().try_for_each(is_native)?;
    for (from, to, keys) in [(call.rtp(), answered.rtp(), "11#"), (answered.rtp(), call.rtp(), "*90")] {
        from.press(keys)?;
        eventually(DEADLINE, || {
            ensure!(to.keys() == keys, "{keys} arrived as {}", to.keys());
            Ok(())
        })?;
    }
    call.hang_up()?;
    no_channels(&[t.near, t.far])
}

fn hold_music_outlasts_a_call_that_waits_at_the_held_phone(lab: &mut Lab) -> Result<()> {
    lab.hosts.iter().try_for_each(|host| install_music(host).map(drop))?;
    each_way(lab, |t| {
        let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
        let cat = t.user("cat", t.far, "")?;
        let (mut call, held) = (ann.connect(&bob.number)?, bob.incoming()?);
        held.rtp().wait_voice(&ann.phone, DEADLINE)?;
        call.hold(true)?;
        held.rtp().wait_prompt(MUSIC, DEADLINE)?;
        bob.phone.behave(Behaviour::Ring);
        let mut waiting = cat.call(&bob.number)?;
        waiting.wait_ringing(DEADLINE)?;
        let enough = held.rtp().prompts().len() + 3;
        eventually(DEADLINE, || {
            ensure!(held.rtp().prompts().len() >= enough, "the music has stopped");
            Ok(())
        })?;
        waiting.cancel()?;
        call.hang_up()?;
        no_channels(&[t.near, t.far])
    })
}

/// The callee is at the build without Debian's patch, as every callee of a native leg is by default.
fn a_music_class_that_is_set_during_a_native_call_plays(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    install_music(t.near)?;
    let file = t.near.asterisk.etc().join("musiconhold.conf");
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace("[default]", "[own]"))?;
    t.near.asterisk.cli("moh reload")?;
    shows(t.near, "moh show classes", "own")?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (mut call, answered) = (ann.connect(&bob.number)?, bob.incoming()?);
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
    [t.near, t.far].into_iter().try_for_each(is_native)?;
    let channels = t.near.asterisk.cli("core show channels concise")?;
    let mut names = channels.lines().filter_map(|line| line.split('!').next());
    let channel = names.find(|name| name.contains(&ann.id)).context("no channel")?;
    t.near
        .asterisk
        .cli(&format!("dialplan set chanvar {channel} CHANNEL(musicclass) own"))?;
    answered.hold(true)?;
    call.rtp().wait_prompt(MUSIC, DEADLINE)?;
    answered.hold(false)?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
    call.hang_up()?;
    no_channels(&[t.near, t.far])
}

fn trunk_media_chooses_the_bridge_and_the_hops(lab: &mut Lab) -> Result<()> {
    let doctor = |lab: &Lab| anyhow::Ok(String::from_utf8(lab.hosts[0].node()?.try_run(&["doctor"])?.stdout)?);
    contains(&doctor(lab)?, "setting set trunk_media auto")?;
    // As in a new federation, and in an upgraded one.
    for command in ["setting set trunk_media auto", "setting unset trunk_media"] {
        Roles::new(lab, 0, 1).run(command)?;
        each_way(lab, |t| {
            let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
            let mut call = Conversation::by(&bob.number.clone(), ann, bob)?;
            for host in [t.near, t.far] {
                shows(host, "bridge show all", "simple_bridge")?;
            }
            call.hang_up(CALLEE)?;
            no_channels(&[t.near, t.far])
        })?;
        contains(&doctor(lab)?, "downloads.asterisk.org")?;
    }
    let t = Roles::new(lab, 0, 1);
    t.run("setting set trunk_media one-hop")?;
    t.run("profile add hop --set direct_media=yes")?;
    each_way(lab, one_hop)?;
    Roles::new(lab, 0, 1).run("setting set trunk_media native").map(drop)
}

fn one_hop(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--profile hop")?);
    let mut call = Conversation::by(&bob.number.clone(), ann, bob)?;
    eventually(DEADLINE, || {
        let received = || variables(t.far, "PJSIP/", "CHANNEL(rtcp,rxcount)");
        let before = received()?;
        (0..3).try_for_each(|_| call.talk())?;
        ensure!(
            before.len() == 2 && before == received()?,
            "RTP passes the callee's server"
        );
        Ok(())
    })?;
    call.hold_and_resume()?;
    call.talk()?;
    call.hang_up(CALLEE)?;
    no_channels(&[t.near, t.far])
}
