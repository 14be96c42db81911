//! Recordings of calls.

mod on_request;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirBuilderExt;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, http_request};
use fed_tests::phone::{Call, Incoming, Leg, Rtp, Tone};
use serde_json::json;

use crate::calls::audio::{MUSIC, install_music};
use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{Scripted, applied, contains, did, route};
use crate::support::office::add;
use crate::support::parties::{has_message, hears_only, speak, speak_for};
use crate::support::sql::{expect, rows};
use crate::support::{DEADLINE, Roles, User, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_call_between_recorded_users_has_one_recording_across_transfers),
        gate(&OFFICE).both(a_call_between_recorded_users_has_one_recording_across_transfers),
        full(&OFFICE).both(a_trunks_call_stays_one_recording_after_an_attended_transfer),
        full(&OFFICE).once(a_speaker_stays_in_a_trunks_recording_after_holding),
        gate(&OFFICE).once(an_unreadable_spool_is_reported_and_collected_once_it_can_be_read),
        full(&OFFICE).both(a_pause_outlasts_an_attended_transfer_into_an_older_call),
        full(&OFFICE).both(a_recording_in_a_room_follows_the_party_who_is_transferred_into_it),
        full(&OFFICE).both(both_parties_stay_in_a_queues_recording_after_its_members_attended_transfer),
        full(&OFFICE).both(a_call_that_a_users_mobile_accepts_is_recorded),
        full(&OFFICE).both(a_queues_call_is_announced_and_its_agent_can_pause_the_recording),
        full(&OFFICE).both(on_request::a_user_starts_a_recording_only_if_a_policy_allows_it),
        full(&OFFICE).both(on_request::a_user_starts_a_recording_of_a_local_or_transferred_call),
        full(&OFFICE).both(a_customer_who_is_transferred_into_a_recording_hears_its_announcement_and_finds_it),
        full(&OFFICE).both(a_trunks_announcement_waits_for_the_greeting_of_a_queue),
        full(&OFFICE).once(a_recording_and_a_queue_row_outlast_fed_node),
    ]
}

/// A user whose voice is a tone.
fn speaker(t: &Roles<'_>, host: &Host, tone: usize) -> Result<User> {
    let user = t.user("speaker", host, "")?;
    user.phone.send_tone(Tone(tone));
    Ok(user)
}

fn policy(t: &Roles<'_>, flags: &str) -> Result<String> {
    let name = t.name("policy");
    t.run(&format!("recording-policy add {name} {flags}"))?;
    applied(t).map(|()| name)
}

/// Waits for the policy's only recording, and returns its id and the tones of its frames, fetched through another node.
fn only_frames(t: &Roles<'_>, policy: &str) -> Result<(String, Vec<BTreeSet<Tone>>)> {
    let sql = format!("SELECT id FROM recordings WHERE policy = '{policy}'");
    let id = eventually(DEADLINE, || {
        Ok(rows(t, &sql)?[0][0].as_str().context("no recording")?.to_owned())
    })?;
    let file = t.lab.folder().join(t.name("recording"));
    t.third
        .node()?
        .run(&["recording", "save", &id, &file.display().to_string()])?;
    let wav = fs::read(file)?;
    ensure!(
        wav.starts_with(b"RIFF") && wav[54..58] == (wav.len() as u32 - 58).to_le_bytes(),
        "no WAV file"
    );
    for host in &t.lab.hosts {
        eventually(DEADLINE, || {
            let (_, spooled) = host.asterisk.ari("GET", "/recordings/stored")?;
            ensure!(
                !spooled.contains(&format!("~{policy}~")),
                "left in the spool: {spooled}"
            );
            Ok(())
        })?;
    }
    expect(t, &sql, json!([[id]]))?;
    Ok((
        id,
        wav[58..]
            .as_chunks::<160>()
            .0
            .iter()
            .map(|frame| Tone::in_ulaw(frame))
            .collect(),
    ))
}

