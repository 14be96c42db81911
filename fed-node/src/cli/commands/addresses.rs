//! `node set-addresses`: tells a stopped node where the others are.

use clap::{Args, Subcommand};
use fed_node_base::address::Address;
use fed_node_base::config::{Config, ConfigFlags};
use fed_node_base::datadir::{self, owner};
use fed_node_base::identity::edge::EdgeIdentity;
use fed_node_base::{Exit, Failure, Outcome};
use serde_json::json;

use super::init::start_failure;
use crate::cli::output::Rendered;
use crate::cli::{Intent, print, table};

#[derive(Debug, Subcommand)]
pub(crate) enum AddressCommand {
    /// Tell this stopped node where the others are, after all addresses have changed
    SetAddresses(AddressArgs),
}

#[derive(Debug, Args)]
pub(crate) struct AddressArgs {
    /// Peer addresses of the other nodes, in any order; on an edge node, client addresses of the voters
    #[arg(required = true, value_name = "HOST:PORT")]
    addresses: Vec<Address>,
    #[command(flatten)]
    pub(crate) flags: ConfigFlags,
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &["node"], AddressCommand::augment_subcommands)
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<AddressArgs> {
    table::subcommand(matches, "node").map(|AddressCommand::SetAddresses(args)| args)
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, args: AddressArgs) -> Outcome {
    run(&call.config(&args.flags)?, &args, call.intent)
}

pub(crate) fn run(config: &Config, args: &AddressArgs, intent: Intent) -> Outcome {
    owner::act_as_owner(&config.data_dir)?;
    let addresses = Vec::from_iter(args.addresses.iter().map(ToString::to_string));
    if intent.dry_run {
        // Nothing is written.
    } else if datadir::is_edge(&config.data_dir) {
        let saved = EdgeIdentity::read(&config.data_dir).and_then(|identity| identity.set_addresses(&addresses));
        saved.map_err(|error| Failure::of(Exit::Failed, &error))?;
    } else {
        let saved = fed_raft::set_peer_addresses(&datadir::cluster_dir(&config.data_dir), &addresses);
        saved.map_err(|error| start_failure(&error))?;
    }
    let verb = if intent.dry_run { "would" } else { "will" };
    let text = format!(
        "from its next start, this node {verb} look for the others at {}",
        addresses.join(", ")
    );
    let data = json!({"addresses": addresses, "dry_run": intent.dry_run});
    print(intent.output, &Rendered { text, data })
}
