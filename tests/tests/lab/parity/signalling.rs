//! What phones learn from SIP about holds, forwards, transfers and codecs.

use anyhow::{Context, Result, ensure};
use fed_tests::both_hear;
use fed_tests::lab::Baresip;
use fed_tests::phone::{Behaviour, Codec};

use super::office::{DEADLINE, Office};

const HISTORY: [(&str, &str); 2] = [
    ("History-Info", "<sip:555@lab>;index=1"),
    ("History-Info", "<sip:1003@lab;cause=486>;index=1.1"),
];

pub(crate) fn a_phone_with_moh_passthrough_is_told_of_a_hold(office: &Office<'_>) -> Result<()> {
    let ann = office.scripted("ann", office.near)?;
    for dialled in ["1041", "7pbx"] {
        let pbx = office.baresip("pbx", office.far, "")?;
        let mut call = ann.call(office.near.sip(), dialled)?;
        call.wait_answer(DEADLINE)?;
        pbx.hears()?;
        call.hold(true)?;
        pbx.wait_line(&["a=sendonly"]).context(dialled)?;
        call.hold(false)?;
        pbx.hears().context(dialled)?;
    }
    Ok(())
}

pub(crate) fn a_302_gives_one_181_and_keeps_its_diversion(office: &Office<'_>) -> Result<()> {
    const SOURCE: &str = "\"Desk, (${EPOCH}\" <sip:777@";
    let (pbx, bob, cat) = (
        office.baresip("pbx", office.near, "")?,
        office.scripted("bob", office.far)?,
        office.scripted("cat", office.near)?,
    );
    bob.behave(Behaviour::Stall);
    pbx.dial("1002")?;
    let first = bob.incoming(DEADLINE)?;
    first.forward("sip:1003@lab", &format!("{SOURCE}lab>;reason=user-busy"))?;
    let forwarded = cat.incoming(DEADLINE)?;
    let diversion = forwarded.invite.header("Diversion").unwrap_or_default();
    ensure!(
        diversion.starts_with(SOURCE) && diversion.ends_with(";reason=user-busy"),
        "{diversion}"
    );
    pbx.hears()?;
    let notices = forward_notices(&pbx)?;
    ensure!(notices.len() == 1, "{notices:#?}");
    ensure!(
        notices[0].contains("Diversion: <sip:1003@") && !notices[0].contains('~'),
        "{notices:#?}"
    );
    Ok(())
}

pub(crate) fn a_302_without_a_number_does_not_dial_the_callers_target(office: &Office<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        office.scripted("ann", office.near)?,
        office.scripted("bob", office.far)?,
        office.scripted("cat", office.near)?,
    );
    bob.behave(Behaviour::Stall);
    let mut call = ann.call_with(office.near.sip(), "1002", &HISTORY)?;
    let first = bob.incoming(DEADLINE)?;
    first.forward("sip:lab", "<sip:1002@lab>")?;
    call.wait_refusal(DEADLINE)?;
    ensure!(cat.invites() == 0, "the number in History-Info was dialled");
    Ok(())
}

pub(crate) fn history_info_keeps_both_entries(office: &Office<'_>) -> Result<()> {
    let ann = office.scripted("ann", office.near)?;
    for host in [office.near, office.far] {
        let pbx = office.scripted("pbx", host)?;
        let mut call = ann.call_with(office.near.sip(), "1041", &HISTORY)?;
        call.wait_answer(DEADLINE)?;
        let incoming = pbx.incoming(DEADLINE)?;
        let entries: Vec<&str> = incoming.invite.all("History-Info").collect();
        ensure!(
            matches!(entries[..], [source, target]
                if source.contains("sip:555@") && target.contains("sip:1003@") && target.contains("cause=486")),
            "{entries:?}"
        );
    }
    Ok(())
}

pub(crate) fn the_target_of_a_blind_transfer_gets_referred_by(office: &Office<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        office.scripted("ann", office.near)?,
        office.scripted("bob", office.far)?,
        office.scripted("cat", office.near)?,
    );
    let mut call = ann.call(office.near.sip(), "1002")?;
    call.wait_answer(DEADLINE)?;
    let first = bob.incoming(DEADLINE)?;
    both_hear(&call, &ann, &first, &bob)?;
    first.transfer("sip:1003@lab")?;
    let transferred = cat.incoming(DEADLINE)?;
    let referrer = transferred.invite.header("Referred-By");
    ensure!(referrer == Some(&format!("<{}>", bob.contact())), "{referrer:?}");
    Ok(())
}

pub(crate) fn a_pre_dial_handler_chooses_the_offer(office: &Office<'_>) -> Result<()> {
    let (ann, bob) = (
        office.baresip("ann", office.near, "")?,
        office.scripted("bob", office.far)?,
    );
    bob.speak(&[Codec::Ulaw, Codec::Alaw]);
    ann.dial("505")?;
    let incoming = bob.incoming(DEADLINE)?;
    let invite = &incoming.invite;
    ensure!(
        invite.body.contains("PCMA") && !invite.body.contains("PCMU") && invite.header("X-Fed-Offer").is_none(),
        "{invite:?}"
    );
    ann.hears().map(drop)
}

/// `Dial` itself sends one when it follows the redirect server.
pub(crate) fn an_own_dial_sends_at_most_one_181(office: &Office<'_>) -> Result<()> {
    let (ann, _bob) = (
        office.baresip("ann", office.near, "")?,
        office.baresip("bob", office.far, "")?,
    );
    ann.dial("7bob")?;
    ann.hears()?;
    let notices = forward_notices(&ann)?;
    ensure!(notices.len() <= 1, "{notices:#?}");
    Ok(())
}

/// The headers of each 181 that the phone has received.
fn forward_notices(phone: &Baresip) -> Result<Vec<String>> {
    let log = phone.log()?;
    let responses = log.split("SIP/2.0 181 ").skip(1);
    Ok(responses
        .filter_map(|rest| Some(rest.split_once("Content-Length")?.0.to_owned()))
        .collect())
}