/// The same with the tones of its parts.
fn only_recording(t: &Roles<'_>, policy: &str) -> Result<(String, Vec<Vec<usize>>)> {
    let (id, frames) = only_frames(t, policy)?;
    // Pairs that last half a second: the others are the moments of a transfer.
    let runs = frames
        .chunk_by(|one, other| one == other)
        .filter(|run| run.len() >= 25 && run[0].len() == 2);
    let mut parts = Vec::from_iter(runs.map(|run: &[BTreeSet<Tone>]| Vec::from_iter(run[0].iter().map(|tone| tone.0))));
    parts.dedup();
    Ok((id, parts))
}

/// Checks that two parties hear each other, and lets them talk.
fn converse(call: &Call, other: &Incoming, [caller, callee]: [usize; 2]) -> Result<()> {
    hears_only(call.rtp(), &[callee])?;
    hears_only(other.rtp(), &[caller])?;
    speak(call)
}

fn a_call_between_recorded_users_has_one_recording_across_transfers(t: &Roles<'_>) -> Result<()> {
    let [ann, bob, cat, dan] = [
        speaker(t, t.near, 0)?,
        speaker(t, t.far, 1)?,
        speaker(t, t.third, 2)?,
        speaker(t, t.far, 3)?,
    ];
    let name = policy(
        t,
        &String::from_iter([&ann, &bob, &cat].map(|user| format!(" --user {}", user.id))),
    )?;
    contains(
        &t.run(&format!("route {} --explain", bob.number))?,
        &format!("recording-policy {name}"),
    )?;
    let mut call = ann.connect(&bob.number)?;
    let first = bob.incoming()?;
    converse(&call, &first, [0, 1])?;
    first.transfer(&format!("sip:{}@{}", cat.number, t.far.ip))?;
    let second = cat.incoming()?;
    converse(&call, &second, [0, 2])?;
    call.transfer(&format!("sip:{}@{}", dan.number, t.near.ip))?;
    let third = dan.incoming()?;
    hears_only(third.rtp(), &[2])?;
    speak_for(third.rtp(), 75)?;
    third.hang_up()?;
    second.wait_hang_up(DEADLINE)?;

    let (id, parts) = only_recording(t, &name)?;
    ensure!(parts == [[0, 1], [0, 2], [2, 3]], "{parts:?}");
    let sql =
        format!("SELECT DISTINCT caller_number FROM recordings r JOIN cdr_calls USING (call_id) WHERE r.id = '{id}'");
    expect(t, &sql, json!([[ann.number]]))?;
    eventually(DEADLINE, || {
        contains(&t.run("audit list")?, &format!("read recording {id}"))
    })?;
    t.run(&format!("recording erase {id} --yes"))?;
    ensure!(
        !t.run(&format!("recording list {}", bob.id))?.contains(&id),
        "it is still listed"
    );
    Ok(())
}

fn a_trunks_call_stays_one_recording_after_an_attended_transfer(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, line) = (
        speaker(t, t.near, 0)?,
        speaker(t, t.third, 1)?,
        Scripted::new(t, &[t.far], "")?,
    );
    line.phone.send_tone(Tone(2));
    let number = route(t, &format!("--trunk {}", line.trunk))? + "30123";
    let (of_trunk, of_user) = (
        policy(t, &format!("--trunk {}", line.trunk))?,
        policy(t, &format!("--user {}", bob.id))?,
    );
    let mut call = ann.connect(&number)?;
    let outside = line.phone.incoming(DEADLINE)?;
    converse(&call, &outside, [0, 2])?;
    call.hold(true)?;
    let consultation = ann.connect(&bob.number)?;
    let colleague = bob.incoming()?;
    converse(&consultation, &colleague, [0, 1])?;
    let consultation = Leg::Placed(consultation.into());
    Leg::Placed(call.into()).transfer(&consultation.replacing_uri()?)?;
    hears_only(outside.rtp(), &[1])?;
    speak_for(outside.rtp(), 100)?;
    outside.hang_up()?;
    colleague.wait_hang_up(DEADLINE)?;

    let (whole, consulted) = (only_recording(t, &of_trunk)?.1, only_recording(t, &of_user)?.1);
    ensure!(
        whole == [[0, 2], [1, 2]] && consulted == [[0, 1]],
        "{whole:?} and {consulted:?}"
    );
    Ok(())
}

