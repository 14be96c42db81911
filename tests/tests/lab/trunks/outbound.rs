//! Outbound routes, accounts and their health.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Lab, http_request};
use fed_tests::phone::Behaviour;

use crate::runner::{Case, full, gate};
use crate::support::carrier::{PASSWORD, Public, Scripted, applied, contains, did, password, reaches, refused, route};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE)
            .serial(sip_and_iax2_accounts_report_a_wrong_password_then_carry_calls_both_ways)
            .owning("sip-h iax-h"),
        gate(&OFFICE).serial(a_failed_trunk_is_skipped_but_a_busy_callee_is_final),
        full(&OFFICE).once(a_number_may_be_written_with_dots_and_dashes),
        full(&OFFICE).once(channel_limits_hold_across_servers_and_transfers),
        full(&OFFICE)
            .once(bad_input_names_the_record_and_the_remedy)
            .owning("mute homeless"),
    ]
}

fn sip_and_iax2_accounts_report_a_wrong_password_then_carry_calls_both_ways(t: &Roles<'_>) -> Result<()> {
    let (far, wrong) = (&t.far.name, password(t, "wrong")?);
    let trunks = ["sip", "iax"].map(|provider| format!("{provider}-{far}"));
    for trunk in &trunks {
        t.run(&format!(
            "trunk add {trunk} --provider {} --node {far} --username {trunk} {wrong} --register",
            &trunk[..3]
        ))?;
    }
    let (public, ann) = (Public::new(t.lab)?, t.user("ann", t.near, "")?);
    let did = did(t, &format!("--to {} --caller-id", ann.id))?;
    for trunk in &trunks {
        reaches(t, trunk, "rejected")?;
        contains(
            &t.run("status")?,
            &format!("fed-node trunk set {trunk} --password-file"),
        )?;
        t.run(&format!("trunk set {trunk} {}", password(t, PASSWORD)?))?;
    }
    for (trunk, dial) in trunks
        .iter()
        .zip([format!("PJSIP/{did}@sip-{far}"), format!("IAX2/iax-{far}/{did}")])
    {
        let prefix = route(t, &format!("--trunk {trunk} --prepend +49"))?;
        reaches(t, trunk, "registered")?;
        public.receives(
            ann.call(&format!("{prefix}30123"))?,
            &ann.phone,
            &format!("{trunk} +4930123 +{did}"),
        )?;
        public.reaches(&dial, &ann)?;
    }
    let (_, metrics) = http_request(&t.far.namespace, 7402, "GET", "/metrics", None)?;
    contains(&metrics, &format!("fed_trunk_registered{{trunk=\"iax-{far}\"}} 1"))?;
    let registered = "SELECT trunk FROM trunk_health WHERE state = 'registered' AND owner";
    contains(&t.far.node()?.run(&["sql", registered])?, &format!("iax-{far}"))?;
    let shown = [
        t.run("trunk list")?,
        t.run("trunk export")?,
        t.run("status")?,
        t.run("audit list")?,
        t.far.node()?.said()?,
    ]
    .concat();
    ensure!(
        !shown.contains(PASSWORD) && t.far.asterisk.log_lines(PASSWORD)? == 0,
        "the password was printed"
    );
    Ok(())
}

fn a_failed_trunk_is_skipped_but_a_busy_callee_is_final(t: &Roles<'_>) -> Result<()> {
    let (public, first, near) = (Public::new(t.lab)?, Scripted::new(t, &[t.far], "")?, &t.near.name);
    let number = route(
        t,
        &format!("--trunk {} --trunk {near} --caller-id 1555XXXX", first.trunk),
    )? + "30123";
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let explained = t.run(&format!("route {number} --from {} --explain", ann.id))?;
    contains(
        &explained,
        &format!("attempt 2: trunk {near} at {near}, caller ID 1555{}", ann.number),
    )?;
    let redirect = Behaviour::Redirect("PJSIP/900%40fed-line-h1", t.far.sip());
    for (user, failure) in [
        (&ann, Behaviour::Refuse(503)),
        (&bob, Behaviour::Refuse(403)),
        // Dial can return before or after Asterisk has recorded the 302.
        (&ann, redirect),
        (&bob, redirect),
        (&ann, redirect),
    ] {
        first.phone.behave(failure);
        public.receives(
            user.call(&number)?,
            &user.phone,
            &format!("{near} 30123 1555{}", user.number),
        )?;
    }
    ensure!(
        first.phone.invites() == 5,
        "the first trunk got {} calls",
        first.phone.invites()
    );
    for (sent, heard) in [(486, 486), (603, 486), (404, 404), (480, 480)] {
        first.phone.behave(Behaviour::Refuse(sent));
        for user in [&ann, &bob] {
            refused(user.call(&number)?, heard).with_context(|| format!("{sent} for {}", user.id))?;
        }
    }
    first.phone.behave(Behaviour::BusyWithReason);
    refused(bob.call(&number)?, 486).context("with a Reason header")?;
    Ok(())
}

