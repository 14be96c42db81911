//! A federation in the middle of its upgrade from a released commit.
//!
//! | Host | Asterisk | Program | Stanzas |
//! | --- | --- | --- | --- |
//! | h1 | 22 | old | old |
//! | h2 | 16 | current | old |
//! | h3 | 22 | current | current |

use std::path::Path;
use std::process::Command;
use std::{fs, panic, thread};

use anyhow::{Result, ensure};
use fed_tests::lab::{Host, Lab, Setup, Version, checkout, fed_node_binary, finish};

use super::services;
use crate::runner::{Case, Slot, full};
use crate::support::carrier::connect;
use crate::support::{DEADLINE, Roles};
use crate::topologies::Topology;

/// The releases that have services.
static RELEASES: [Topology; 3] = [
    Topology {
        name: "8137379",
        start: || start("8137379"),
    },
    Topology {
        name: "3f22859",
        start: || start("3f22859"),
    },
    Topology {
        name: "956eeb9a",
        start: || start("956eeb9a"),
    },
];

pub(crate) fn cases() -> Vec<Case> {
    let from = |release: &'static Topology| {
        let cases = [
            in_each_direction(full(release), services::a_call_is_answered_and_follows_a_302),
            in_each_direction(full(release), services::a_group_rings_and_overflows),
            in_each_direction(full(release), services::a_queue_connects_and_overflows),
            in_each_direction(full(release), services::a_room_asks_for_its_pin),
            in_each_direction(full(release), services::voicemail_is_left_and_heard),
            in_each_direction(full(release), services::a_call_is_picked_up_and_pulled),
            in_each_direction(full(release), services::a_parked_call_is_retrieved),
            in_each_direction(full(release), services::a_feature_code_takes_effect),
            in_each_direction(
                full(release),
                services::a_trunk_carries_calls_both_ways_within_the_class,
            ),
        ];
        cases.map(|mut case| {
            case.name = case.name.replace("services", &format!("from_{}", release.name));
            case
        })
    };
    let mut cases = Vec::from_iter(RELEASES.iter().flat_map(from));
    cases.push(
        full(&RELEASES[1])
            .once(services::new_columns_and_call_events_allow_for_an_earlier_release)
            .consuming(),
    );
    cases
}

fn in_each_direction(slot: Slot, body: impl Fn(&Roles<'_>) -> Result<()> + Send + Sync + 'static) -> Case {
    slot.adapt(body, |lab, body| run(lab, body))
}

/// Runs a case between the old node and each of the others, with both directions at the same time.
fn run(lab: &Lab, case: &(impl Fn(&Roles<'_>) -> Result<()> + Sync)) -> Result<()> {
    let direction = |near, far| {
        let t = Roles::new(lab, near, far);
        case(&t).map_err(|why| format!("near {}, far {}: {why:#}", t.near.name, t.far.name))
    };
    let both_directions = |other| {
        thread::scope(|scope| {
            let reversed = scope.spawn(move || direction(other, 0));
            [
                direction(0, other),
                reversed.join().unwrap_or_else(|why| panic::resume_unwind(why)),
            ]
        })
    };
    let failures: Vec<_> = [1, 2]
        .into_iter()
        .flat_map(both_directions)
        .filter_map(Result::err)
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n    "));
    Ok(())
}

fn start(commit: &str) -> Result<Lab> {
    let old = finish(Command::new(checkout().join("scripts/older")).arg(commit))?;
    let (old, hosts) = (
        Path::new(old.trim()),
        [Version::V22, Version::V16, Version::V22].map(Setup::labelled),
    );
    let mut lab = connect(Lab::start_with_program(&hosts, old)?)?;
    upgrade(&mut lab).inspect_err(|_| lab.keep_logs())?;
    Ok(lab)
}

fn upgrade(lab: &mut Lab) -> Result<()> {
    for host in &mut lab.hosts[1..] {
        let node = host.node_mut()?;
        node.process()?.stop(DEADLINE)?;
        node.set_program(&fed_node_binary()?)?;
        host.restart_node()?;
    }
    let rewritten = &mut lab.hosts[2];
    rewritten.node()?.run(&["asterisk-config", "--write"])?;
    rewritten.asterisk.kill()?;
    rewritten.restart_asterisk()?;
    lab.wait_healthy(DEADLINE)?;
    lab.hosts[2].wait_short_path(DEADLINE)?;

    // Without this check, a wrong program would let every case pass on a federation of one version.
    let current = stamp(&lab.hosts[2])?;
    let found = lab
        .hosts
        .iter_mut()
        .map(|host| Ok((is_current(host)?, stamp(host)? == current)));
    let found = found.collect::<Result<Vec<_>>>()?;
    ensure!(
        found == [(false, false), (true, false), (true, true)],
        "unexpected versions, as (program is current, stanzas are): {found:?}"
    );
    Ok(())
}

fn is_current(host: &mut Host) -> Result<bool> {
    let running = fs::metadata(format!("/proc/{}/exe", host.node_mut()?.process()?.pid()))?;
    Ok(running.len() == fs::metadata(fed_node_binary()?)?.len())
}

/// The line with the revision of its stanzas, which the first releases lack.
fn stamp(host: &Host) -> Result<Option<String>> {
    let text = fs::read_to_string(host.asterisk.etc().join("extensions.conf"))?;
    let line = text.lines().find(|line| line.starts_with("; Stanzas, revision"));
    Ok(line.map(str::to_owned))
}