fn a_speaker_stays_in_a_trunks_recording_after_holding(lab: &mut Lab) -> Result<()> {
    // Only music in the call's codec passes through the translator of the voice.
    lab.own("musiconhold.conf");
    lab.hosts.iter().try_for_each(|host| install_music(host).map(drop))?;
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|[near, far]| hold_while_recorded(&Roles::new(lab, near, far)))
}

fn hold_while_recorded(t: &Roles<'_>) -> Result<()> {
    for host in [t.near, t.far] {
        let (ann, line) = (speaker(t, host, 0)?, Scripted::new(t, &[t.near], "")?);
        line.phone.send_tone(Tone(1));
        let number = route(t, &format!("--trunk {}", line.trunk))? + "30123";
        let name = policy(t, &format!("--trunk {}", line.trunk))?;
        let mut call = ann.connect(&number)?;
        let outside = line.phone.incoming(DEADLINE)?;
        // For Debian's Asterisk 22, the upper half of the sequence numbers is behind the music's. Each step is forward.
        let step = 45_000_u16.wrapping_sub(call.rtp().sequence()) / 3;
        for _ in 0..3 {
            speak_for(call.rtp(), 10)?;
            call.rtp().step_back(step.wrapping_neg());
        }
        converse(&call, &outside, [0, 1])?;
        call.hold(true)?;
        outside.rtp().wait_prompt(MUSIC, DEADLINE)?;
        call.hold(false)?;
        converse(&call, &outside, [0, 1])?;
        call.hang_up()?;
        let (_, frames) = only_frames(t, &name)?;
        let with_both = frames.iter().rev().take(75).filter(|tones| tones.len() == 2).count();
        ensure!(
            with_both >= 50,
            "at {}: {with_both} of the last 75 frames have both voices",
            host.name
        );
    }
    Ok(())
}

fn an_unreadable_spool_is_reported_and_collected_once_it_can_be_read(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cat", t.near, "--mailbox 1")?,
    );
    let name = policy(t, &format!("--user {}", ann.id))?;
    t.run(&format!("user set {} --do-not-disturb true", cat.id))?;
    let mut call = ann.connect(&bob.number)?;
    let spool = t.near.asterisk.spool().join("recording");
    eventually(DEADLINE, || {
        Ok(spool.join("fed-calls").read_dir()?.next().context("no segment")??)
    })?;
    fs::DirBuilder::new().mode(0o700).create(spool.join("lost+found"))?;
    speak(&call)?;
    call.hang_up()?;
    let mut call = ann.connect(&cat.number)?;
    call.rtp().wait_prompt("beep", DEADLINE)?;
    speak(&call)?;
    call.hang_up()?;

    let shows = |is_stuck: bool| {
        eventually(DEADLINE, || {
            let (_, metrics) = http_request(&t.near.namespace, 7402, "GET", "/metrics", None)?;
            let status = t.far.node()?.run(&["status"])?;
            let doctor = String::from_utf8(t.near.node()?.try_run(&["doctor"])?.stdout)?;
            for content in ["voicemail", "recordings"] {
                contains(
                    &metrics,
                    &format!("fed_node_spool_stuck{{content=\"{content}\"}} {}", u8::from(is_stuck)),
                )?;
                for text in [&status, &doctor] {
                    ensure!(
                        text.contains(&format!("{content} cannot be collected")) == is_stuck,
                        "{text}"
                    );
                }
            }
            Ok(())
        })
    };
    let reported = shows(true);
    fs::remove_dir(spool.join("lost+found"))?;
    reported?;
    has_message(&cat, &ann)?;
    only_recording(t, &name)?;
    shows(false)
}