fn a_number_may_be_written_with_dots_and_dashes(lab: &mut Lab) -> Result<()> {
    let public = Public::new(lab)?;
    for t in [&Roles::new(lab, 0, 1), &Roles::new(lab, 1, 0)] {
        let (ann, name) = (t.user("ann", t.near, "")?, t.number());
        t.run(&format!("outbound-route add {name} --pattern 0{name}XXXX --trunk h1"))?;
        eventually(DEADLINE, || {
            contains(
                &t.near.asterisk.cli("dialplan show fed-extensions")?,
                &format!("_0{name}XXXX"),
            )
        })?;
        t.near.wait_short_path(DEADLINE)?;
        for dialled in [format!("0.{name}.12.34"), format!("0{name}-123.4")] {
            public.receives(ann.call(&dialled)?, &ann.phone, &format!("h1 0{name}1234"))?;
        }
        refused(ann.call(&format!("0{name}.12345"))?, 404)?;
        refused(ann.call("4321")?, 404)?;
    }
    Ok(())
}

fn channel_limits_hold_across_servers_and_transfers(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let provider = Scripted::new(t, &[t.near, t.far], "--max-channels 1")?;
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cat", t.third, "")?,
    );
    let (prefix, did) = (
        route(t, &format!("--trunk {}", provider.trunk))?,
        did(t, &format!("--to {}", bob.id))?,
    );
    let number = format!("{prefix}30123");

    let mut first = ann.connect(&number)?;
    // Asterisk transfers only a call that is bridged.
    first.rtp().wait_voice(&provider.phone, DEADLINE)?;
    first.transfer(&format!("sip:{}@{}", cat.number, t.near.ip))?;
    let transferred = cat.incoming()?;
    transferred.rtp().wait_voice(&provider.phone, DEADLINE)?;
    refused(bob.call(&number)?, 503)?;
    refused(provider.phone.call(t.far.sip(), &did)?, 486)?;

    t.run(&format!("trunk set {} --max-channels 0", provider.trunk))?;
    t.run(&format!("outbound-route set {prefix} --max-channels 2"))?;
    applied(t)?;
    let mut rivals = vec![ann.call(&number)?, bob.call(&number)?];
    rivals.retain_mut(|call| call.wait_answer(DEADLINE).is_ok());
    ensure!(rivals.len() <= 1, "both calls got the last channel");
    transferred.hang_up()?;
    eventually(DEADLINE, || bob.connect(&number))?.hang_up()?;
    rivals.iter_mut().try_for_each(|call| call.hang_up())
}

fn bad_input_names_the_record_and_the_remedy(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    t.run(&format!("provider add mute --host {} --port 5999", lab.controls[0].ip))?;
    t.run("trunk add mute --provider mute --node h2")?;
    t.run("trunk add homeless --provider mute --zone nowhere")?;
    let ann = t.offline_user("ann", "")?;
    let (id, number, did) = (&ann.id, &ann.number, did(t, &format!("--to {}", ann.number))?);
    for (line, why) in [
        (
            "outbound-route add r --trunk h1 --pattern 0[".to_owned(),
            "pattern of outbound-route r".to_owned(),
        ),
        (
            format!("outbound-route add r --trunk h1 --pattern {number}"),
            format!("outbound-route r: {number} can never"),
        ),
        (
            format!("inbound-route add r --did {did} --to {id}"),
            format!("DID {did} is in use by inbound-route {did}"),
        ),
        (
            format!("inbound-route set {did} --time-zone Europe/Berln"),
            "unknown time zone".to_owned(),
        ),
        (
            format!("user remove {id} --yes"),
            format!("in use by inbound-route {did}"),
        ),
        ("provider remove mute --yes".to_owned(), "in use by trunk".to_owned()),
    ] {
        contains(&format!("{:#}", t.run(&line).err().context(line)?), &why)?;
    }
    reaches(t, "mute", "unreachable")?;
    let status = t.run("status")?;
    contains(&status, "trunk mute at h2: provider mute does not answer")?;
    contains(&status, "trunk homeless: no node")?;
    contains(&t.far.asterisk.endpoints()?.join(" "), "fed-line-mute")?;
    t.run("trunk remove mute --yes")?;
    eventually(DEADLINE, || {
        let endpoints = t.far.asterisk.endpoints()?;
        ensure!(!endpoints.iter().any(|name| name == "fed-line-mute"), "{endpoints:?}");
        Ok(())
    })?;
    eventually(DEADLINE, || lab.expect_no_drift(3))
}
