//! A phone at another server than its home.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Lab};
use fed_tests::phone::{Behaviour, Leg};

use super::site::{Site, has_stand_in, reaches, run, visit};
use crate::calls::audio::{MUSIC, install_music};
use crate::support::carrier::{contains, refused};
use crate::support::office::shows;
use crate::support::parties::{hear_each_other, speak};
use crate::support::{DEADLINE, no_channels};

pub(super) fn a_visitor_holds_and_transfers_and_is_free_again(lab: &mut Lab) -> Result<()> {
    let mut sites = Site::both(lab)?;
    for (home, site) in sites.iter_mut().enumerate() {
        install_music(&lab.hosts[home])?;
        visit(lab, &mut site.first, 1 - home)?;
        let (visitor, colleague, customer) = (&site.first, &site.second, &site.carrier);
        let lamp = colleague.subscribe("dialog", &visitor.id)?;
        for is_attended in [false, true] {
            let mut call = customer.connect(&site.number("555x0001"))?;
            let taken = visitor.incoming()?;
            hear_each_other((&customer.phone, call.rtp()), (&visitor.phone, taken.rtp()))?;
            lamp.wait_for("confirmed", DEADLINE)?;
            taken.hold(true)?;
            call.rtp().wait_prompt(MUSIC, DEADLINE)?;
            taken.hold(false)?;
            hear_each_other((&customer.phone, call.rtp()), (&visitor.phone, taken.rtp()))?;
            if is_attended {
                taken.hold(true)?;
                visitor.connect(&colleague.id)?.transfer_to(&taken)?;
            } else {
                let status = taken.transfer(&format!("sip:{}@{}", colleague.id, visitor.server))?;
                ensure!(status / 100 == 2, "the phone was told {status}");
            }
            let passed = colleague
                .incoming()
                .with_context(|| format!("attended: {is_attended}"))?;
            drop(taken);
            lamp.wait_for("terminated", DEADLINE)
                .context("the visitor stays busy")?;
            speak(&call)?;
            hear_each_other((&customer.phone, call.rtp()), (&colleague.phone, passed.rtp()))?;
            // The customer gains no right to transfer. The hand-written dialplan itself gives it after a blind transfer.
            if home == 0 || is_attended {
                call.rtp().press("##")?;
                speak(&call)?;
                call.rtp().press("05550123#")?;
                speak(&call)?;
                ensure!(
                    customer.phone.invites() == 0,
                    "the customer has transferred to an outside number"
                );
            }
            call.hang_up()?;
            passed.wait_hang_up(DEADLINE)?;
            no_channels(&Vec::from_iter(&lab.hosts))?;
        }
        // A forward in the phone is dialled at home.
        visitor.phone.behave(Behaviour::Ring);
        let mut call = colleague.call(&visitor.id)?;
        visitor
            .incoming()?
            .forward(&format!("sip:05550123@{}", visitor.server), "")?;
        call.wait_answer(DEADLINE)?;
        let outside = customer.incoming().context("a forward")?;
        lamp.wait_for("terminated", DEADLINE)?;
        hear_each_other((&colleague.phone, call.rtp()), (&customer.phone, outside.rtp()))?;
        call.hang_up()?;
    }
    Ok(())
}

pub(super) fn a_visitor_parks_a_call_at_home_and_is_free_again(lab: &mut Lab) -> Result<()> {
    let mut sites = Site::both(lab)?;
    for (home, site) in sites.iter_mut().enumerate() {
        visit(lab, &mut site.first, 1 - home)?;
        let (visitor, colleague, customer) = (&site.first, &site.second, &site.carrier);
        let lamp = colleague.subscribe("dialog", &visitor.id)?;
        for _ in 0..5 {
            let (mut call, taken) = (customer.connect(&site.number("555x0001"))?, visitor.incoming()?);
            hear_each_other((&customer.phone, call.rtp()), (&visitor.phone, taken.rtp()))?;
            lamp.wait_for("confirmed", DEADLINE)?;
            Leg::Received(taken.into()).transfer(&format!("sip:700@{}", visitor.server))?;
            lamp.wait_for("terminated", DEADLINE)
                .context("the visitor stays busy")?;
            shows(&lab.hosts[home], "parking show default", "PJSIP/")?;
            let mut fetched = colleague.connect("701")?;
            speak(&call)?;
            hear_each_other((&customer.phone, call.rtp()), (&colleague.phone, fetched.rtp()))?;
            call.hang_up()?;
            fetched.wait_hang_up(DEADLINE)?;
            no_channels(&Vec::from_iter(&lab.hosts))?;
        }
    }
    Ok(())
}