fn a_pause_outlasts_an_attended_transfer_into_an_older_call(t: &Roles<'_>) -> Result<()> {
    let [ann, bob, cat] = [speaker(t, t.near, 0)?, speaker(t, t.far, 1)?, speaker(t, t.near, 2)?];
    let (older, newer) = (
        policy(t, &format!("--user {}", bob.id))?,
        policy(t, &format!("--user {}", cat.id))?,
    );
    let mut first = ann.connect(&bob.number)?;
    let colleague = bob.incoming()?;
    converse(&first, &colleague, [0, 1])?;
    first.hold(true)?;
    let second = ann.connect(&cat.number)?;
    let customer = cat.incoming()?;
    converse(&second, &customer, [0, 2])?;
    second.rtp().press("*33")?;
    speak(&second)?;
    let first = Leg::Placed(first.into());
    Leg::Placed(second.into()).transfer(&first.replacing_uri()?)?;
    hears_only(customer.rtp(), &[1])?;
    speak_for(customer.rtp(), 100)?;
    customer.hang_up()?;
    colleague.wait_hang_up(DEADLINE)?;

    let parts = [only_recording(t, &older)?.1, only_recording(t, &newer)?.1];
    ensure!(parts == [[[0, 1]], [[0, 2]]], "{parts:?}");
    Ok(())
}

fn a_recording_in_a_room_follows_the_party_who_is_transferred_into_it(t: &Roles<'_>) -> Result<()> {
    let [ann, bob, cat] = [speaker(t, t.near, 0)?, speaker(t, t.far, 1)?, speaker(t, t.near, 2)?];
    let (_, room) = add(t, "room", &format!("--node {}", t.near.name))?;
    let name = policy(t, &format!("--user {}", ann.id))?;
    let (mut stays, mut first) = (cat.connect(&room)?, ann.connect(&room)?);
    hears_only(stays.rtp(), &[0])?;
    speak(&first)?;
    first.hold(true)?;
    let second = ann.connect(&bob.number)?;
    let guest = bob.incoming()?;
    converse(&second, &guest, [0, 1])?;
    let first = Leg::Placed(first.into());
    Leg::Placed(second.into()).transfer(&first.replacing_uri()?)?;
    hears_only(stays.rtp(), &[1])?;
    speak(&stays)?;
    guest.rtp().press("*33")?;
    let before_pause_s = stays.rtp().sent() / 50;
    speak_for(stays.rtp(), 250)?;
    guest.hang_up()?;
    stays.hang_up()?;

    let sql = format!(
        "SELECT all_numbers LIKE '%{}%', seconds <= {} FROM recordings WHERE policy = '{name}' ORDER BY id",
        bob.number,
        before_pause_s + 1
    );
    expect(t, &sql, json!([[1, 1], [1, 1]]))
}

fn both_parties_stay_in_a_queues_recording_after_its_members_attended_transfer(t: &Roles<'_>) -> Result<()> {
    let [ann, agent, bob] = [speaker(t, t.far, 0)?, speaker(t, t.near, 1)?, speaker(t, t.near, 2)?];
    let (queue, number) = add(t, "queue", &format!("--member {} --node {}", agent.id, t.near.name))?;
    let name = policy(t, &format!("--queue {queue}"))?;
    let mut call = ann.connect(&number)?;
    let answered = agent.incoming()?;
    converse(&call, &answered, [0, 1])?;
    let consultation = Leg::Placed(agent.connect(&bob.number)?.into());
    let colleague = bob.incoming()?;
    hears_only(colleague.rtp(), &[1])?;
    // Debian's Asterisk 22 drops audio whose numbers are behind those of the previous party.
    colleague.rtp().step_back(
        colleague
            .rtp()
            .sequence()
            .wrapping_sub(answered.rtp().sequence())
            .wrapping_add(10_000),
    );
    Leg::Received(answered.into()).transfer(&consultation.replacing_uri()?)?;
    converse(&call, &colleague, [0, 2])?;
    call.hang_up()?;
    let (_, parts) = only_recording(t, &name)?;
    ensure!(parts == [[0, 1], [0, 2]], "{parts:?}");
    Ok(())
}

