//! The `fed-node` program: its command line, and the released public paths.
//!
//! One `fed-node` runs beside each Asterisk. The work is done in four private crates, which `DESIGN.md` describes;
//! [`cli`] parses, calls them and prints.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test that cannot go on fails"))]
#![deny(
    clippy::print_stderr,
    reason = "a stderr that cannot be written would be a panic: talk! bears it"
)]

pub mod cli;
mod compat;

#[doc(hidden)]
pub use cli::process::main;
pub use compat::{
    address, api, backup, config, dev, diary, doctor, explain, founding, install, membership, metrics, owner, recovery,
    redirect, roster, run, security, talk,
};
pub use fed_node_base::datadir::temporary::give_way_to_an_interruption;
pub use fed_node_base::talk;
pub use fed_node_daemon::service::sql::worker::serve_if_sql_worker;

#[cfg(test)]
#[allow(clippy::print_stderr, reason = "how much was tried is for whoever runs them")]
#[path = "../../tests/fuzz/mod.rs"]
mod fuzzing;

#[cfg(test)]
#[path = "../tests/texts/mod.rs"]
mod texts;