pub(super) fn a_visitors_pickup_code_takes_a_call_of_its_group_at_home(lab: &mut Lab) -> Result<()> {
    let mut sites = Site::both(lab)?;
    for home in 0..2 {
        visit(lab, &mut sites[home].first, 1 - home)?;
        let (site, visited) = (&sites[home], &sites[1 - home]);
        let (visitor, colleague, customer) = (&site.first, &site.second, &site.carrier);
        let lamp = colleague.subscribe("dialog", &visitor.id)?;
        // The visited site has a group with the same number.
        visited.second.phone.behave(Behaviour::Ring);
        let (mut call, _ringing) = (colleague.call(&visited.second.id)?, visited.second.incoming()?);
        refused(visitor.call("*8")?, 403)?;
        call.cancel()?;
        no_channels(&Vec::from_iter(&lab.hosts))?;

        colleague.phone.behave(Behaviour::Ring);
        let (mut call, _ringing) = (site.through_menu(&colleague.id)?, colleague.incoming()?);
        let mut taken = visitor.connect("*8").context("the pickup")?;
        hear_each_other((&customer.phone, call.rtp()), (&visitor.phone, taken.rtp()))?;
        lamp.wait_for("confirmed", DEADLINE)?;
        call.hang_up()?;
        taken.wait_hang_up(DEADLINE)?;
        lamp.wait_for("terminated", DEADLINE)?;
        no_channels(&Vec::from_iter(&lab.hosts))?;
    }
    Ok(())
}

fn with_srtp(lab: &Lab, sites: &[Site; 2]) -> Result<()> {
    for (home, site) in sites.iter().enumerate() {
        let id = site.number("x03");
        let visitor = Baresip::registered(lab, &id, lab.hosts[1 - home].sip(), ";mediaenc=srtp-mand")?;
        eventually(DEADLINE, || {
            has_stand_in(&lab.hosts[home], &id)?
                .then_some(())
                .context("no stand-in")
        })?;
        let mut call = site.second.connect(&id)?;
        ensure!(visitor.hears()?.encrypted, "{id} gets plain RTP");
        eventually(DEADLINE, || {
            (call.rtp().heard() > 25)
                .then_some(())
                .context("the caller hears nothing")
        })?;
        call.hang_up()?;
        no_channels(&Vec::from_iter(&lab.hosts))?;
        visitor.dial(&site.second.id)?;
        let taken = site.second.incoming()?;
        eventually(DEADLINE, || {
            (taken.rtp().heard() > 25)
                .then_some(())
                .context("the callee hears nothing")
        })?;
        taken.hang_up()?;
    }
    Ok(())
}

pub(super) fn a_visitor_uses_srtp_or_is_behind_nat(lab: &mut Lab) -> Result<()> {
    let mut sites = Site::both(lab)?;
    with_srtp(lab, &sites)?;
    for (home, site) in sites.iter_mut().enumerate() {
        site.first.phone.use_private_address();
        visit(lab, &mut site.first, 1 - home)?;
        reaches(&site.second, &site.first.id, &site.first, &site.second.id)?;
        reaches(&site.first, &site.second.id, &site.second, &site.first.id)?;
    }
    Ok(())
}

pub(super) fn a_visitor_crosses_encrypted_trunks(lab: &mut Lab) -> Result<()> {
    let mut sites = Site::both(lab)?;
    fed_tests::lab::pbx::Pbx::chown(&lab.hosts[0])?;
    run(&lab.hosts[0], "setting set trunk_encryption on")?;
    for host in &lab.hosts {
        eventually(DEADLINE, || {
            contains(&host.asterisk.cli("pjsip show transports")?, "fed-tls")
        })?;
    }
    eventually(DEADLINE, || run(&lab.hosts[0], "drift"))?;
    with_srtp(lab, &sites)?;
    visit(lab, &mut sites[0].first, 1)?;
    let mut call = sites[0].second.connect("101")?;
    let taken = sites[0].first.incoming()?;
    hear_each_other(
        (&sites[0].second.phone, call.rtp()),
        (&sites[0].first.phone, taken.rtp()),
    )?;
    let channels = lab.hosts[1].asterisk.channels()?;
    let leg = channels
        .iter()
        .find_map(|line| line.split('!').next().filter(|name| name.contains("fed-node-")));
    let path = format!(
        "/channels/{}/variable?variable=CHANNEL(rtp,secure)",
        leg.context("no leg")?.replace('/', "%2F")
    );
    contains(&lab.hosts[1].asterisk.ari("GET", &path)?.1, "\"1\"")?;
    call.hang_up()
}