fn a_call_that_a_users_mobile_accepts_is_recorded(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, line) = (
        speaker(t, t.near, 0)?,
        t.offline_user("bob", "")?,
        Scripted::new(t, &[t.far], "")?,
    );
    line.phone.enable_keypad();
    line.phone.send_tone(Tone(1));
    t.run(&format!(
        "mobile add {} --number {}5550123",
        bob.id,
        route(t, &format!("--trunk {}", line.trunk))?
    ))?;
    let name = policy(t, &format!("--user {}", bob.id))?;
    let mut call = ann.call(&bob.number)?;
    let mobile = line.phone.incoming(DEADLINE)?;
    eventually(DEADLINE, || {
        (mobile.rtp().heard() > 0).then_some(()).context("no prompt")
    })?;
    mobile.rtp().press("1")?;
    call.wait_answer(DEADLINE)?;
    converse(&call, &mobile, [0, 1])?;
    call.hang_up()?;
    let (_, parts) = only_recording(t, &name)?;
    ensure!(parts == [[0, 1]], "{parts:?}");
    Ok(())
}

fn a_queues_call_is_announced_and_its_agent_can_pause_the_recording(t: &Roles<'_>) -> Result<()> {
    let (ann, agent, notice) = (speaker(t, t.near, 0)?, speaker(t, t.third, 1)?, tone_sound(t, 5, 1)?);
    let (queue, number) = add(t, "queue", &format!("--member {} --node {}", agent.id, t.far.name))?;
    let name = policy(t, &format!("--queue {queue} --announcement {notice}"))?;
    let mut call = ann.connect(&number)?;
    let answered = agent.incoming()?;
    eventually(DEADLINE, || {
        let heard = [call.rtp(), answered.rtp()].map(|rtp| rtp.tones());
        ensure!(
            heard.iter().all(|tones| tones.contains(&Tone(5))),
            "no announcement in {heard:?}"
        );
        Ok(())
    })?;
    converse(&call, &answered, [0, 1])?;
    answered.rtp().press("*33")?;
    speak_for(call.rtp(), 250)?;
    answered.rtp().press("*32")?;
    converse(&call, &answered, [0, 1])?;
    let sent_s = call.rtp().sent() / 50;
    call.hang_up()?;

    let (id, parts) = only_recording(t, &name)?;
    ensure!(parts == [[0, 1]], "{parts:?}");
    let sql = format!(
        "SELECT kind, subject, seconds BETWEEN 4 AND {} FROM recordings WHERE id = '{id}'",
        sent_s - 4
    );
    expect(t, &sql, json!([["queue", queue, 1]]))
}

/// Adds a sound of one tone, and returns its name.
fn tone_sound(t: &Roles<'_>, tone: usize, seconds: usize) -> Result<String> {
    let name = t.name("tone");
    let file = t.lab.folder().join(format!("{name}.wav"));
    fs::write(&file, Tone(tone).wav_of(seconds))?;
    t.run(&format!("sound add {name} --file {}", file.display()))
        .map(|_| name)
}

fn hears_tone(rtp: &Rtp, tone: usize) -> Result<()> {
    eventually(DEADLINE, || {
        rtp.tones()
            .contains(&Tone(tone))
            .then_some(())
            .with_context(|| format!("no tone {tone}"))
    })
}

