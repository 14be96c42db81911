//! Arguments of `plan`.

use clap::Subcommand;

/// `plan ...`
#[derive(Debug, Subcommand)]
pub enum PlanCommand {
    /// A node leaves for good
    Leave {
        /// Name or id [default: the node asked]
        node: Option<String>,
        /// Plan it although the rest would have no majority up: from then on nothing could be changed
        #[arg(long, requires = "node")]
        force_lose_quorum: bool,
    },
    /// A voter takes the leadership over
    Lead {
        /// Name or id of a voter
        node: String,
    },
    /// A node that does not vote yet votes in place of a voter, which leaves for good
    Replace {
        /// Name or id of the voter that leaves
        old: String,
        /// Name or id of the node that votes instead
        new: String,
    },
}
