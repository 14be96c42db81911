//! A server that was removed while it was down.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};

use super::{is_saved, route};
use crate::support::carrier::{PASSWORD, Public, contains, password, reaches};
use crate::support::{DEADLINE, Roles, isolate, no_channels};

const REMOVED: usize = 1;

pub(super) fn a_removed_server_carries_emergency_calls_until_it_learns_and_never_registers_again(
    lab: &mut Lab,
) -> Result<()> {
    let (t, public) = (&Roles::new(lab, 0, REMOVED), Public::new(lab)?);
    t.run(&format!(
        "trunk add sos-h2 --provider sip --node h2 --username sos-h2 {} --register --caller-id 15550202",
        password(t, PASSWORD)?
    ))?;
    reaches(t, "sos-h2", "registered")?;
    let (number, bob) = (route(t, &["sos-h2"])?, t.user("bob", t.far, "")?);
    for text in ["sos-h2", &number, &bob.id] {
        is_saved(t.far, text)?;
    }
    lab.hosts[REMOVED].node_mut()?.process()?.stop(DEADLINE)?;
    eventually(DEADLINE, || lab.hosts[0].node()?.run(&["leave", "h2", "--yes"]))?;

    // It cannot tell its removal from a partition.
    isolate(lab, REMOVED)?;
    let host = &mut lab.hosts[REMOVED];
    boot(host)?;
    eventually(DEADLINE, || contains(&registrations(host)?, " Registered"))?;
    eventually(DEADLINE, || bob.phone.register(bob.server))?;
    public.receives(bob.call(&number)?, &bob.phone, &format!("sos-h2 {number} 15550202"))?;
    ensure!(host.node_mut()?.is_running(), "it has stopped without an answer");

    lab.network.heal()?;
    has_withdrawn(&mut lab.hosts[REMOVED]).context("after the partition")?;
    ensure!(bob.phone.register(bob.server).is_err());

    isolate(lab, REMOVED)?;
    let host = &mut lab.hosts[REMOVED];
    boot(host)?;
    has_withdrawn(host).context("at the next start, when no member answers")
}

fn boot(host: &mut Host) -> Result<()> {
    host.asterisk.kill()?;
    host.restart_asterisk()?;
    host.node_mut()?.start()
}

fn registrations(host: &Host) -> Result<String> {
    host.asterisk.cli("pjsip show registrations")
}

fn has_withdrawn(host: &mut Host) -> Result<()> {
    let node = host.node_mut()?;
    eventually(DEADLINE, || (!node.is_running()).then_some(()).context("it still runs"))?;
    contains(&node.said()?, "was removed from the cluster")?;
    // Asterisk's loader has ended.
    no_channels(&[host])?;
    let saved = fs::read_dir(host.asterisk.realtime_folder().join("standby"))?.count();
    let registered = registrations(host)?;
    ensure!(
        saved == 0 && !registered.contains("sos-h2"),
        "{saved} files; {registered}"
    );
    Ok(())
}
