//! What is heard: codecs between servers, and callers whose phones send nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Codec, Phone, Transport};

use super::{EndedBy, SOON, between, pairs, talk};

/// A packet that was converted has lost its voice, and G.729 cannot be converted: who hears the other was connected as on one server.
pub(crate) fn codecs(lab: &mut Lab) -> Result<()> {
    use Codec::{Alaw, G722, G729, Ulaw};
    let all = [0, 1, 2];
    let (wide, narrow) = (phones_of(lab, &[G722, Alaw, Ulaw])?, phones_of(lab, &[G729, Alaw])?);
    each_hears_each(lab, &wide, &all, &["", "7"])?;
    each_hears_each(lab, &narrow, &all, &["", "7"])?;
    // The same with a restricted list of trunk codecs.
    lab.hosts[0]
        .node()?
        .run(&["setting", "set", "trunk_codecs", "g729,alaw"])?;
    each_hears_each(lab, &narrow, &all, &["", "7"])?;
    lab.hosts[0]
        .node()?
        .run(&["setting", "unset", "trunk_codecs"])
        .map(drop)
}

/// A server that goes by the first packet it gets would hide where it was told to send: callers whose phones send none hear announcements all the same.
pub(crate) fn silent_callers(lab: &mut Lab) -> Result<()> {
    let quiet = |codec: Codec| -> Result<Vec<[Phone; 2]>> {
        let phones = phones_of(lab, &[codec])?;
        phones.iter().for_each(|[says, _]| says.mute());
        Ok(phones)
    };
    let phones = [quiet(Codec::Ulaw)?, quiet(Codec::Alaw)?];
    for (phones, way) in phones.iter().flat_map(|phones| ["", "7"].map(|way| (phones, way))) {
        for (from, to) in pairs(lab) {
            let (caller, callee) = (&phones[from][0], &phones[to][1]);
            let mut call = caller.call(lab.hosts[from].sip(), &format!("{way}{}", callee.id()))?;
            call.wait_answer(SOON)?;
            // Taken, so that it ends with the call: a phone that went on talking could be heard in the next one.
            let incoming = callee.incoming(SOON)?;
            eventually(Duration::from_secs(2), || {
                let heard = call.rtp().heard_from(callee.voice());
                ensure!(
                    heard >= 20,
                    "{way}{}, {}: heard {heard} of {}",
                    callee.id(),
                    between(lab, from, to),
                    call.rtp().heard()
                );
                Ok(())
            })?;
            call.hang_up()?;
            incoming.wait_hang_up(SOON)?;
        }
    }
    Ok(())
}

/// Two phones at each host that speak these codecs, and whose devices may.
fn phones_of(lab: &Lab, codecs: &[Codec]) -> Result<Vec<[Phone; 2]>> {
    let names: Vec<&str> = codecs.iter().map(|codec| codec.asterisk()).collect();
    let flags: Vec<String> = names.iter().map(|name| format!("--codec={name}")).collect();
    let phone = |side: &str, at: usize| -> Result<Phone> {
        let user = format!("{side}-{}{at}", names.concat());
        lab.add_user(at, &user, &[])?;
        let mut args = vec!["device", "set", &user];
        args.extend(flags.iter().map(String::as_str));
        lab.hosts[at].node()?.run(&args)?;
        let phone = lab.registered(&user, Transport::Udp, at)?;
        phone.speak(codecs);
        Ok(phone)
    };
    let at = |at| Ok([phone("says", at)?, phone("hears", at)?]);
    (0..lab.hosts.len()).map(at).collect()
}

/// From these hosts to each, with each of these before the name that is dialled.
fn each_hears_each(lab: &Lab, phones: &[[Phone; 2]], from: &[usize], ways: &[&str]) -> Result<()> {
    for from in from {
        for (to, [_, other]) in phones.iter().enumerate() {
            for way in ways {
                let dialled = format!("{way}{}", other.id());
                let called = talk(lab, &phones[*from][0], *from, &dialled, other, EndedBy::Caller);
                called.with_context(|| format!("{dialled} at {to}, dialled at {from}"))?;
            }
        }
    }
    Ok(())
}
