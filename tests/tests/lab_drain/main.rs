//! DNS, drains, moves, capacity and phone provisioning, on h1 (Asterisk 22), h2 (16) and h3 (22).

mod capacity;
mod dns;
mod handover;
mod phones;
mod provisioning;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::lab::cases;
use fed_tests::lab::{Lab, Version};
use fed_tests::phone::{Phone, Transport};
use serde_json::Value;

const DEADLINE: Duration = Duration::from_secs(30);

fn main() -> ExitCode {
    let all = fed_tests::named_cases![
        capacity::a_plan_follows_its_arithmetic,
        capacity::the_load_of_each_server_is_shown,
        dns::names_lead_to_servers_by_weight_and_zone,
        dns::a_domain_is_served_only_while_it_exists,
        phones::mistakes_are_refused_and_change_nothing,
        phones::phones_that_do_not_follow_are_listed,
        phones::records_that_name_a_removed_node_are_reported_and_moved,
        handover::a_drain_hands_over_a_queue_and_a_room,
        provisioning::only_a_token_or_an_enrolment_gets_a_file_also_without_a_quorum,
        provisioning::each_desk_phone_registers_with_what_it_fetches_and_is_told_of_changes,
        provisioning::linphone_configures_itself_calls_and_follows_a_move,
        // Last, because it kills a server.
        phones::baresip_follows_a_drain_a_move_and_the_death_of_its_server,
    ];
    cases::main(start, all)
}

fn start() -> Result<Lab> {
    let mut lab = Lab::start_with_labelled_prompts(&[Version::V22, Version::V16, Version::V22])?;
    let third = lab.hosts[2].node_mut()?;
    third.process()?.stop(DEADLINE)?;
    third.start_with(&["--node-weight", "300", "--node-zone", "West"])?;
    lab.wait_healthy(DEADLINE)?;
    fails(&lab, "user move nobody --to h2", 3, "no domain is set")?;
    run(&lab, "domain add sip.test --ttl 1")?;
    Ok(lab)
}

/// Runs a command at h1 and returns its JSON.
fn run(lab: &Lab, line: &str) -> Result<Value> {
    lab.hosts[0].node()?.json(&line.split(' ').collect::<Vec<_>>())
}

fn id_of(lab: &Lab, node: &str) -> Result<String> {
    Ok(run(lab, &format!("node show {node}"))?["id"].to_string())
}

/// Expects an exit code and a text on stderr. Returns stdout.
fn fails(lab: &Lab, line: &str, code: i32, text: &str) -> Result<String> {
    let output = lab.hosts[0].node()?.try_run(&line.split(' ').collect::<Vec<_>>())?;
    ensure!(
        output.status.code() == Some(code) && String::from_utf8_lossy(&output.stderr).contains(text),
        "{line}: {output:?}"
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// A new user, whose phone is configured with one server's address.
fn user(lab: &Lab, id: &str, host: usize) -> Result<Phone> {
    lab.add_user(0, id, &[])?;
    lab.registered(id, Transport::Udp, host)
}
