//! Private to fed-node: what its command line, administration and daemon share. It promises no API.

#![allow(
    missing_docs,
    reason = "a private crate: `pub` only crosses to the other crates of fed-node"
)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test that cannot go on fails"))]
#![deny(
    clippy::print_stderr,
    reason = "a stderr that cannot be written would be a panic: talk! bears it"
)]

pub mod address;
pub mod audio;
pub mod bucket;
pub mod child;
pub mod codes;
pub mod colour;
pub mod config;
pub mod datadir;
pub mod failure;
pub mod identity;
pub mod inspection;
pub mod install;
pub mod job;
pub mod latency;
pub mod records;
pub mod terminal;
pub mod text;
pub mod time;
pub mod voters;

pub use failure::{EXIT_CODES, Exit, Failure, Outcome};

#[cfg(test)]
#[allow(clippy::print_stderr, reason = "how much was tried is for whoever runs them")]
#[path = "../../../tests/fuzz/mod.rs"]
mod fuzzing;

#[cfg(test)]
#[path = "../../../tests/skip.rs"]
mod skip;
