//! The features that an office sets up, from sounds and menus to recordings, and the short call path, with
//! Asterisk 16 and 22 in both roles.

mod blocklists;
#[path = "../lab_services/browser.rs"]
mod browser;
#[allow(dead_code, reason = "lab_trunks uses all of it")]
#[path = "../lab_trunks/carrier.rs"]
mod carrier;
mod console;
mod extensions;
mod mailboxes;
mod menus;
mod mobiles;
mod music;
#[allow(dead_code, reason = "lab_services uses all of it")]
#[path = "../lab_services/office.rs"]
mod office;
mod paging;
mod parties;
mod queues;
mod recordings;
mod records;
mod rooms;
mod schedules;
mod sounds;
#[allow(dead_code, reason = "lab_services uses all of it")]
#[path = "../lab_services/support.rs"]
mod support;
mod tables;

use std::process::ExitCode;

use anyhow::Result;
use fed_tests::lab::cases::{self, Case};
use fed_tests::lab::{Lab, Provisioning};
use parties::no_call_is_left_behind;

const CASES: &[&[Case]] = &[
    menus::CASES,
    schedules::CASES,
    sounds::CASES,
    music::CASES,
    mailboxes::CASES,
    extensions::CASES,
    queues::CASES,
    rooms::CASES,
    paging::CASES,
    mobiles::CASES,
    blocklists::CASES,
    recordings::CASES,
    console::CASES,
    support::cases![once no_call_is_left_behind],
    // The cases that kill or isolate a server run last.
    recordings::DESTRUCTIVE,
    music::DESTRUCTIVE,
    extensions::DESTRUCTIVE,
    sounds::DESTRUCTIVE,
];

fn main() -> ExitCode {
    cases::main(start, &CASES.concat())
}

fn start() -> Result<Lab> {
    let mut lab = carrier::start()?;
    lab.set_provisioning(2, Provisioning::Realtime)?;
    for host in &lab.hosts {
        std::fs::write(host.asterisk.etc().join("cdr.conf"), "[general]\nenable=yes\n")?;
        host.asterisk.cli("module reload cdr")?;
    }
    Ok(lab)
}
