//! Two homes that release 956eeb9a has adopted, at each step of a rolling upgrade.
//!
//! The gate builds no older commit. Its check that emergency routes outlast an upgrade is in the survey's unit tests.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use fed_tests::lab::{Lab, checkout, fed_node_binary, finish};

use super::site::{Site, dialable, join_with, reaches, run, visit};
use crate::support::DEADLINE;

fn check(lab: &Lab) -> Result<()> {
    let [mut one, mut two] = Site::both(lab)?;
    ["102", "202"]
        .into_iter()
        .try_for_each(|number| dialable(lab, number))?;
    reaches(&one.first, "202", &two.second, "101")?;
    reaches(&two.first, "102", &one.second, "201")?;
    one.goes_out(one.first.call("911")?, &one.first.phone, "555x0901")?;

    visit(lab, &mut one.first, 1)?;
    visit(lab, &mut two.first, 0)?;
    reaches(&one.second, "101", &one.first, "102")?;
    reaches(&two.second, "201", &two.first, "202")?;
    for (site, visitor) in [(&two, &one.first), (&one, &two.first)] {
        site.goes_out(visitor.call("911")?, &visitor.phone, "555x0000")
            .with_context(|| format!("the emergency call of the visitor {}", visitor.id))?;
    }
    visit(lab, &mut one.first, 0)?;
    visit(lab, &mut two.first, 1)
}

pub(super) fn homes_of_956eeb9a_work_at_each_step(lab: &mut Lab) -> Result<()> {
    let old = finish(Command::new(checkout().join("scripts/older")).arg("956eeb9a"))?;
    join_with(lab, Path::new(old.trim()))?;
    check(lab).context("before the upgrade")?;
    for at in 0..2 {
        let host = &mut lab.hosts[at];
        let node = host.node_mut()?;
        node.process()?.stop(DEADLINE)?;
        node.set_program(&fed_node_binary()?)?;
        host.restart_node()?;
        lab.wait_healthy(DEADLINE)?;
        check(lab).with_context(|| format!("with the new program at host {at}"))?;
    }
    for (at, host) in lab.hosts.iter().enumerate() {
        run(host, "asterisk-config --write")?;
        host.asterisk.cli("dialplan reload")?;
        check(lab).with_context(|| format!("with the new stanzas at host {at}"))?;
    }
    Ok(())
}