pub(super) fn a_visitors_codes_and_message_lamp_are_those_of_its_home(lab: &mut Lab) -> Result<()> {
    let [mut one, mut two] = Site::both(lab)?;
    visit(lab, &mut one.first, 1)?;
    visit(lab, &mut two.first, 0)?;
    let code = |code| one.first.connect(code)?.wait_hang_up(DEADLINE);
    let lamp = two.second.subscribe("dialog", "101")?;
    code("*78")?;
    lamp.wait_for("confirmed", DEADLINE)
        .context("do-not-disturb at the other site")?;
    let mut call = two.second.connect("101")?;
    call.rtp().wait_prompt("vm-isonphone", DEADLINE)?;
    call.hang_up()?;
    code("*79")?;
    code("*72202")?;
    reaches(&one.second, "101", &two.second, "102").context("a forward to the other site")?;
    code("*73")?;
    for site in [&one, &two] {
        site.first.phone.behave(Behaviour::Refuse(486));
        let mut call = site.second.connect(&site.first.id)?;
        call.rtp().wait_prompt("beep", DEADLINE)?;
        speak(&call)?;
        call.hang_up()?;
        site.first
            .phone
            .wait_request("NOTIFY", "Voice-Message: 1/0", DEADLINE)?;
        // With `pollmailboxes`, a subscription makes app_voicemail count at the visited server.
        let lamp = site.first.subscribe("message-summary", &site.first.id)?;
        lamp.wait_for("Voice-Message: 1/0", DEADLINE)?;
        reaches(&site.first, &site.second.id, &site.second, &site.first.id)?;
        eventually(DEADLINE, || contains(&lamp.latest(), "Voice-Message: 1/0"))?;
    }
    Ok(())
}

pub(super) fn a_phone_returns_to_an_aor_that_replaces_no_contact(lab: &mut Lab) -> Result<()> {
    let [_, mut site] = Site::both(lab)?;
    contains(
        &run(&lab.hosts[1], "adopt --dry-run")?,
        "the first REGISTER after a visit is refused for 202",
    )?;
    visit(lab, &mut site.second, 0)?;
    reaches(&site.first, "202", &site.second, "201")?;
    let (phone, home) = (&site.second.phone, &lab.hosts[1]);
    ensure!(
        phone.registration_status(home.sip(), &phone.contact(), 600)? == 403,
        "the note is wrong"
    );
    eventually(DEADLINE, || {
        (!has_stand_in(home, "202")?)
            .then_some(())
            .context("the place stays taken")
    })?;
    phone.register(home.sip())?;
    site.second.server = home.sip();
    reaches(&site.first, "202", &site.second, "201")
}

pub(super) fn a_call_that_rings_during_a_move_is_dialled_again_once(lab: &mut Lab) -> Result<()> {
    for (home, site) in Site::both(lab)?.iter_mut().enumerate() {
        site.first.phone.behave(Behaviour::Ring);
        let mut call = site.second.call(&site.first.id)?;
        let at_home = site.first.incoming()?;
        visit(lab, &mut site.first, 1 - home)?;
        at_home.wait_cancel(DEADLINE)?;
        let away = site.first.incoming().context("the call was not dialled again")?;
        // The first site's dialplan has stored the old contact in a variable. The second dials the endpoint.
        let via = away.invite.header("Via").context("no Via")?;
        contains(via, &lab.hosts[0].sip().ip().to_string())?;
        // The home looks for calls to the old contact for half a second. A new call is not one of them.
        let mut later = site.second.call(&site.first.id)?;
        let waiting = site.first.incoming().context("a new call")?;
        for (leg, what) in [(&away, "repeated"), (&waiting, "new")] {
            let cancel = leg.wait_cancel(Duration::from_millis(700));
            ensure!(cancel.is_err(), "the {what} call was cancelled");
        }
        later.cancel()?;
        waiting.wait_cancel(DEADLINE)?;
        away.answer()?;
        call.wait_answer(DEADLINE)?;
        hear_each_other((&site.second.phone, call.rtp()), (&site.first.phone, away.rtp()))?;
        call.hang_up()?;
        away.wait_hang_up(DEADLINE)?;
        ensure!(site.first.phone.invites() == 3, "a call rang once too often");
        no_channels(&Vec::from_iter(&lab.hosts))?;
    }
    Ok(())
}
