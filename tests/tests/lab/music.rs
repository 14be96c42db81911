//! Hold music.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::{Leg, Rtp};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, ringing_user, shows, takes, wait_extension};
use crate::support::parties::{hear_each_other, speak};
use crate::support::records::sound;
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(a_held_party_hears_the_music_of_the_holders_profile),
        at_edge().near(a_waiting_caller_hears_the_music_of_the_queue),
        gate(&OFFICE).both(a_waiting_caller_hears_the_music_of_the_queue),
        full(&OFFICE).both(the_music_follows_the_holder_through_a_queue_and_a_transfer),
        full(&OFFICE).once(the_default_music_applies_to_everybody_else),
        full(&OFFICE).once(music_plays_while_fed_node_is_down),
    ]
}

/// A music class of two sounds.
struct Music {
    name: String,
    sounds: [String; 2],
}

impl Music {
    fn add(t: &Roles<'_>, name: String) -> Result<Self> {
        let sounds = [sound(t, "tune")?, sound(t, "tune")?];
        t.run(&format!("music add {name} --sound {} --sound {}", sounds[0], sounds[1]))?;
        for host in &t.lab.hosts {
            shows(host, "moh show classes", &format!("fed-{name}\n"))?;
        }
        Ok(Self { name, sounds })
    }

    /// A new class, and the flag of `user add` for a profile that suggests it.
    fn with_profile(t: &Roles<'_>) -> Result<(Self, String)> {
        let music = Self::add(t, t.name("music"))?;
        t.run(&format!("profile add {0} --set moh_suggest={0}", music.name))?;
        let flag = format!("--profile {}", music.name);
        Ok((music, flag))
    }

    /// Checks that a party hears both sounds in a loop, and has heard no others.
    fn plays_to(&self, rtp: &Rtp) -> Result<()> {
        for index in [0, 1, 0] {
            rtp.wait_prompt(&self.sounds[index], DEADLINE)?;
        }
        let heard = rtp.prompts();
        ensure!(
            heard.iter().all(|sound| self.sounds.contains(sound)),
            "{heard:?} instead of {}",
            self.name
        );
        Ok(())
    }
}

/// Each party holds the other in turn, who hears the holder's music. They talk before and after.
fn hold_in_turn((caller, callers): (&User, &Music), (callee, callees): (&User, &Music)) -> Result<()> {
    let (mut call, incoming) = (caller.connect(&callee.number)?, callee.incoming()?);
    let talk = |rtp: &Rtp| hear_each_other((&caller.phone, rtp), (&callee.phone, incoming.rtp()));
    talk(call.rtp())?;
    call.hold(true)?;
    callers.plays_to(incoming.rtp()).context("the caller holds")?;
    call.hold(false)?;
    talk(call.rtp()).context("the caller has resumed")?;
    incoming.hold(true)?;
    callees.plays_to(call.rtp()).context("the callee holds")?;
    incoming.hold(false)?;
    talk(call.rtp()).context("the callee has resumed")?;
    call.hang_up()
}

fn a_held_party_hears_the_music_of_the_holders_profile(t: &Roles<'_>) -> Result<()> {
    let ((jazz, plays_jazz), (folk, plays_folk)) = (Music::with_profile(t)?, Music::with_profile(t)?);
    let ann = t.user("ann", t.near, &plays_jazz)?;
    for host in [t.near, t.far, t.third] {
        let bob = t.user("bob", host, &plays_folk)?;
        hold_in_turn((&ann, &jazz), (&bob, &folk)).with_context(|| format!("the callee is at {}", host.name))?;
    }
    Ok(())
}

fn a_waiting_caller_hears_the_music_of_the_queue(t: &Roles<'_>) -> Result<()> {
    let (ann, agent) = (t.user("ann", t.near, "")?, ringing_user(t, "agent", t.third)?);
    let music = Music::add(t, t.name("music"))?;
    let flags = format!("--member {} --node {} --music {}", agent.id, t.far.name, music.name);
    let mut call = ann.connect(&add(t, "queue", &flags)?.1)?;
    music.plays_to(call.rtp())?;
    takes(&agent, &call, &ann)?.rtp().wait_voice(&ann.phone, DEADLINE)?;
    call.hang_up()
}

fn the_music_follows_the_holder_through_a_queue_and_a_transfer(t: &Roles<'_>) -> Result<()> {
    let ((jazz, plays_jazz), (folk, plays_folk)) = (Music::with_profile(t)?, Music::with_profile(t)?);
    let (ann, agent, bob) = (
        t.user("ann", t.near, "")?,
        t.user("agent", t.third, &plays_jazz)?,
        t.user("bob", t.far, &plays_folk)?,
    );
    let mut call = ann.connect(&add(t, "queue", &format!("--member {} --node {}", agent.id, t.far.name))?.1)?;
    let answered = agent.incoming()?;
    hear_each_other((&ann.phone, call.rtp()), (&agent.phone, answered.rtp()))?;
    speak(&call)?;
    answered.hold(true)?;
    jazz.plays_to(call.rtp()).context("the agent holds")?;
    let consultation = Leg::Placed(agent.connect(&bob.number)?.into());
    let colleague = bob.incoming()?;
    Leg::Received(answered.into()).transfer(&consultation.replacing_uri()?)?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, colleague.rtp()))?;
    speak(&call)?;
    colleague.hold(true)?;
    call.rtp()
        .wait_prompt(&folk.sounds[1], DEADLINE)
        .context("the new party holds")?;
    call.hang_up()
}

fn the_default_music_applies_to_everybody_else(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (default, (jazz, plays_jazz)) = (Music::add(t, "default".to_owned())?, Music::with_profile(t)?);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let cat = t.user("cat", t.far, &plays_jazz)?;
    let result =
        hold_in_turn((&bob, &default), (&ann, &default)).and_then(|()| hold_in_turn((&ann, &default), (&cat, &jazz)));
    let result = result.and_then(|()| parked_caller_hears(t, &default));
    t.run("music remove default --yes").and(result)
}

fn parked_caller_hears(t: &Roles<'_>, music: &Music) -> Result<()> {
    let (ann, bob, slot) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?, t.number());
    t.run(&format!(
        "parking-lot add lot{slot} --first {slot} --last {slot} --member {}",
        bob.id
    ))?;
    wait_extension(t, &slot)?;
    let mut call = ann.connect(&bob.number)?;
    let answered = bob.incoming()?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
    answered.transfer(&format!("sip:{slot}@{}", t.far.ip))?;
    call.rtp().wait_prompt(&music.sounds[1], DEADLINE)?;
    call.hang_up()
}

fn music_plays_while_fed_node_is_down(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (music, profile) = Music::with_profile(t)?;
    let pair = |host| anyhow::Ok((t.user("ann", host, &profile)?, t.user("bob", host, &profile)?));
    let pairs = [pair(t.far)?, pair(t.third)?];
    wait_extension(t, &pairs[1].1.number)?;
    for host in &mut lab.hosts[1..] {
        host.node_mut()?.kill()?;
    }
    pairs
        .iter()
        .try_for_each(|(ann, bob)| hold_in_turn((ann, &music), (bob, &music)))
}
