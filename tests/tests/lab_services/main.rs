//! The services, with their parties on different servers and Asterisk 16 and 22 in both roles.

mod audio;
mod browser;
mod classes;
mod codes;
mod console;
mod desks;
mod fax;
mod groups;
mod http;
mod interest;
mod lamps;
mod office;
mod parking;
mod phone;
mod pickup;
mod queues;
mod records;
mod rooms;
mod sql;
mod support;
mod texts;
mod voicemail;

use std::process::ExitCode;

use fed_tests::lab::cases::{self, Case};
use fed_tests::lab::{Lab, Provisioning, Version};

const CASES: &[&[Case]] = &[
    phone::CASES,
    interest::CASES,
    audio::CASES,
    fax::CASES,
    http::CASES,
    classes::CASES,
    codes::CASES,
    console::CASES,
    desks::CASES,
    groups::CASES,
    queues::CASES,
    rooms::CASES,
    lamps::CASES,
    pickup::CASES,
    parking::CASES,
    texts::CASES,
    sql::CASES,
    voicemail::CASES,
    // The cases that kill or isolate a server run last.
    audio::DESTRUCTIVE,
    classes::DESTRUCTIVE,
    console::DESTRUCTIVE,
    desks::DESTRUCTIVE,
    queues::DESTRUCTIVE,
    rooms::DESTRUCTIVE,
    lamps::DESTRUCTIVE,
    parking::DESTRUCTIVE,
    sql::DESTRUCTIVE,
    voicemail::DESTRUCTIVE,
];

fn main() -> ExitCode {
    cases::main(start, &CASES.concat())
}

fn start() -> anyhow::Result<Lab> {
    let mut lab = Lab::start_with_labelled_prompts(&[Version::V22, Version::V16, Version::V22])?;
    lab.set_provisioning(2, Provisioning::Realtime)?;
    lab.hosts[0].node()?.run(&["feature-codes", "add", "default"])?;
    Ok(lab)
}
