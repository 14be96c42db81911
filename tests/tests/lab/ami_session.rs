//! The one AMI session that call records, bans, lamps and trunks share, while an administrator changes `manager.conf`.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Phone, Transport};
use serde_json::json;

use crate::runner::{Case, full, gate};
use crate::support::carrier::contains;
use crate::support::office::shows;
use crate::support::parties::hear_each_other;
use crate::support::sql::{expect, wait_for_ami};
use crate::support::{DEADLINE, Roles, append_config, no_channels};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE)
            .once(records_lamps_and_bans_outlast_a_reload_that_adds_headers_to_events)
            .consuming(),
        full(&OFFICE).once(a_restored_permission_takes_effect_without_a_restart),
    ]
}

/// More than the default policy allows.
const GUESSES: usize = 35;

fn replace(lab: &Lab, host: &Host, from: &str, to: &str) -> Result<()> {
    lab.own("manager.conf");
    let file = host.asterisk.etc().join("manager.conf");
    let text = fs::read_to_string(&file)?;
    contains(&text, from)?;
    fs::write(file, text.replacen(from, to, 1))?;
    host.asterisk.cli("manager reload").map(drop)
}

/// The read and write permissions of the only session, as bit masks.
fn permissions(host: &Host) -> Result<Vec<String>> {
    let sessions = host.asterisk.cli("manager show connected")?;
    contains(&sessions, "\n1 users connected")?;
    let session = sessions.lines().find(|line| line.contains("127.0.0.1"));
    let columns = session.context("no session")?.split_whitespace();
    Ok(columns.rev().take(2).map(str::to_owned).collect())
}

fn number_is_in_astdb(host: &Host, number: &str, is_there: bool) -> Result<()> {
    let command = format!("database get fed-variables FED_DEVICES_{number}");
    shows(host, &command, if is_there { "Value: " } else { "not found" })
}

fn a_guesser_is_banned(t: &Roles<'_>, host: &Host) -> Result<()> {
    let ann = t.offline_user("ann", "")?;
    let (place, ip) = t.lab.extra_place(&t.name("x"), t.lab.free_octet())?;
    for _ in 0..GUESSES {
        let phone = Phone::new(&place, ip, &ann.id, "guess", Transport::Udp)?;
        ensure!(phone.register(host.sip()).is_err(), "a wrong password is accepted");
    }
    eventually(DEADLINE, || contains(&t.run("ban list")?, &format!("{ip} ")))?;
    t.run(&format!("ban remove {ip} --yes")).map(drop)
}

/// The check for forged events depends on the order of their headers.
fn records_lamps_and_bans_outlast_a_reload_that_adds_headers_to_events(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    wait_for_ami(t)?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let lamp = ann.subscribe("dialog", &bob.number)?;
    let (mut call, answered) = (ann.connect(&bob.number)?, bob.incoming()?);
    lamp.wait_for("confirmed", DEADLINE)?;
    for host in [t.near, t.far] {
        let options = "\n[general]\ntimestampevents=yes\nchannelvars=FED_CALL,CALLERID(all)\n";
        replace(lab, host, "\n[general]\n", options)?;
        append_config(lab, host, "cdr_manager.conf", "[mappings](+)\nlinkedid => LinkedID\n")?;
        host.asterisk.cli("module reload cdr_manager.so")?;
        a_guesser_is_banned(t, host)?;
    }
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
    call.hang_up()?;
    lamp.wait_for("terminated", DEADLINE)?;
    let record = format!(
        "SELECT records, callee_device, call_outcome FROM cdr_calls WHERE caller_device = '{}'",
        ann.id
    );
    expect(t, &record, json!([[2, bob.id, "answered"]]))?;
    lab.hosts
        .iter()
        .try_for_each(|host| host.wait_one_ami_session(DEADLINE))?;
    no_channels(&[t.near, t.far])
}

fn a_restored_permission_takes_effect_without_a_restart(lab: &mut Lab) -> Result<()> {
    // Asterisk reports no error for a missing read class. Without `command`, a session cannot see any permission.
    for (at, missing, whole, reduced) in [
        (0, "read=security", "cdr,security,dtmf", "cdr,dtmf"),
        (1, "write=command", "config,command,reporting", "config,reporting"),
    ] {
        let all = eventually(DEADLINE, || permissions(&lab.hosts[at]))?;
        let removed = Roles::new(lab, 0, 1).offline_user("bob", "")?;
        number_is_in_astdb(&lab.hosts[at], &removed.number, true)?;
        replace(lab, &lab.hosts[at], whole, reduced)?;
        let node = lab.hosts[at].node_mut()?;
        node.process()?.stop(DEADLINE)?;
        node.start()?;
        let host = &lab.hosts[at];
        eventually(DEADLINE, || {
            contains(&host.node()?.said()?, &format!("the AMI user lacks {missing}"))
        })?;
        let t = &Roles::new(lab, 0, 1);
        t.run(&format!("user remove {} --yes", removed.id))?;
        let added = t.offline_user("cid", "")?;

        host.node()?.run(&["asterisk-config", "--write"])?;
        host.asterisk.cli("manager reload")?;
        eventually(DEADLINE, || {
            let now = permissions(host)?;
            ensure!(now == all, "{} has the permissions {now:?}, not {all:?}", host.name);
            Ok(())
        })?;
        lab.wait_healthy(DEADLINE)?;
        number_is_in_astdb(host, &removed.number, false)?;
        number_is_in_astdb(host, &added.number, true)?;
        a_guesser_is_banned(t, host)?;
    }
    Ok(())
}
