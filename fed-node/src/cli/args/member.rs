//! How a node comes into a federation, serves and goes, as clap types.

use clap::{Args, ValueEnum};
use fed_ari::client::AsteriskVersion;
use fed_node_base::config::ConfigFlags;

/// `init`
#[derive(Debug, Args)]
pub struct InitArgs {
    /// SIP realm of all passwords; cannot be changed once devices exist
    #[arg(long, default_value = fed_core::records::setting::DEFAULT_REALM)]
    pub realm: String,
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// `join`
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// Token from `fed-node token join`, or `-` for stdin (with security.plaintext: a peer address)
    #[arg(value_name = "TOKEN")]
    pub with: String,
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// `run`
#[derive(Debug, Args)]
pub struct RunArgs {
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// `leave`
#[derive(Debug, Args)]
pub struct LeaveArgs {
    /// Name or id of a stopped node [default: the connected node, which then stops]
    pub node: Option<String>,
    /// Remove NODE even if that loses the quorum; repeat its name to confirm
    #[arg(long, value_name = "NODE", requires = "node")]
    pub force_lose_quorum: Option<String>,
    /// Remove NODE even if it is running or may have the last copy of voicemail
    #[arg(long, requires = "node")]
    pub cut_off: bool,
}

/// `recover`
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// How a dialplan asks fed-node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Ask {
    /// FastAGI: one connection to agi.listen per call; works with every Asterisk
    Fastagi,
    /// Stasis: uses the ARI connection; needs Asterisk 18.25, 20.10, 21.5 or later, about 1 ms slower
    Stasis,
}

impl From<Ask> for fed_ari::stanzas::Asking {
    fn from(ask: Ask) -> Self {
        match ask {
            Ask::Fastagi => Self::FastAgi,
            Ask::Stasis => Self::Stasis,
        }
    }
}

/// `asterisk-config`
#[derive(Debug, Default, Args)]
pub struct AsteriskConfigArgs {
    /// Install into asterisk.config_dir; keeps your own lines and backs up each changed file
    #[arg(long)]
    pub write: bool,
    /// Target Asterisk version, such as 22 [default: detected]
    #[arg(long, value_name = "VERSION")]
    pub asterisk_version: Option<AsteriskVersion>,
    /// How the dialplan queries fed-node [default: fastagi]
    #[arg(long, value_enum, hide_default_value = true)]
    pub ask: Option<Ask>,
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}

/// `dev`
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub nodes: u8,
    /// Exit as soon as all nodes are running
    #[arg(long)]
    pub no_wait: bool,
}
