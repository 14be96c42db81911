//! The command line: what can be asked, as clap types.

mod device;
mod map;
mod member;
mod operations;
mod plan;
mod rights;
mod user;

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use fed_node_admin::client::access::Access;

use crate::cli::commands::backup::BackupCommand;

pub(super) use device::{DeviceAddArgs, DeviceCommand, DeviceFields, DeviceSetArgs};
pub(super) use map::{DriftArgs, NodeCommand, RouteArgs, SettingCommand, WatchArgs};
pub(super) use member::LeaveArgs;
pub use member::{AsteriskConfigArgs, DevArgs, InitArgs, JoinArgs, RecoverArgs, RunArgs};
pub use operations::{
    BundleArgs, CheckCommand, DebugCommand, DoctorArgs, EventsArgs, ExplainArgs, LogsArgs, PerfArgs, TopArgs,
};
pub use plan::PlanCommand;
pub(super) use rights::{AuditCommand, TokenCommand, TokenCreateArgs};
pub use user::ImportArgs;
pub(super) use user::{PasswordArgs, UserAddArgs, UserCommand, UserFields, UserSetArgs};

/// Run many Asterisk servers as one phone system
#[derive(Debug, Parser)]
#[command(name = "fed-node", version, after_help = fed_node_base::EXIT_CODES)]
pub struct Cli {
    /// Configuration file [default: /etc/fed-node/fed-node.toml]
    #[arg(long, global = true, env = "FED_CONFIG", hide_env_values = true, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// The node to talk to.
    #[command(flatten)]
    pub access: Access,

    /// Output format: table (default) or json
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "table")]
    pub output: Output,

    /// Show what would change, without changing it
    #[arg(long, global = true)]
    pub dry_run: bool,

    /// Do not ask for confirmation
    #[arg(long, global = true)]
    pub yes: bool,

    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// How data is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text.
    Table,
    /// One JSON document, or one object per line for `watch`, `events` and `logs`.
    Json,
}

/// What to do.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "there is one, parsed once")]
pub enum Command {
    /// Create a new federation with this node as its first member
    Init(InitArgs),
    /// Initialize this node as a new member of a running federation
    Join(JoinArgs),
    /// Run the node until SIGTERM or Ctrl-C; before a restart, send SIGUSR2
    Run(RunArgs),
    /// Permanently remove a node from the federation
    Leave(LeaveArgs),
    /// Recover a surviving node after a permanent loss of quorum
    #[command(
        long_about = "Turn this node into a one-node federation after a majority of the voters is permanently \
            lost.\n\n\
            The node must be stopped. Shows what would be lost, and changes nothing without confirmation or --yes."
    )]
    Recover(RecoverArgs),
    /// Show the state of the federation; works without a quorum
    Status,
    /// Explain an error code, its causes and its fixes
    Explain(ExplainArgs),
    /// Check this host and the federation, and suggest fixes
    #[command(
        long_about = "Check this host, its Asterisk, its fed-node and the federation, and suggest fixes.\n\n\
            Uses this host's configuration and also works while the node is down. Prints no secrets.\n\
            Exits with 0, 9 (warnings) or 10 (failures)."
    )]
    Doctor(DoctorArgs),
    /// Place test calls, test a phone, measure latency or compare replicas
    #[command(subcommand)]
    Check(CheckCommand),
    /// Show cluster events: elections, outages and device moves
    Events(EventsArgs),
    /// Show the recent log of any node
    Logs(LogsArgs),
    /// Collect diagnostics for a support request
    #[command(subcommand)]
    Debug(DebugCommand),
    /// Show a live overview of the federation; press q to quit
    Top(TopArgs),
    /// Manage users
    #[command(subcommand)]
    User(UserCommand),
    /// Manage devices (phones)
    #[command(subcommand)]
    Device(DeviceCommand),
    /// Show where a user, device or number is registered
    Where {
        /// User id, device id, number or alias
        who: String,
    },
    /// List nodes, drain one for maintenance, or transfer the leadership
    #[command(subcommand)]
    Node(NodeCommand),
    /// Preview a membership change and its effect on fault tolerance
    #[command(subcommand)]
    Plan(PlanCommand),
    /// Apply a plan without confirmation, if the membership is unchanged
    Apply {
        /// Plan id, as printed by `plan`
        plan: String,
    },
    /// Show how a call would be routed
    Route(RouteArgs),
    /// Print changes of the map as they happen
    Watch(WatchArgs),
    /// Compare the map with the contacts and objects in each Asterisk
    Drift(DriftArgs),
    /// Manage federation-wide settings
    #[command(subcommand)]
    Setting(SettingCommand),
    /// Create, verify and restore encrypted backups
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Manage tokens for API clients and joining nodes
    #[command(
        subcommand,
        long_about = "Manage tokens for API clients and joining nodes.\n\n\
            reader     reads users, devices (without digests), registrations, nodes, non-secret settings and \
            changes\n\
            registrar  also reports registrations at one node that has no Asterisk\n\
            operator   also changes users, devices and notes (x- settings), checks drift and reads the audit log\n\
            admin      also manages tokens, settings, digests (export), backups, leadership and membership"
    )]
    Token(TokenCommand),
    /// Show or verify the audit log
    #[command(subcommand)]
    Audit(AuditCommand),
    /// Print or install the configuration that Asterisk needs
    AsteriskConfig(AsteriskConfigArgs),
    /// Print a configuration file with every key, its help and default
    ExampleConfig,
    /// Generate shell completions, man pages or reference pages
    #[command(hide = true)]
    Generate(super::reference::GenerateArgs),
    /// Run a local test federation with simulated Asterisks
    ///
    /// Commands on stdin register phones and kill or restart nodes; `help` lists them. Runs until `quit`, Ctrl-C or
    /// SIGTERM, even after stdin closes. If stdin is not a terminal and a command failed, the exit code is 1.
    Dev(DevArgs),
}

/// Reads a flag's value as a file's.
pub(super) fn boolean(text: &str) -> Result<bool, &'static str> {
    fed_node_base::records::fields::flag(text).ok_or("use true or false")
}

#[cfg(test)]
#[path = "args/tests.rs"]
mod tests;
