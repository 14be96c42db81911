//! The node of a federation: configuration, wiring, client API and command line.
//!
//! One `fed-node` runs beside each Asterisk. [`run`] connects the cluster (fed-raft), the bridge and router (fed-ari)
//! and the listeners; [`cli`] is the command line, a client of the API.
//!
//! Modules form layers, and each imports only from those after it: `cli`, `run`, `server`, `service`, `backup` and
//! `install`, `security`, `datadir` and `telemetry`, `config`, `base`. `compat` keeps the released public paths.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test that cannot go on fails"))]
#![deny(
    clippy::print_stderr,
    reason = "a stderr that cannot be written would be a panic: talk! bears it"
)]

mod audio;
pub mod backup;
mod base;
pub mod cli;
mod compat;
pub mod config;
mod datadir;
pub mod install;
pub mod run;
pub mod security;
mod server;
mod service;
mod telemetry;

#[doc(hidden)]
pub use cli::process::main;
pub use compat::{
    address, api, dev, diary, doctor, explain, founding, membership, metrics, owner, recovery, redirect, roster, talk,
};
pub use datadir::temporary::give_way_to_an_interruption;
pub use service::sql::worker::serve_if_sql_worker;

#[cfg(test)]
#[allow(clippy::print_stderr, reason = "how much was tried is for whoever runs them")]
#[path = "../../tests/fuzz/mod.rs"]
mod fuzzing;

#[cfg(test)]
#[path = "../../tests/skip.rs"]
mod skip;

#[cfg(test)]
#[path = "../tests/texts/mod.rs"]
mod texts;
