//! What one call makes Asterisk do. The counts do not depend on the machine.

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::lab::{Host, Lab, Setup, Version};

use crate::runner::{Case, gate};
use crate::support::carrier::{contains, talk};
use crate::support::parties::{hear_each_other, speak_for};
use crate::support::{DEADLINE, Roles, User, no_channels};
use crate::topologies::{Topology, with_native_legs};

/// An Asterisk 22 with push provisioning and call records, which logs its steps.
const SERVER: Setup = Setup {
    call_records: true,
    ..Setup::labelled(Version::V22)
};
const QUIET: Setup = Setup {
    fewer_events: true,
    ..SERVER
};

static COUNTED: Topology = Topology {
    name: "counted",
    start: || with_native_legs(Lab::start_federated(&[SERVER, SERVER, QUIET])?),
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&COUNTED).once(a_call_stays_within_its_counts_beside_users_and_standing_calls),
        gate(&COUNTED)
            .once(another_client_of_ami_gets_its_events_back)
            .consuming(),
    ]
}

type Counts = [usize; 4];
const NAMES: [&str; 4] = ["dialplan steps", "AGI commands", "ARI requests", "queued tasks"];
// Lower these when a call gets cheaper.
const AT_CALLER: Counts = [11, 2, 0, 255];
const AT_CALLEE: Counts = [13, 3, 0, 260];
const AT_QUIET_CALLEE: Counts = [13, 3, 0, 170];
const WITHIN_SERVER: Counts = [15, 3, 0, 285];
const WITH_CLASS: Counts = [27, 6, 0, 320];

const USERS: usize = 100;
const STANDING: usize = 4;

/// The totals of [`NAMES`] since Asterisk started.
fn totals(host: &Host) -> Result<Counts> {
    let queues = host.asterisk.cli("core show taskprocessors")?;
    let of_events = queues.lines().filter(|line| line.starts_with("stasis/"));
    let tasks = of_events.filter_map(|line| line.split_whitespace().nth(1)?.parse::<usize>().ok());
    let log = fs::read(host.asterisk.etc().with_file_name("log").join("steps"))?;
    let log = String::from_utf8_lossy(&log);
    let count = |words: &[&str]| words.iter().map(|words| log.matches(words).count()).sum();
    Ok([
        count(&["Executing ["]),
        count(&["AGI Rx <<"]),
        // The others keep the link alive.
        count(&[" /ari/channels", " /ari/endpoints", " /ari/bridges"]),
        tasks.sum(),
    ])
}

fn native_bridges(host: &Host) -> Result<usize> {
    Ok(host.asterisk.cli("bridge show all")?.matches("native_rtp").count())
}

fn globals(host: &Host) -> Result<usize> {
    Ok(host.asterisk.cli("dialplan show globals")?.lines().count())
}

/// What a call of one and a half seconds adds at each server, where it must be bridged natively.
fn count(caller: &User, callee: &User, hosts: &[&Host]) -> Result<Vec<Counts>> {
    let read = |host: &&Host| Ok((native_bridges(host)?, totals(host)?));
    let before = hosts.iter().map(read).collect::<Result<Vec<_>>>()?;
    let (mut call, answered) = (caller.connect(&callee.number)?, callee.incoming()?);
    hear_each_other((&caller.phone, call.rtp()), (&callee.phone, answered.rtp()))?;
    speak_for(call.rtp(), 75)?;
    for (host, (bridges, _)) in hosts.iter().zip(&before) {
        ensure!(
            native_bridges(host)? > *bridges,
            "{} does not bridge the call natively",
            host.name
        );
    }
    call.hang_up()?;
    let added = |(host, (_, before)): (&&Host, (usize, Counts))| {
        fed_tests::eventually(DEADLINE, || {
            let channels = host.asterisk.cli("core show channels concise")?;
            ensure!(
                ![caller, callee].iter().any(|user| channels.contains(&user.id)),
                "{channels}"
            );
            Ok(())
        })?;
        let after = totals(host)?;
        Ok(std::array::from_fn(|index| after[index].saturating_sub(before[index])))
    };
    hosts.iter().zip(before).map(added).collect()
}

