//! Forwarding that is set on the phone, which answers 302. Hostile targets are tested in `contacts`.

use anyhow::{Result, ensure};
use fed_tests::phone::{Behaviour, Transport};

use super::office::{DEADLINE, Office};

pub(crate) fn a_phones_forward_rings_the_target(office: &Office<'_>) -> Result<()> {
    let stranger = office.lab.phone("stranger", "", Transport::Udp)?;
    let (near, far) = (office.near, office.far);
    for (dialled, forwarder, target) in [
        ("1002", far, near),
        ("7bob", far, far),
        ("1002", near, far),
        ("7bob", near, far),
    ] {
        let (ann, cat) = (office.baresip("ann", near, "")?, office.baresip("cat", target, "")?);
        let bob = office.scripted("bob", forwarder)?;
        bob.behave(Behaviour::Redirect("1003", stranger.address()));
        ann.dial(dialled)?;
        ann.hears().and_then(|_| cat.hears())?;
        cat.wait_line(&["From:", "sip:1001@"])?;
        // An own Dial follows a local phone's 302 itself. On 16 and 18 it can do so before Asterisk has read the source.
        let is_stock = dialled == "7bob" && forwarder.name == near.name;
        if !is_stock || near.asterisk.version().number() >= 20 {
            cat.wait_line(&["Diversion:"])?;
        }
    }
    ensure!(stranger.invites() == 0, "the host in the 302 was called");
    Ok(())
}

pub(crate) fn a_forward_rings_beside_the_users_other_phone(office: &Office<'_>) -> Result<()> {
    let (ann, cat) = (
        office.baresip("ann", office.near, "")?,
        office.scripted("cat", office.far)?,
    );
    let (desk, other) = (
        office.scripted("duo-desk", office.near)?,
        office.scripted("duo", office.far)?,
    );
    desk.behave(Behaviour::Redirect("1003", office.near.sip()));
    cat.behave(Behaviour::Ring);
    other.behave(Behaviour::Ring);
    ann.dial("1004")?;
    let forwarded = cat.incoming(DEADLINE)?;
    // The federation restarts the Dial, so the other phone may first get a call that is cancelled.
    let mut ringing = other.incoming(DEADLINE)?;
    if ringing.wait_cancel(DEADLINE / 20).is_ok() {
        ringing = other.incoming(DEADLINE)?;
    }
    ringing.answer()?;
    forwarded.wait_cancel(DEADLINE)?;
    ann.hears().map(drop)
}

/// The lobby phone may not dial outside numbers; the others may.
pub(crate) fn a_forward_has_the_permissions_of_the_forwarding_user(office: &Office<'_>) -> Result<()> {
    let (bob, lobby) = (
        office.scripted("bob", office.far)?,
        office.scripted("lobby", office.far)?,
    );
    for phone in [&bob, &lobby] {
        phone.behave(Behaviour::Redirect("900", office.far.sip()));
    }
    lobby.call(office.near.sip(), "1002")?.wait_answer(DEADLINE)?;
    bob.call(office.near.sip(), "1005")?.wait_refusal(DEADLINE)?;
    ensure!(lobby.invites() > 0, "the call did not reach the lobby phone");
    Ok(())
}

pub(crate) fn a_forwarding_loop_ends(office: &Office<'_>) -> Result<()> {
    let (bob, cat) = (
        office.scripted("bob", office.far)?,
        office.scripted("cat", office.near)?,
    );
    bob.behave(Behaviour::Redirect("1003", office.far.sip()));
    cat.behave(Behaviour::Redirect("1002", office.near.sip()));
    let ann = office.scripted("ann", office.near)?;
    ann.call(office.near.sip(), "1002")?.wait_refusal(DEADLINE)?;
    ensure!((2..=20).contains(&bob.invites()), "{} rounds", bob.invites());
    Ok(())
}
