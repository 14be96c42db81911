//! Who may do what, and who did: tokens and the audit log, as clap types.

use clap::{Args, Subcommand};

use crate::cli::commands::{Noted, Ttl};

/// `token ...`
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create an API token; it is printed only once
    Create(TokenCreateArgs),
    /// Create a single-use token for `fed-node setup --join`
    Join {
        /// Lifetime, such as 30m or 2h; at most 7d
        #[arg(long, value_name = "TIME", default_value = "1h")]
        ttl: Ttl,
    },
    /// List all tokens, without their secrets
    List,
    /// Revoke a token and close its streams
    Revoke {
        /// Token id, the part between the dots
        id: String,
    },
}

/// `token create`
#[derive(Debug, Args)]
pub struct TokenCreateArgs {
    /// Role; see `fed-node token --help`
    #[arg(long, value_parser = ["reader", "registrar", "operator", "admin"])]
    pub role: String,
    /// Description
    #[arg(long, default_value = "")]
    pub name: String,
    /// Lifetime, such as 30m, 12h or 90d
    #[arg(long, value_name = "TIME", default_value = "90d")]
    pub ttl: Ttl,
    /// Restrict the token to this node (name or id); required for a registrar
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Do not bind the token to a client certificate; anyone who reads it can use it
    #[arg(long)]
    pub without_certificate: bool,
}

/// `audit ...`
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// Print who changed what, oldest first
    List {
        /// Show only entries after this revision
        #[arg(long, value_name = "REVISION")]
        since: Option<u64>,
    },
    /// Check that no entry was modified or removed
    Verify {
        /// Checkpoint from an earlier verify, to detect a rewritten log
        #[arg(long, value_name = "SEQUENCE:HASH")]
        from: Option<Noted>,
    },
}
