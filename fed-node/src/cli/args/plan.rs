//! Arguments of `plan`.

use clap::Subcommand;

/// `plan ...`
#[derive(Debug, Subcommand)]
pub enum PlanCommand {
    /// Plan the permanent removal of a node
    Leave {
        /// Name or id [default: the connected node]
        node: Option<String>,
        /// Allow a plan that loses the quorum and so stops all writes
        #[arg(long, requires = "node")]
        force_lose_quorum: bool,
    },
    /// Plan a leadership transfer
    Lead {
        /// Name or id of a voter
        node: String,
    },
    /// Plan to promote a learner and permanently remove a voter
    Replace {
        /// Name or id of the voter that leaves
        old: String,
        /// Name or id of the learner to promote
        new: String,
    },
}
