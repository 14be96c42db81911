//! `node set-addresses` and `node trust`: tell a node where the others are, and an edge which CA they have.

use clap::{Args, Subcommand};
use fed_node_base::address::Address;
use fed_node_base::config::{Config, ConfigFlags};
use fed_node_base::datadir::{self, owner};
use fed_node_base::identity::JoinToken;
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
    /// Give this edge node the current CA and voters, after it has missed too many changes
    ///
    /// If the edge is attached, this interrupts its link for a moment, also with --dry-run.
    Trust(TrustArgs),
}

#[derive(Debug, Args)]
pub(crate) struct TrustArgs {
    /// Output of `fed-node token join` at a member, which pins the CA and is not used up; - reads stdin
    #[arg(value_name = "TOKEN")]
    join_token: String,
    #[command(flatten)]
    flags: ConfigFlags,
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

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<AddressCommand> {
    table::subcommand(matches, "node")
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, command: AddressCommand) -> Outcome {
    match command {
        AddressCommand::SetAddresses(args) => run(&call.config(&args.flags)?, &args, call.intent),
        AddressCommand::Trust(args) => trust(&call.config(&args.flags)?, args.join_token, call.intent).await,
    }
}

async fn trust(config: &Config, token: String, intent: Intent) -> Outcome {
    owner::act_as_owner(&config.data_dir)?;
    if !datadir::is_edge(&config.data_dir) {
        let folder = config.data_dir.display();
        return Err(Failure::usage(format!(
            "{folder} is not the data folder of an edge node"
        )));
    }
    let token = match token.as_str() {
        "-" => std::io::read_to_string(std::io::stdin())?,
        _ => token,
    };
    let token: JoinToken = token.parse().map_err(|error| Failure::of(Exit::Usage, &error))?;
    fed_node_daemon::run::renew_edge_trust(config, &token, intent.dry_run).await?;
    let text = match intent.dry_run {
        true => "the token's member was verified; nothing was changed (--dry-run)".to_owned(),
        false => format!(
            "saved the current CA and voters; restart fed-node here, and run `fed-node token revoke {}` at a member",
            token.id
        ),
    };
    let data = json!({"token": token.id.to_string(), "dry_run": intent.dry_run});
    print(intent.output, &Rendered { text, data })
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
