//! The administrator's own `Dial(PJSIP/device)`.

use anyhow::{Result, ensure};
use fed_tests::lab::Lab;

use super::office::{DEADLINE, Office};

pub(crate) fn dialplan_headers_arrive(office: &Office<'_>) -> Result<()> {
    let (ann, bob) = (
        office.baresip("ann", office.near, "")?,
        office.baresip("bob", office.far, "")?,
    );
    ann.dial("8bob")?;
    bob.wait_line(&["Call-Info: <sip:pbx>;answer-after=0"])?;
    bob.wait_line(&["Alert-Info: <urn:a>;info=x&y, <urn:b>"])?;
    bob.wait_line(&["X-Customer: \"Müller\" 100%"])?;
    ann.hears()?;
    let log = bob.log()?;
    ensure!(
        !log.contains("Diversion:") && !log.contains("X-Fed-"),
        "routing is visible: {log}"
    );
    ensure!(
        !office.is_federated() || !ann.log()?.contains("SSRC changed"),
        "the audio source changed"
    );
    // The request to answer automatically is for this callee only.
    let cat = office.baresip("cat", office.far, "")?;
    bob.transfer("1003")?;
    cat.hears()?;
    ensure!(!cat.log()?.contains("Call-Info:"), "the header followed a transfer");
    Ok(())
}

pub(crate) fn a_webrtc_device_rings(office: &Office<'_>) -> Result<()> {
    let ann = office.baresip("ann", office.near, "")?;
    let web = office.baresip("web", office.far, ";mediaenc=dtls_srtp;medianat=ice")?;
    ann.dial("7web")?;
    web.wait_line(&["m=audio", "UDP/TLS/RTP/SAVPF"])?;
    web.wait_line(&["DTLS-SRTP complete"])?;
    ensure!(web.hears()?.encrypted, "no DTLS-SRTP");
    ann.hears().map(drop)
}

pub(crate) fn an_attended_transfer_updates_both_displays(office: &Office<'_>) -> Result<()> {
    for target in [office.near, office.far] {
        let (ann, cat) = (
            office.baresip("ann", office.near, "")?,
            office.baresip("cat", target, "")?,
        );
        let bob = office.scripted("bob", office.far)?;
        ann.dial("7bob")?;
        let first = bob.incoming(DEADLINE)?;
        ann.hears()?;
        let mut consultation = bob.call(office.far.sip(), "7cat")?;
        consultation.wait_answer(DEADLINE)?;
        cat.hears()?;
        consultation.transfer_to(&first)?;
        ann.wait_line(&["P-Asserted-Identity: \"cat\" <sip:1003@"])?;
        cat.wait_line(&["P-Asserted-Identity: \"ann\" <sip:1001@"])?;
        ann.hears().and_then(|_| cat.hears())?;
    }
    Ok(())
}

pub(crate) fn an_originate_keeps_its_caller_id(office: &Office<'_>) -> Result<()> {
    let (ann, bob) = (
        office.baresip("ann", office.near, "")?,
        office.baresip("bob", office.far, "")?,
    );
    ann.dial("504")?;
    bob.wait_line(&["From: \"Click\" <sip:4712@"])?;
    bob.hears().map(drop)
}

/// The dialplan lines that the README offers under its limits.
pub(crate) fn the_alternatives_for_option_i_originate_and_headers_work(office: &Office<'_>) -> Result<()> {
    let header = office
        .is_federated()
        .then_some(("503", ["Alert-Info:", "<urn:alert:source:external>"]));
    for (dialled, line) in [("501", ["From:", "sip:1001@"]), ("502", ["From:", "sip:4711@"])]
        .into_iter()
        .chain(header)
    {
        let (ann, bob) = (
            office.baresip("ann", office.near, "")?,
            office.baresip("bob", office.far, "")?,
        );
        ann.dial(dialled)?;
        bob.wait_line(&line)?;
        bob.hears()?;
    }
    Ok(())
}

pub(crate) fn names_in_etc_hosts(lab: &mut Lab) -> Result<()> {
    for (near, far) in [(&lab.hosts[0], &lab.hosts[1]), (&lab.hosts[1], &lab.hosts[0])] {
        let modules = near.asterisk.cli("module show like unbound")?;
        ensure!(modules.contains("0 modules loaded"), "{modules}");
        ensure!(far.advertised.starts_with("pbx"), "{} is no name", far.advertised);
        let office = Office { lab, near, far };
        for dialled in ["1002", "7bob"] {
            let (ann, bob) = (office.baresip("ann", near, "")?, office.baresip("bob", far, "")?);
            ann.dial(dialled)?;
            ann.hears().and_then(|_| bob.hears())?;
        }
    }
    Ok(())
}
