//! `node drain`, `node undrain` and `user move`. Each changes the map at once; waiting for the phones only observes.

mod progress;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Subcommand};
use fed_core::features::floating::FloatingAddress;
use fed_core::kinds::{Assignment, Domain, Kind, Schema};
use fed_node_admin::client::{Client, records};
use fed_node_base::{Exit, Failure, Outcome, talk, time};
use fed_proto::client as pb;
use fed_proto::client::placement_client::PlacementClient;
use futures::future::Either;
use serde_json::{Value, json};

use self::progress::{Goal, Progress};
use super::node::named;
use crate::cli::change::{Intent, tell};
use crate::cli::output::print;
use crate::cli::table;
use crate::cli::views::Done;

/// Assignments in one transaction.
const BATCH: usize = 1_000;

#[derive(Debug, Subcommand)]
pub(crate) enum DrainCommand {
    /// Move phones, queues and rooms off a server, and wait until its calls have ended
    #[command(after_help = "Example:\n  fed-node node drain pbx2 --deadline 5m")]
    Drain {
        /// Name or id
        node: String,
        /// Drain even the last server in service
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Put a drained server back into service
    #[command(after_help = "Example:\n  fed-node node undrain pbx2")]
    Undrain {
        /// Name or id
        node: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum MoveCommand {
    /// Assign users to a server, and wait until their phones have followed
    #[command(after_help = "Example:\n  fed-node user move alice --to pbx2")]
    Move {
        /// User ids
        #[arg(value_name = "USER", required_unless_present = "from", conflicts_with = "from")]
        users: Vec<String>,
        /// Move every user who is registered at this node or assigned to it
        #[arg(long, value_name = "NODE")]
        from: Option<String>,
        /// Name or id of the new server
        #[arg(long, value_name = "NODE")]
        to: String,
        #[command(flatten)]
        wait: Wait,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// After this time, list the phones that did not follow and exit with 1
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = deadline)]
    deadline: Duration,
    /// Return as soon as the change is committed
    #[arg(long, conflicts_with = "deadline")]
    no_wait: bool,
}

fn deadline(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    seconds
        .or_else(|| time::parse_duration(text))
        .ok_or("expected a duration such as 90s or 5m")
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    let root = table::extend_at(root, &["node"], DrainCommand::augment_subcommands);
    table::extend_at(root, &["user"], MoveCommand::augment_subcommands)
}

pub(in crate::cli) async fn run(
    client: &Client,
    command: Either<DrainCommand, MoveCommand>,
    intent: Intent,
) -> Outcome {
    match command {
        Either::Left(command) => drain(client, command, intent).await,
        Either::Right(command) => move_users(client, command, intent).await,
    }
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<Either<DrainCommand, MoveCommand>> {
    table::subcommand(matches, "node")
        .map(Either::Left)
        .or_else(|| table::subcommand(matches, "user").map(Either::Right))
}

pub(crate) async fn drain(client: &Client, command: DrainCommand, intent: Intent) -> Outcome {
    let (name, force, wait) = match command {
        DrainCommand::Drain { node, force, wait } => (node, force, Some(wait)),
        DrainCommand::Undrain { node } => (node, false, None),
    };
    let (node, draining) = (node(client, &name).await?, wait.is_some());
    let request = pb::SetNodeStateRequest {
        node: name,
        draining,
        force,
        dry_run: intent.dry_run,
    };
    let progress = match wait.filter(|wait| !wait.no_wait && !intent.dry_run) {
        Some(wait) => Some(Progress::start(client, Goal::Leave, &node, BTreeSet::new(), wait.deadline).await?),
        None => None,
    };
    let lacks = async |schema| Outcome::Ok(records::list(client, schema, false).await?.is_empty());
    // An earlier release does not know floating addresses.
    if draining && lacks(Schema::of::<Domain>()).await? && lacks(Schema::of::<FloatingAddress>()).await.unwrap_or(true)
    {
        talk!("no domain is set (`fed-node domain add`), so you must point the phones at other servers yourself");
    }
    let revision = PlacementClient::new(client.channel())
        .max_decoding_message_size(fed_client::LARGEST_REPLY)
        .set_node_state(request)
        .await?
        .into_inner()
        .revision;
    if intent.dry_run {
        let after = if draining { "draining" } else { "up" }.to_owned();
        let change = (node.state != after).then(|| pb::WouldChange {
            object: format!("node {}", node.name),
            kind: "changed".to_owned(),
            fields: vec![pb::FieldChange {
                field: "state".to_owned(),
                before: node.state,
                after,
            }],
        });
        return tell(intent.output, Vec::from_iter(change));
    }
    let text = format!(
        "node {} is {}",
        node.name,
        if draining { "draining" } else { "no longer drained" }
    );
    finish(client, Done { text, revision }, progress, intent).await
}

pub(crate) async fn move_users(client: &Client, command: MoveCommand, intent: Intent) -> Outcome {
    let MoveCommand::Move { users, from, to, wait } = command;
    let to = node(client, &to).await?;
    check_destination(client, &to).await?;
    let users = match from {
        Some(name) => match node(client, &name).await {
            Ok(from) if from.id == to.id => return Err(Failure::usage("--from and --to name the same node")),
            Ok(from) => users_at(client, &from).await?,
            // Assignments keep the name of a node that was renamed or removed.
            Err(missing) if missing.exit == Exit::NotFound => {
                let assigned = assigned_to(client, &name).await?;
                if assigned.is_empty() {
                    return Err(missing);
                }
                assigned
            }
            Err(failure) => return Err(failure),
        },
        None => users.into_iter().collect(),
    };
    let put = |user: &String| {
        pb::record_write::What::Put(pb::PutRecordRequest {
            kind: Assignment::NAME.to_owned(),
            id: user.clone(),
            body: json!({ "node": to.name }).to_string(),
            expect: None,
        })
    };
    let puts: Vec<_> = users.iter().map(put).collect();
    let progress = match wait.no_wait || intent.dry_run {
        true => None,
        false => Some(Progress::start(client, Goal::Reach, &to, users, wait.deadline).await?),
    };
    let (mut revision, mut changes) = (0, Vec::new());
    for (index, batch) in puts.chunks(BATCH).enumerate() {
        let request = pb::WriteManyRequest {
            dry_run: intent.dry_run,
            ..Default::default()
        };
        let reply = records::write(client, request, batch.to_vec()).await;
        if reply.is_err() && index > 0 && !intent.dry_run {
            talk!(
                "{} of {} users are assigned; the command can be repeated",
                index * BATCH,
                puts.len()
            );
        }
        let reply = reply?.into_inner();
        revision = reply.results.last().map_or(revision, |result| result.revision);
        changes.extend(reply.would.unwrap_or_default().changes);
    }
    if intent.dry_run {
        return tell(intent.output, changes);
    }
    let text = format!("users assigned to node {}: {}", to.name, puts.len());
    finish(client, Done { text, revision }, progress, intent).await
}

async fn finish(client: &Client, done: Done, progress: Option<Progress>, intent: Intent) -> Outcome {
    let Some(progress) = progress else {
        return print(intent.output, &done);
    };
    talk!(
        "{}; phones move at their next REGISTER, even if you stop waiting",
        done.text
    );
    progress.wait(client, done.revision, intent.output).await
}

async fn node(client: &Client, name: &str) -> Outcome<pb::Node> {
    Ok(named(client, name).await?.node.unwrap_or_default())
}

/// Refuses a node to which DNS would send no phone.
async fn check_destination(client: &Client, node: &pb::Node) -> Outcome {
    let domains = records::list(client, Schema::of::<Domain>(), false).await?;
    let excludes = |domain: &records::Fetched| {
        let names = domain.body.get("exclude").and_then(Value::as_array);
        names.is_some_and(|names| names.contains(&json!(node.name)))
    };
    let why = match node.state.as_str() {
        _ if node.asterisk_version.is_empty() => "it has no Asterisk",
        "down" => "it is down",
        "draining" => "it is drained; run `fed-node node undrain` first",
        _ if domains.is_empty() => "phones follow through DNS, and no domain is set; run `fed-node domain add` first",
        _ if domains.iter().all(excludes) => "every domain excludes it",
        _ => return Ok(()),
    };
    Err(Failure::new(
        Exit::Refused,
        format!("cannot move users to node {}: {why}", node.name),
    ))
}

async fn users_at(client: &Client, node: &pb::Node) -> Outcome<BTreeSet<String>> {
    let (phones, _) = progress::phones(client, &node.name, &BTreeSet::new()).await?;
    let registered = phones.into_iter().filter(|phone| phone.node == node.name);
    let mut users = assigned_to(client, &node.name).await?;
    users.extend(registered.map(|phone| phone.user));
    Ok(users)
}

async fn assigned_to(client: &Client, name: &str) -> Outcome<BTreeSet<String>> {
    let assignments = records::list(client, Schema::of::<Assignment>(), false).await?;
    let assigned = assignments
        .into_iter()
        .filter(|record| record.body.get("node").and_then(Value::as_str) == Some(name));
    Ok(assigned.map(|record| record.id).collect())
}
