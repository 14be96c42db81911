//! The command line. [`table`] lists the commands, [`args`] and [`help`] define the released syntax and the help,
//! [`commands`] call the private crates and the client API, and [`output`] prints.

pub(crate) mod args;
mod change;
pub(crate) mod commands;
mod help;
mod output;
mod password;
pub(crate) mod process;
mod program;
mod reference;
mod table;
mod views;

pub use args::{
    AsteriskConfigArgs, BundleArgs, CheckCommand, Cli, Command, DebugCommand, DevArgs, DoctorArgs, EventsArgs,
    ExplainArgs, ImportArgs, InitArgs, JoinArgs, LogsArgs, Output, PerfArgs, RecoverArgs, RunArgs, TopArgs,
};
pub use change::Intent;
pub(crate) use change::{ChangeView, change_summary, tell_made};
pub use commands::dispatch;
pub use fed_node_admin::client::access::{Access, Server};
pub use fed_node_admin::client::bearer::Bearer;
pub use fed_node_admin::client::replicas::Compared;
pub use fed_node_admin::client::{Api, Client};
pub use fed_node_base::{EXIT_CODES, Exit, Failure, Outcome};
pub(crate) use output::fields;
pub use output::{Show, emit, print};
pub use password::ha1;
pub(crate) use password::prompt;
pub use program::command;
pub use table::execute;
