//! A federation in the middle of its upgrade from 8137379.
//!
//! | Host | Asterisk | Program | Stanzas |
//! | --- | --- | --- | --- |
//! | h1 | 22 | old | old |
//! | h2 | 16 | current | old |
//! | h3 | 22 | current | current |

use std::path::PathBuf;
use std::{fs, panic, thread};

use anyhow::{Context, Result, ensure};
use fed_tests::lab::cases::Case;
use fed_tests::lab::{Host, Lab, Version, fed_node_binary};

use crate::carrier::connect;
use crate::parties::no_call_is_left_behind;
use crate::services;
use crate::support::{DEADLINE, Roles};

/// Cases named after their functions in [`services`], which run in all four directions.
macro_rules! in_each_direction {
    ($($name:ident),* $(,)?) => {
        &[
            $(Case { name: stringify!($name), body: |lab| run(lab, services::$name) },)*
            Case { name: "no_call_is_left_behind", body: no_call_is_left_behind },
        ]
    };
}

pub(crate) const CASES: &[Case] = in_each_direction![
    a_call_is_answered_and_follows_a_302,
    a_group_rings_and_overflows,
    a_queue_connects_and_overflows,
    a_room_asks_for_its_pin,
    voicemail_is_left_and_heard,
    a_call_is_picked_up_and_pulled,
    a_parked_call_is_retrieved,
    a_feature_code_takes_effect,
    a_trunk_carries_calls_both_ways_within_the_class,
];

/// Runs a case between the old node and each of the others, with both directions at the same time.
fn run(lab: &Lab, case: fn(&Roles<'_>) -> Result<()>) -> Result<()> {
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

pub(crate) fn start() -> Result<Lab> {
    let old = std::env::var_os("FED_OLD_BINARY").context("FED_OLD_BINARY must name the fed-node of 8137379")?;
    let versions = [Version::V22, Version::V16, Version::V22];
    let mut lab = connect(Lab::start_with_program(&versions, &PathBuf::from(old))?)?;
    upgrade(&mut lab).inspect_err(|_| lab.keep_logs())?;
    Ok(lab)
}

fn upgrade(lab: &mut Lab) -> Result<()> {
    for host in &mut lab.hosts[1..] {
        let node = host.node_mut()?;
        node.process()?.stop(DEADLINE)?;
        node.set_program(&fed_node_binary()?);
        host.restart_node()?;
    }
    let rewritten = &mut lab.hosts[2];
    rewritten.node()?.run(&["asterisk-config", "--write"])?;
    rewritten.asterisk.kill()?;
    rewritten.restart_asterisk()?;
    lab.wait_healthy(DEADLINE)?;
    lab.hosts[2].wait_short_path(DEADLINE)?;

    // Without this check, a wrong program would let every case pass on a federation of one version.
    let found = lab.hosts.iter().map(is_current).collect::<Result<Vec<_>>>()?;
    ensure!(
        found == [(false, false), (true, false), (true, true)],
        "unexpected versions, as (program is current, stanzas are current): {found:?}"
    );
    Ok(())
}

/// Whether the program and the stanzas have what 8137379 lacks.
fn is_current(host: &Host) -> Result<(bool, bool)> {
    let has_menus = host.node()?.try_run(&["menu", "--help"])?.status.success();
    let has_lookup = fs::read_dir(host.asterisk.etc())?
        .flatten()
        .any(|file| fs::read_to_string(file.path()).is_ok_and(|text| text.contains("[fed-lookup]")));
    Ok((has_menus, has_lookup))
}
