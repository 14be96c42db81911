//! One object does not affect another.

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{CONTEXT, Lab, password_of};
use fed_tests::phone::Transport;

use super::support::{DEADLINE, call, get, path, put, run, wait_for_no_drift, wait_for_output, wait_for_value};

pub(crate) fn unreadable_endpoints_are_replaced_or_deleted_without_restarting_asterisk(lab: &mut Lab) -> Result<()> {
    for user in ["kept", "removed", "bystander"] {
        lab.add_user(0, user, &["--name", "Name"])?;
    }
    let kept = lab.registered("kept", Transport::Udp, 1)?;
    let removed = lab.registered("removed", Transport::Udp, 0)?;
    let bystander = lab.registered("bystander", Transport::Udp, 0)?;
    // Asterisk stores this name cut inside a character, and then cannot return the endpoint.
    let caller_id = format!("\"{}\" <1>", "я".repeat(44));
    let broken = [("allow", "ulaw"), ("callerid", caller_id.as_str())];
    for host in &lab.hosts {
        // `orphan` is what remains of a user that could not be removed; `foreign` is the administrator's.
        ensure!(put(host, "aor/orphan-fed", &[("max_contacts", "0")])? == 200);
        for id in ["kept", "removed", "orphan", "foreign"] {
            ensure!(put(host, &format!("endpoint/{id}"), &broken)? == 500);
        }
        wait_for_output(host, "drift --here", "endpoint kept cannot be read", true)?;
    }
    run(lab, "user remove removed --yes")?;
    for host in &mut lab.hosts {
        eventually(DEADLINE, || {
            ensure!(host.asterisk.ari("GET", &path("endpoint/removed"))?.0 == 404);
            Ok(())
        })?;
        ensure!(removed.register(host.sip()).is_err(), "a removed user registers");
        host.node_mut()?.kill()?;
        host.restart_node()?;
    }
    for host in &lab.hosts {
        wait_for_value(host, "endpoint/kept", "callerid", "\"Name\" <kept>")?;
        for (object, status) in [
            ("endpoint/orphan", 404),
            ("aor/orphan-fed", 404),
            ("endpoint/foreign", 500),
        ] {
            ensure!(host.asterisk.ari("GET", &path(object))?.0 == status, "{object}");
        }
    }
    lab.wait_healthy(DEADLINE)?;
    wait_for_no_drift(lab)?;
    call(&bystander, &lab.hosts[0], "kept", &[], &kept)?;
    call(&kept, &lab.hosts[1], "bystander", &[], &bystander)?;
    // The replaced endpoints still raise contact events.
    lab.register(&kept, 0)?;
    lab.register(&kept, 1).map(drop)
}

pub(crate) fn wizard_objects_coexist_with_the_federation(lab: &mut Lab) -> Result<()> {
    let wizards = format!(
        "[lobby]\ntype=wizard\naccepts_registrations=yes\naccepts_auth=yes\ninbound_auth/username=lobby\n\
         inbound_auth/password={}\nendpoint/context={CONTEXT}\nendpoint/allow=ulaw\naor/max_contacts=1\n\n\
         [carrier]\ntype=wizard\nremote_hosts=10.77.0.99\nendpoint/allow=ulaw\n",
        password_of("lobby")
    );
    for host in &mut lab.hosts {
        fs::write(host.asterisk.etc().join("pjsip_wizard.conf"), &wizards)?;
        host.node()?.run(&["asterisk-config", "--write"])?;
        host.asterisk.kill()?;
        // With Asterisk down its version is unknown, which must not undo the mappings.
        host.node()?.run(&["asterisk-config", "--write"])?;
        host.restart_asterisk()?;
    }
    lab.wait_healthy(DEADLINE)?;
    lab.add_user(0, "porter", &[])?;
    let lobby = lab.phone_of("lobby", Transport::Udp)?;
    for (at, host) in lab.hosts.iter().enumerate() {
        let porter = lab.registered("porter", Transport::Udp, 1 - at)?;
        host.asterisk.cli("module reload res_pjsip.so")?;
        lobby.register(host.sip())?;
        call(&lobby, host, "porter", &[], &porter)?;
        get(host, "identify/carrier-identify")?;
        get(host, &format!("endpoint/static{}", at + 1))?;
    }
    // A device of the same name neither overwrites nor deletes them.
    lab.add_user(0, "carrier", &[])?;
    for host in &lab.hosts {
        wait_for_output(host, "-o json status", "carrier", true)?;
    }
    run(lab, "user remove carrier --yes")?;
    for host in &lab.hosts {
        wait_for_output(host, "-o json status", "carrier", false)?;
        wait_for_value(host, "endpoint/carrier", "aors", "carrier")?;
        wait_for_value(host, "aor/carrier", "contact", "sip:10.77.0.99")?;
    }
    wait_for_no_drift(lab)
}
