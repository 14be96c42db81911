//! Private to fed-node: the running node. It promises no API.
//!
//! [`run`] connects the cluster (fed-raft), the bridge and router (fed-ari) and the listeners.

#![allow(
    missing_docs,
    reason = "a private crate: `pub` only crosses to the other crates of fed-node"
)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test that cannot go on fails"))]
#![deny(
    clippy::print_stderr,
    reason = "a stderr that cannot be written would be a panic: talk! bears it"
)]

pub mod backup;
mod compat;
mod features;
pub mod run;
pub mod security;
pub mod server;
pub mod service;
pub mod telemetry;

#[cfg(test)]
#[allow(clippy::print_stderr, reason = "how much was tried is for whoever runs them")]
#[path = "../../../tests/fuzz/mod.rs"]
mod fuzzing;
