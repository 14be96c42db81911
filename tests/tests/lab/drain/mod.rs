//! DNS, drains, moves and capacity.

mod capacity;
pub(crate) mod dns;
mod handover;
mod phones;

use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::lab::{Lab, Setup, Version};
use fed_tests::phone::{Phone, Transport};
use serde_json::Value;

use crate::runner::{Case, full, gate};
use crate::topologies::Topology;

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// Asterisk 22, 16, and 22 with the weight 300 in the zone West, which serve the domain `sip.test`.
pub(crate) static DRAIN: Topology = Topology { name: "drain", start };

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&DRAIN).once(capacity::a_plan_follows_its_arithmetic),
        full(&DRAIN).once(capacity::the_load_of_each_server_is_shown),
        gate(&DRAIN).once(dns::names_lead_to_servers_by_weight_and_zone),
        full(&DRAIN).once(dns::a_domain_is_served_only_while_it_exists),
        full(&DRAIN).once(phones::mistakes_are_refused_and_change_nothing),
        gate(&DRAIN)
            .once(phones::a_phone_that_has_left_a_drained_server_is_told_to_subscribe_again)
            .owning("h2 h3"),
        full(&DRAIN).once(phones::phones_that_do_not_follow_are_listed),
        full(&DRAIN)
            .once(phones::records_that_name_a_removed_node_are_reported_and_moved)
            .consuming(),
        gate(&DRAIN)
            .once(handover::a_drain_hands_over_a_queue_and_a_room)
            .owning("h2 h3"),
        full(&DRAIN)
            .once(phones::baresip_follows_a_drain_a_move_and_the_death_of_its_server)
            .consuming(),
    ]
}

fn start() -> Result<Lab> {
    let mut lab = Lab::start_federated(&[Version::V22, Version::V16, Version::V22].map(Setup::labelled))?;
    let third = lab.hosts[2].node_mut()?;
    third.process()?.stop(DEADLINE)?;
    third.add_flags(&["--node-weight", "300", "--node-zone", "West"]);
    third.start()?;
    lab.wait_healthy(DEADLINE)?;
    fails(&lab, "user move nobody --to h2", 3, "no domain is set")?;
    run(&lab, "domain add sip.test --ttl 1")?;
    Ok(lab)
}

/// Runs a command at h1 and returns its JSON.
pub(crate) fn run(lab: &Lab, line: &str) -> Result<Value> {
    lab.hosts[0].node()?.json(&line.split(' ').collect::<Vec<_>>())
}

fn id_of(lab: &Lab, node: &str) -> Result<String> {
    Ok(run(lab, &format!("node show {node}"))?["id"].to_string())
}

/// Expects an exit code and a text on stderr. Returns stdout.
pub(crate) fn fails(lab: &Lab, line: &str, code: i32, text: &str) -> Result<String> {
    let output = lab.hosts[0].node()?.try_run(&line.split(' ').collect::<Vec<_>>())?;
    ensure!(
        output.status.code() == Some(code) && String::from_utf8_lossy(&output.stderr).contains(text),
        "{line}: {output:?}"
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// A new user, whose phone is configured with one server's address.
pub(crate) fn user(lab: &Lab, id: &str, host: usize) -> Result<Phone> {
    lab.add_user(0, id, &[])?;
    lab.registered(id, Transport::Udp, host)
}
