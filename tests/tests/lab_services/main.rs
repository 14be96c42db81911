//! The services, with their parties on different servers and Asterisk 16 and 22 in both roles.

mod lamps;
mod parking;
mod phone;
mod pickup;
mod support;
mod texts;

use std::process::ExitCode;

use fed_tests::lab::cases::{self, Case};
use fed_tests::lab::{Lab, Version};

const CASES: &[&[Case]] = &[
    phone::CASES,
    lamps::CASES,
    pickup::CASES,
    parking::CASES,
    texts::CASES,
    // The cases that kill or isolate a server run last.
    lamps::DESTRUCTIVE,
];

fn main() -> ExitCode {
    cases::main(
        || Lab::start_with_labelled_prompts(&[Version::V22, Version::V16, Version::V22]),
        &CASES.concat(),
    )
}
