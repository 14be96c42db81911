//! What is asked of the map: nodes, routes, changes, settings, as clap types.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `node ...`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List all nodes
    List,
    /// Show a node
    Show {
        /// Name or id
        node: String,
    },
    /// Transfer the leadership to a node
    Lead {
        /// Name or id of a voter
        node: String,
    },
}

/// `route`
#[derive(Debug, Args)]
pub struct RouteArgs {
    /// Number, alias, user id or device id that is dialled
    pub number: String,
    /// Calling device, or an outside caller's number with +
    #[arg(long, value_name = "DEVICE", default_value = "")]
    pub from: String,
    /// Explain each routing step
    #[arg(long)]
    pub explain: bool,
}

/// `watch`
#[derive(Debug, Args)]
pub struct WatchArgs {
    /// Start after this past revision instead of now
    #[arg(long, value_name = "REVISION")]
    pub after: Option<u64>,
    /// Stop after this many changes, completing the last revision
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
}

/// `drift`
#[derive(Debug, Args)]
pub struct DriftArgs {
    /// Check only the connected node
    #[arg(long)]
    pub here: bool,
}

/// `setting ...`
#[derive(Debug, Subcommand)]
pub enum SettingCommand {
    /// List all settings
    List,
    /// Print the value of a setting
    Get {
        /// Key
        key: String,
    },
    /// Change a setting
    Set {
        /// Key
        key: String,
        /// Value, or `-` to read it from stdin; secrets require stdin or --value-file
        #[arg(required_unless_present = "value_file")]
        value: Option<String>,
        /// Read the value from the first line of a file that only you can read
        #[arg(long, value_name = "FILE", conflicts_with = "value")]
        value_file: Option<PathBuf>,
    },
    /// Reset a setting to its default
    Unset {
        /// Key
        key: String,
    },
}
