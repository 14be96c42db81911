//! `chan_sip`, beside PJSIP and on the server without ARI.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Transport};

use super::support::{BOTH, DEADLINE, MODERN, OLD, User, evicted, fails_with, located, run, words};

pub(crate) fn a_phone_moves_between_drivers_and_calls_go_both_ways(lab: &mut Lab) -> Result<()> {
    let modules = lab.hosts[OLD].asterisk.cli("module show")?;
    ensure!(
        !modules.contains("res_pjsip") && !modules.contains("res_ari"),
        "{modules}"
    );
    let ann = User::at(lab, "2001", MODERN, "")?;
    let mut bob = User::at(lab, "2002", MODERN, "--technology sip")?;
    for (from, to, port) in [(MODERN, BOTH, Lab::CHAN_SIP_PORT), (BOTH, OLD, 5060)] {
        bob.register(lab, &lab.hosts[to], port)?;
        evicted(&lab.hosts[from], bob.id)?;
        ann.talks_to(&bob)?;
        bob.talks_to(&ann)?;
    }
    bob.is_refused("2888", 404)?;
    eventually(DEADLINE, || lab.expect_no_drift(3))?;
    bob.phone.unregister(bob.server)?;
    located(lab, bob.id, None)
}

pub(crate) fn a_ringing_call_follows_a_move_and_a_forward(lab: &mut Lab) -> Result<()> {
    let (ann, mut bob) = (User::at(lab, "2011", MODERN, "")?, User::at(lab, "2012", OLD, "")?);
    bob.phone.behave(Behaviour::Ring);
    let mut call = ann.call(bob.id)?;
    let first = bob.rung_by(ann.id)?;
    bob.phone.behave(Behaviour::Answer);
    bob.register(lab, &lab.hosts[BOTH], 5060)?;
    first.wait_cancel(DEADLINE)?;
    call.wait_answer(DEADLINE)?;
    call.hang_up()?;

    let away = User::at(lab, "2013", OLD, "")?;
    away.phone.behave(Behaviour::Redirect(bob.id, away.server));
    ann.connect(away.id)?.rtp().wait_voice(&bob.phone, DEADLINE)
}

pub(crate) fn changes_reach_a_cached_peer(lab: &mut Lab) -> Result<()> {
    let (ann, bob) = (User::at(lab, "2021", OLD, "")?, User::at(lab, "2922", OLD, "")?);
    ann.talks_to(&bob)?;
    run(lab, "user set 2021 --service-class local")?;
    run(lab, "user set 2922 --number 2022")?;
    eventually(DEADLINE, || ann.connect("2022"))?;
    ann.is_refused(bob.id, 403)?;
    // The change has kept the registration.
    bob.connect(ann.id)?;

    lab.hosts[OLD]
        .node()?
        .run_with_input(&words("device set 2021 --password-stdin"), "another")?;
    eventually(DEADLINE, || fails_with(ann.phone.register(ann.server), "403"))?;
    lab.phone(ann.id, "another", Transport::Udp)?.register(ann.server)?;
    run(lab, "user remove 2021 --yes")?;
    evicted(&lab.hosts[OLD], ann.id)?;
    bob.is_refused(ann.id, 404)
}

pub(crate) fn a_tcp_phone_rings_after_a_change_and_a_restart_of_fed_node(lab: &mut Lab) -> Result<()> {
    let (ann, mut bob) = (User::at(lab, "2051", MODERN, "")?, User::at(lab, "2052", OLD, "")?);
    bob.phone.unregister(bob.server)?;
    bob.phone = lab.phone_of(bob.id, Transport::Tcp)?;
    bob.register(lab, &lab.hosts[OLD], 5060)?;
    ann.talks_to(&bob)?;
    run(lab, "user set 2052 --name Renamed")?;
    eventually(DEADLINE, || {
        let peer = lab.hosts[OLD].asterisk.cli("sip show peer 2052")?;
        ensure!(peer.contains("Renamed"), "{peer}");
        Ok(())
    })?;
    ann.talks_to(&bob).context("after a change")?;
    lab.hosts[OLD].node_mut()?.kill()?;
    located(lab, bob.id, None)?;
    lab.hosts[OLD].restart_node()?;
    located(lab, bob.id, Some(&lab.hosts[OLD]))?;
    ann.talks_to(&bob).context("after a restart")
}

pub(crate) fn bad_settings_are_refused_with_a_remedy(lab: &mut Lab) -> Result<()> {
    fails_with(run(lab, "asterisk-config --drivers iax2"), "add pjsip or sip")?;
    fails_with(run(lab, "asterisk-config --provisioning push"), "need realtime")?;
    for (file, line, remedy) in [
        (
            "extconfig.conf",
            "[settings](+)\nsippeers => odbc,asterisk",
            "already maps sippeers",
        ),
        ("sip.conf", "[general](+)\nallowguest=yes", "set it to no"),
    ] {
        let path = lab.hosts[OLD].asterisk.etc().join(file);
        let before = std::fs::read_to_string(&path)?;
        std::fs::write(&path, format!("{before}\n{line}\n"))?;
        let refused = fails_with(run(lab, "asterisk-config --write"), remedy);
        std::fs::write(&path, before)?;
        refused?;
    }
    Ok(())
}

pub(crate) fn local_calls_survive_fed_node_and_bindings_return(lab: &mut Lab) -> Result<()> {
    let (ann, mut bob) = (User::at(lab, "2041", OLD, "")?, User::at(lab, "2042", OLD, "")?);
    let cat = User::at(lab, "2043", MODERN, "")?;
    bob.phone.unregister(bob.server)?;
    located(lab, bob.id, None)?;
    lab.hosts[OLD].node_mut()?.kill()?;
    located(lab, ann.id, None)?;
    lab.hosts[OLD].asterisk.kill()?;
    lab.hosts[OLD].restart_asterisk()?;
    let local = bob.phone.register(bob.server).and_then(|_| bob.talks_to(&ann));
    lab.hosts[OLD].restart_node()?;
    local?;
    for user in [&ann, &bob] {
        located(lab, user.id, Some(&lab.hosts[OLD]))?;
    }
    cat.talks_to(&bob)?;
    bob.register(lab, &lab.hosts[MODERN], 5060)?;
    evicted(&lab.hosts[OLD], bob.id)
}
