//! The command line. [`program`] dispatches, [`args`] and [`help`] define the syntax, [`commands`] call the client API,
//! and [`output`] prints.

mod access;
pub(crate) mod args;
mod bans;
mod batches;
mod bearer;
mod change;
mod client;
pub(crate) mod commands;
mod device_options;
mod dialplan;
mod help;
mod nodes;
mod notes;
mod output;
mod pages;
mod password;
pub(crate) mod process;
mod program;
mod ready;
mod records;
mod reference;
mod sheet;
mod sites;
mod views;

pub(crate) use access::default_server;
pub use access::{Access, Server};
pub use args::{
    AsteriskConfigArgs, BundleArgs, CheckCommand, Cli, Command, DebugCommand, DevArgs, DoctorArgs, EventsArgs,
    ExplainArgs, ImportArgs, InitArgs, JoinArgs, LogsArgs, Output, PerfArgs, RecoverArgs, RunArgs, TopArgs,
};
pub use bearer::Bearer;
pub use change::Intent;
pub(crate) use change::{ChangeView, change_summary, tell_made};
pub use client::{Api, Client};
#[cfg(test)]
pub(crate) use commands::status_fixture;
pub use commands::{Compared, dispatch};
pub(crate) use commands::{all_devices, all_nodes, all_users, compare, leads_somewhere, realm};
pub use fed_node_base::{EXIT_CODES, Exit, Failure, Outcome};
#[cfg(test)]
pub(crate) use nodes::tests as testing;
pub(crate) use nodes::{id_of_node, name_of_node};
pub(crate) use output::fields;
pub use output::{Show, emit, print};
pub use password::ha1;
pub(crate) use password::prompt;
pub use program::{command, execute};
pub(crate) use ready::{changed, wait_for_asterisks};
