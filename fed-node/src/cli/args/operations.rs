//! What an administrator asks about the nodes themselves, as clap types.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use fed_node_base::codes::Code;
use fed_node_base::config::ConfigFlags;

/// `explain`
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Code, such as FED-0080 [default: all of them]
    pub code: Option<Code>,
}

/// `doctor`
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// `check ...`
#[derive(Debug, Subcommand)]
pub enum CheckCommand {
    /// Check disk and commit latency against the election timeout
    #[command(
        long_about = "Measure fsync and commit latency on every node and compare them with the election timeout.\n\n\
            Writes a small file and commits commands that change nothing."
    )]
    Perf(PerfArgs),
    /// Compare the state hashes of all nodes
    #[command(long_about = "Compare the state hashes of all nodes at one revision.\n\n\
            Each node also recomputes its hash from every row, which detects corruption on disk.")]
    Replicas,
}

/// `check perf`
#[derive(Debug, Args)]
pub struct PerfArgs {
    /// Measure only the connected node
    #[arg(long)]
    pub here: bool,
}

/// `events`
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Name or id of the node to read from [default: the connected node]
    #[arg(long)]
    pub node: Option<String>,
    /// Keep printing new events
    #[arg(short, long)]
    pub follow: bool,
    /// Show only the last COUNT entries
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub last: Option<u32>,
    /// Stop after this many events
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
}

/// `logs`
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Name or id of the node to read from [default: the connected node]
    #[arg(long)]
    pub node: Option<String>,
    /// Keep printing new lines
    #[arg(short, long)]
    pub follow: bool,
    /// Show only the last COUNT entries
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub last: Option<u32>,
    /// Minimum severity
    #[arg(long, value_name = "LEVEL", default_value = "trace")]
    pub level: Level,
}

/// How bad a log line is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Level {
    /// Something failed.
    Error,
    /// Something may fail.
    Warn,
    /// Something happened.
    Info,
    /// For developers.
    Debug,
    /// For developers, all of it.
    Trace,
}

impl Level {
    /// As the protocol writes it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

/// `debug ...`
#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Archive status, configuration, checks, events, logs and metrics, without secrets
    Bundle(BundleArgs),
}

/// `debug bundle`
#[derive(Debug, Args)]
pub struct BundleArgs {
    /// File to create [default: ./fed-node-bundle-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// `top`
#[derive(Debug, Args)]
pub struct TopArgs {
    /// Refresh interval
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=60))]
    pub every: u64,
    /// Print once and exit; the default without a terminal
    #[arg(long)]
    pub once: bool,
}