fn a_customer_who_is_transferred_into_a_recording_hears_its_announcement_and_finds_it(t: &Roles<'_>) -> Result<()> {
    let [customer, reception, bob] = [speaker(t, t.near, 0)?, speaker(t, t.far, 1)?, speaker(t, t.third, 2)?];
    let name = policy(t, &format!("--user {} --announcement {}", bob.id, tone_sound(t, 5, 1)?))?;
    let mut call = customer.connect(&reception.number)?;
    let answered = reception.incoming()?;
    converse(&call, &answered, [0, 1])?;
    let consultation = reception.connect(&bob.number)?;
    let colleague = bob.incoming()?;
    hears_tone(consultation.rtp(), 5)?;
    converse(&consultation, &colleague, [1, 2])?;
    let consultation = Leg::Placed(consultation.into());
    Leg::Received(answered.into()).transfer(&consultation.replacing_uri()?)?;
    hears_tone(call.rtp(), 5)?;
    converse(&call, &colleague, [0, 2])?;
    call.hang_up()?;

    let (id, parts) = only_recording(t, &name)?;
    ensure!(parts == [[1, 2], [0, 2]], "{parts:?}");
    for party in [&customer, &reception, &bob] {
        contains(&t.run(&format!("recording list {}", party.number))?, &id)?;
    }
    let sql = format!("SELECT c.caller_number FROM recordings r JOIN cdr_calls c USING (call_id) WHERE r.id = '{id}'");
    expect(t, &sql, json!([[customer.number]]))
}

fn a_trunks_announcement_waits_for_the_greeting_of_a_queue(t: &Roles<'_>) -> Result<()> {
    let (agent, line) = (speaker(t, t.third, 1)?, Scripted::new(t, &[t.near], "")?);
    line.phone.send_tone(Tone(0));
    let flags = format!(
        "--member {} --node {} --greeting {}",
        agent.id,
        t.far.name,
        tone_sound(t, 4, 3)?
    );
    let did = did(t, &format!("--to {}", add(t, "queue", &flags)?.1))?;
    let name = policy(
        t,
        &format!("--trunk {} --announcement {}", line.trunk, tone_sound(t, 5, 1)?),
    )?;
    let mut call = line.phone.call(t.near.sip(), &did)?;
    call.wait_answer(DEADLINE)?;
    hears_tone(call.rtp(), 5)?;
    ensure!(agent.phone.invites() == 1, "the announcement came before the agent");
    converse(&call, &agent.incoming()?, [0, 1])?;
    call.hang_up()?;
    let (_, parts) = only_recording(t, &name)?;
    ensure!(parts == [[0, 1]], "{parts:?}");
    Ok(())
}

fn a_recording_and_a_queue_row_outlast_fed_node(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, agent) = (speaker(&t, t.far, 0)?, speaker(&t, t.far, 1)?);
    let (queue, number) = add(&t, "queue", &format!("--member {} --node {}", agent.id, t.far.name))?;
    let name = policy(&t, &format!("--queue {queue}"))?;
    let mut call = ann.connect(&number)?;
    let answered = agent.incoming()?;
    converse(&call, &answered, [0, 1])?;
    lab.hosts[1].node_mut()?.kill()?;
    restore(lab)?;
    converse(&call, &answered, [0, 1])?;
    lab.hosts[1].node_mut()?.kill()?;
    let sent_s = call.rtp().sent() / 50;
    call.hang_up()?;
    answered.wait_hang_up(DEADLINE)?;
    restore(lab)?;

    let t = Roles::new(lab, 0, 1);
    let (id, _) = only_recording(&t, &name)?;
    expect(
        &t,
        &format!("SELECT seconds >= {} FROM recordings WHERE id = '{id}'", sent_s - 2),
        json!([[1]]),
    )?;
    let sql = format!(
        "SELECT outcome, talk >= {} FROM queue_calls WHERE queue = '{queue}'",
        sent_s - 2
    );
    expect(&t, &sql, json!([["answered", 1]]))
}