/// Takes the least of three calls, because timers and the RTCP of other calls queue tasks too.
fn excess(caller: &User, callee: &User, bounds: &[(&Host, Counts)]) -> Result<Vec<String>> {
    let hosts = Vec::from_iter(bounds.iter().map(|(host, _)| *host));
    let calls = (0..3)
        .map(|_| count(caller, callee, &hosts))
        .collect::<Result<Vec<_>>>()?;
    let mut excess = Vec::new();
    for (server, (host, most)) in bounds.iter().enumerate() {
        for (index, (name, most)) in NAMES.into_iter().zip(*most).enumerate() {
            let count = calls.iter().map(|call| call[server][index]).min().unwrap_or_default();
            // A count of zero where some are expected would mean that the log has changed its wording.
            if count > most || count < most / 2 {
                excess.push(format!(
                    "{count} {name} at {} for {}, bounded by {most}",
                    host.name, callee.id
                ));
            }
        }
    }
    Ok(excess)
}

fn a_call_stays_within_its_counts_beside_users_and_standing_calls(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let hosts = [t.near, t.far, t.third];
    for host in hosts {
        host.asterisk.cli("agi set debug on")?;
        host.asterisk.cli("ari set debug all on")?;
    }
    let before = globals(t.near)?;
    let rows = (0..USERS).map(|_| format!("{},{}\n", t.name("idle"), t.number()));
    let file = t.lab.folder().join("idle-users.csv");
    fs::write(
        &file,
        String::from_iter(["user,numbers\n".to_owned()].into_iter().chain(rows)),
    )?;
    t.run(&format!("user import {}", file.display()))?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (eve, fay) = (t.user("eve", t.near, "")?, t.user("fay", t.third, "")?);
    let class = t.name("class");
    t.run(&format!("class add {class} --allow X."))?;
    let gil = t.user("gil", t.near, &format!("--service-class {class}"))?;
    hosts.iter().try_for_each(|host| host.wait_short_path(DEADLINE))?;
    talk(ann.call(&bob.number)?, &ann.phone, &bob.phone)?;
    hosts.iter().try_for_each(|host| host.wait_one_ami_session(DEADLINE))?;
    let added = globals(t.near)?.saturating_sub(before);
    ensure!(added < USERS / 10, "{USERS} users have added {added} global variables");

    let (cat, dan) = (t.user("cat", t.near, "")?, t.user("dan", t.far, "")?);
    let connect = |_| anyhow::Ok((cat.connect(&dan.number)?, dan.incoming()?));
    let mut standing = (0..STANDING).map(connect).collect::<Result<Vec<_>>>()?;
    let excess = [
        excess(&ann, &bob, &[(t.near, AT_CALLER), (t.far, AT_CALLEE)])?,
        excess(&ann, &fay, &[(t.third, AT_QUIET_CALLEE)])?,
        excess(&ann, &eve, &[(t.near, WITHIN_SERVER)])?,
        excess(&gil, &bob, &[(t.near, WITH_CLASS)])?,
    ]
    .concat();
    standing.iter_mut().try_for_each(|(call, _)| call.hang_up())?;
    ensure!(excess.is_empty(), "{}", excess.join("; "));
    no_channels(&hosts)
}

fn another_client_of_ami_gets_its_events_back(lab: &mut Lab) -> Result<()> {
    let (node, etc) = (lab.hosts[2].node()?, lab.hosts[2].asterisk.etc());
    let read = |name| fs::read_to_string(etc.join(name));
    let said = |arguments: &[&str]| {
        let output = node.try_run(arguments)?;
        anyhow::Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    };
    let files = [
        ("manager.conf", read("manager.conf")?),
        ("stasis.conf", read("stasis.conf")?),
    ];
    node.run(&["asterisk-config", "--write"])?;
    contains(&read("stasis.conf")?, "\ndecline=ast_channel_varset_type")?;

    fs::write(
        etc.join("manager.conf"),
        format!("{}[panel]\nsecret=panel\n", files[0].1),
    )?;
    contains(
        &said(&["doctor"])?,
        "events are switched off, also for [panel] in manager.conf",
    )?;
    fs::write(etc.join("users.conf"), "[desk]\nhasmanager = yes\n")?;
    let refusal = said(&["asterisk-config", "--write", "--events", "used"])?;
    contains(
        &refusal,
        "would withhold events from [panel] in manager.conf, [desk] in users.conf",
    )?;
    contains(
        &said(&["asterisk-config", "--write"])?,
        "all events are switched on again",
    )?;
    let both = read("stasis.conf")? + &read("manager.conf")?;
    ensure!(
        !both.contains("\ndecline=") && !both.contains("\ndisabledevents"),
        "events stay off"
    );
    Ok(files
        .iter()
        .try_for_each(|(name, text)| fs::write(etc.join(name), text))?)
}
