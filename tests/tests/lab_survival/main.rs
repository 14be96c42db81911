//! Calls in progress while a server dies, restarts or is cut off, with Asterisk 16 and 22 in each role.

mod bench;
mod conversation;
mod dead_server;
mod direct_media;
mod living_server;
#[allow(dead_code, reason = "lab_services uses all of it")]
#[path = "../lab_services/office.rs"]
mod office;
#[path = "../lab_services/records.rs"]
mod records;
mod restart;
#[allow(dead_code, reason = "lab_services uses all of it")]
#[path = "../lab_services/support.rs"]
mod support;

use fed_tests::lab::{Lab, Provisioning, Version, cases};

fn main() -> std::process::ExitCode {
    let ordinary = [
        restart::CASES,
        dead_server::CASES,
        living_server::CASES,
        direct_media::CASES,
    ];
    cases::main_with_stress(start, &ordinary.concat(), &[bench::CASES, restart::STRESS].concat())
}

fn start() -> anyhow::Result<Lab> {
    let mut lab = Lab::start_with_labelled_prompts(&[Version::V22, Version::V16, Version::V22])?;
    lab.set_provisioning(2, Provisioning::Realtime)?;
    Ok(lab)
}
