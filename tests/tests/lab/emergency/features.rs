//! No feature costs an emergency call, its alert or the dispatcher's call back.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Rtp, Tone};
use fed_tests::smtp::{self, MailServers};

use super::effects::{EFFECTS, Effect};
use crate::support::carrier::{Scripted, applied, contains, has_global, password};
use crate::support::office::shows;
use crate::support::parties::speak_for;
use crate::support::{DEADLINE, Roles, User};

const SOS: &str = "9110";
const CALLBACK: &str = "15550401";
/// The tones of the phones, of the dispatcher, and of every sound.
const PHONE: Tone = Tone(0);
const DISPATCHER: Tone = Tone(1);
const NOTICE: Tone = Tone(5);

fn every_effect_is_declared(t: &Roles<'_>) -> Result<()> {
    let settings = t.near.node()?.json(&["setting", "list"])?;
    let settings = settings
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|setting| setting["key"].as_str());
    let kinds = fed_core::kinds::all().iter().map(|kind| kind.name);
    let all = BTreeSet::from_iter(kinds.chain(["user", "device"]).chain(settings));
    let declared = BTreeSet::from_iter(EFFECTS.iter().map(|(name, _)| *name));
    let differing = Vec::from_iter(all.symmetric_difference(&declared));
    ensure!(
        differing.is_empty(),
        "declare in effects.rs what these do to an emergency call: {differing:?}"
    );
    Ok(())
}

fn turn_on(t: &Roles<'_>, values: &[(&str, String)], users: &[&User]) -> Result<()> {
    for (name, effect) in EFFECTS {
        let commands = match effect {
            Effect::On(commands) => *commands,
            Effect::None(why) => {
                ensure!(!why.is_empty(), "{name} needs a reason");
                continue;
            }
        };
        for command in commands {
            let fill = |command: String, (name, value): &(&str, String)| command.replace(&format!("{{{name}}}"), value);
            let command = values.iter().fold((*command).to_owned(), fill);
            for command in BTreeSet::from_iter(users.iter().map(|user| command.replace("{user}", &user.id))) {
                match command.strip_prefix("! ") {
                    None => drop(t.run(&command)?),
                    Some(capture) => {
                        let refusal = t.run(capture).err().with_context(|| format!("accepted: {capture}"))?;
                        contains(&format!("{refusal:#}").replace(capture, ""), "emergency")?;
                    }
                }
            }
        }
    }
    applied(t)
}

/// Checks that both hear each other, and nothing else for longer than an announcement takes to begin.
fn undisturbed(phone: &Rtp, dispatcher: &Rtp) -> Result<()> {
    let mut heard = [BTreeSet::new(), BTreeSet::new()];
    for _ in 0..25 {
        speak_for(phone, 5)?;
        heard[0].extend(phone.tones());
        heard[1].extend(dispatcher.tones());
    }
    ensure!(heard == [[DISPATCHER].into(), [PHONE].into()], "they heard {heard:?}");
    Ok(())
}

pub(super) fn with_every_feature_on_the_call_its_alerts_and_the_call_back_get_through(lab: &mut Lab) -> Result<()> {
    let (t, mail) = (&Roles::new(lab, 0, 1), MailServers::start(lab)?);
    every_effect_is_declared(t)?;
    let (ann, bob, guard) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("guard", t.third, "")?,
    );
    let (visitor, temp) = (t.offline_user("visitor", "")?, t.offline_user("temp", "")?);
    let (sink, line) = (t.user("sink", t.near, "")?, Scripted::new(t, &[t.near], "")?);
    let (dispatcher, notice) = (&line.phone, lab.folder().join("notice.wav"));
    fs::write(&notice, NOTICE.wav_of(3))?;
    dispatcher.send_tone(DISPATCHER);
    [&ann, &bob, &sink].iter().for_each(|user| user.phone.send_tone(PHONE));
    let values = [
        ("sos", SOS.to_owned()),
        ("callback", CALLBACK.to_owned()),
        ("ann", ann.id.clone()),
        ("bob", bob.id.clone()),
        ("guard", guard.id.clone()),
        ("visitor", visitor.id.clone()),
        ("temp", temp.id.clone()),
        ("sink", sink.number.clone()),
        ("password", password(t, "long-enough")?),
        ("pin", password(t, "4711")?.replace("--password", "--pin")),
        ("trunk", line.trunk.clone()),
        ("notice", notice.display().to_string()),
        ("smtp", smtp::PORT.to_string()),
        ("phones", lab.phones_ip().to_string()),
        ("dispatcher", dispatcher.address().ip().to_string()),
    ];
    turn_on(t, &values, &[&ann, &bob, &guard, &visitor, &temp])?;
    for host in &lab.hosts {
        has_global(host, &format!("FED_SOS_{SOS}~office"), &line.trunk)?;
        shows(host, "pjsip show transports", "fed-tls-")?;
    }
    eventually(DEADLINE, || t.run("drift"))?;

    // An ordinary call is announced, and uses up the limits of the trunk and the route.
    let mut ordinary = sink.connect("95550100")?;
    let customer = dispatcher.incoming(DEADLINE)?;
    eventually(DEADLINE, || {
        customer
            .rtp()
            .tones()
            .contains(&NOTICE)
            .then_some(())
            .context("no announcement")
    })?;

    for (caller, shown) in [(&ann, &ann), (&bob, &temp)] {
        let mut call = caller.connect(SOS)?;
        let answered = dispatcher.incoming(DEADLINE)?;
        contains(answered.invite.header("To").unwrap_or_default(), &format!("sip:{SOS}@"))?;
        undisturbed(call.rtp(), answered.rtp()).with_context(|| format!("{} calls", caller.id))?;
        guard.phone.wait_request("MESSAGE", &shown.number, DEADLINE)?;
        let alert = guard.incoming()?;
        alert.rtp().wait_prompt("vm-from", DEADLINE)?;
        alert.hang_up()?;
        // Each of the three nodes tries once before the alert is repeated.
        (0..3).try_for_each(|_| mail.defer_next_session())?;
        contains(&mail.next_session()?, &shown.number)?;
        call.hang_up()?;
        answered.wait_hang_up(DEADLINE)?;

        let mut back = dispatcher.call(t.near.sip(), CALLBACK)?;
        back.wait_answer(DEADLINE).context("the call back")?;
        let answered = caller.incoming()?;
        undisturbed(answered.rtp(), back.rtp()).with_context(|| format!("{} is called back", caller.id))?;
        back.hang_up()?;
        answered.wait_hang_up(DEADLINE)?;
    }
    ensure!(sink.phone.invites() == 0, "a call was diverted");
    ordinary.hang_up()
}
