//! Private to fed-node: imports, exports, configuration files and `doctor`, as a client of a node. It promises no API.

#![allow(
    missing_docs,
    reason = "a private crate: `pub` only crosses to the other crates of fed-node"
)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test that cannot go on fails"))]
#![deny(
    clippy::print_stderr,
    reason = "a stderr that cannot be written would be a panic: talk! bears it"
)]

pub mod client;
pub mod configuration;
pub mod dialplan;
pub mod doctor;
pub mod engine;
pub mod features;
pub mod import;
pub mod job;
pub mod notes;
pub mod sheet;

#[cfg(test)]
#[allow(clippy::print_stderr, reason = "how much was tried is for whoever runs them")]
#[path = "../../../tests/fuzz/mod.rs"]
mod fuzzing;

#[cfg(test)]
#[path = "../../tests/texts/mod.rs"]
mod texts;
