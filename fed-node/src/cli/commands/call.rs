//! `call list|watch|show`.

use std::time::{Duration, UNIX_EPOCH};

use clap::{Command, Subcommand};
use fed_node_admin::client::Client;
use fed_node_base::{Exit, Failure, Outcome, talk, time};
use fed_proto::client as pb;
use fed_proto::client::call_events_client::CallEventsClient;
use serde_json::{Value, json};

use super::sql::{Rows, printable};
use crate::cli::output::{self, Rendered, emit, print, print_line};
use crate::cli::{Intent, Output, table};

const NAME: &str = "call";
const LISTED: usize = 20;
/// A busy federation has more calls in a day than one query can read, so `list` searches these periods in turn.
const PERIODS: [(u32, &str); 5] = [
    (300, "5 minutes"),
    (3_600, "hour"),
    (86_400, "day"),
    (7 * 86_400, "7 days"),
    (30 * 86_400, "30 days"),
];

#[derive(Debug, Subcommand)]
pub(crate) enum CallCommand {
    /// List the latest 20 finished calls, with the ids for `call show`
    #[command(after_help = "Example:\n  fed-node call list 1001")]
    List {
        /// Only those from, to or answered by this number or user, or over this trunk
        of: Option<String>,
    },
    /// Print the events of calls at all servers as they happen
    #[command(after_help = "Example:\n  fed-node call watch --queue support")]
    Watch {
        /// Only the calls of this user; repeatable
        #[arg(long, value_name = "ID")]
        user: Vec<String>,
        /// Only the calls of this queue; repeatable
        #[arg(long, value_name = "ID")]
        queue: Vec<String>,
        /// Only the calls on this trunk; repeatable
        #[arg(long, value_name = "ID")]
        trunk: Vec<String>,
        /// Begin with the events that followed the one with this id, as `-o json` prints it
        #[arg(long, value_name = "ID")]
        after: Option<String>,
        /// Exit after this many events
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        count: Option<u64>,
    },
    /// Show what happened to a call, at all servers
    #[command(after_help = "Example:\n  fed-node call show 1-1798450000.7")]
    Show {
        /// Its call_id, as `call list` prints it
        id: String,
    },
}

pub(in crate::cli) fn extend(root: Command) -> Command {
    let command =
        CallCommand::augment_subcommands(Command::new(NAME)).about("List or follow calls, and see why one failed");
    root.subcommand(command.subcommand_required(true).arg_required_else_help(true))
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<CallCommand> {
    table::subcommand(matches, NAME)
}

pub(crate) async fn run(client: &Client, command: CallCommand, intent: Intent) -> Outcome {
    let mut calls = CallEventsClient::new(client.channel());
    match command {
        CallCommand::List { of } => list(client, &of.unwrap_or_default(), intent.output).await,
        CallCommand::Watch {
            user,
            queue,
            trunk,
            after,
            count,
        } => {
            let mut request = pb::WatchCallsRequest::default();
            (request.user, request.queue, request.trunk) = (user, queue, trunk);
            request.after = after.unwrap_or_default();
            let mut events = calls.watch_calls(request).await.map_err(Failure::of_read)?.into_inner();
            if intent.output == Output::Table {
                fed_node_base::terminal::line(format_args!("watching calls; Ctrl+C stops"));
            }
            for _ in 0..count.unwrap_or(u64::MAX) {
                match (events.message().await.map_err(Failure::of_read)?, intent.output) {
                    (None, _) => return super::events::ended(true),
                    (Some(event), Output::Json) => print_line(&event_json(&event))?,
                    (Some(event), Output::Table) => emit(&printable(&line(&event)))?,
                }
            }
            Ok(())
        }
        CallCommand::Show { id } => {
            let mut request = pb::GetCallRequest::default();
            request.id = id;
            let story = calls.get_call(request).await.map_err(Failure::of_read)?.into_inner();
            let (text, data) = (story_text(&story), story_json(&story));
            print(intent.output, &Rendered { text, data })?;
            let missing = story
                .missing
                .iter()
                .map(|of| format!("partial story, without {}: {}", of.node, of.reason));
            match Vec::from_iter(missing).join("\n") {
                gaps if gaps.is_empty() => Ok(()),
                gaps => Err(Failure::new(Exit::Incomplete, gaps)),
            }
        }
    }
}

async fn list(client: &Client, of: &str, output: Output) -> Outcome {
    let latest = async |seconds: u32| {
        let sql = format!(
            "SELECT call_id, datetime(started, 'unixepoch') AS started_utc, coalesce(caller_user, caller_number) AS caller, \
             dialled, call_outcome AS outcome, end_cause, answered_by, talk_seconds FROM cdr_calls \
             WHERE started > unixepoch() - {seconds} AND (?1 IN ('', caller_user, caller_number, dialled, answered_by, trunk) \
             OR dialled IN (SELECT value FROM users, json_each(numbers) WHERE users.id = ?1)) ORDER BY started DESC, call_id DESC LIMIT {LISTED}"
        );
        Rows::query(client, &sql, &[of]).await
    };
    let [(seconds, mut period), longer @ ..] = PERIODS;
    let mut rows = latest(seconds).await?;
    for (seconds, name) in longer {
        // A server that does not answer would delay each further query.
        if rows.objects().len() == LISTED || rows.completeness().is_err() && !rows.objects().is_empty() {
            break;
        }
        match latest(seconds).await {
            Ok(more) => (rows, period) = (more, name),
            Err(failure) => {
                talk!("earlier calls could not be read: {}", failure.message);
                break;
            }
        }
    }
    let printed = rows.print(output);
    if output == Output::Table {
        talk!("searched the last {period}; `fed-node call show CALL_ID` shows what happened to a call");
    }
    printed
}

fn stamp(unix_ms: u64) -> String {
    time::stamp(UNIX_EPOCH + Duration::from_millis(unix_ms))
}

fn name(party: &pb::CallParty) -> String {
    match [&party.user, &party.number].into_iter().find(|name| !name.is_empty()) {
        Some(name) if party.mobile => format!("{name} (mobile)"),
        name => name.map_or("unknown", String::as_str).to_owned(),
    }
}

fn line(event: &pb::CallEvent) -> String {
    let party = event.party.as_ref().map(name).unwrap_or_default();
    let about = match event.kind.as_str() {
        "gap" if event.node.is_empty() => "all servers".to_owned(),
        "gap" => event.node.clone(),
        "started" if !event.dialled.is_empty() => format!("{party} dials {}", event.dialled),
        "queued" | "dequeued" => event.queue.clone(),
        "ongoing" | "joined" => Vec::from_iter(event.parties.iter().map(name)).join(", "),
        "ended" if !event.joined_into.is_empty() => format!("continues in {}", event.joined_into),
        "ended" if !party.is_empty() => format!("{}; {party} hung up", event.outcome),
        "ended" => event.outcome.clone(),
        _ => party,
    };
    let about = Vec::from_iter(
        [about.as_str(), &event.detail]
            .into_iter()
            .filter(|text| !text.is_empty()),
    )
    .join(": ");
    let id = if event.call_id.is_empty() { "-" } else { &event.call_id };
    format!("{}  {id}  {:<11}  {about}", stamp(event.at_unix_ms), event.kind)
}

fn story_text(story: &pb::CallStory) -> String {
    let mut fields = vec![("call", story.call_id.clone()), ("outcome", story.outcome.clone())];
    if let Some(account) = &story.account {
        let name = |party: &Option<pb::CallParty>| party.as_ref().map(name).unwrap_or_default();
        let talk = account
            .answered_by
            .as_ref()
            .map(|_| format!("{} s", account.talk_seconds));
        let known = [
            ("direction", account.direction.clone()),
            ("trunk", account.trunk.clone()),
            ("queue", account.queue.clone()),
            ("group", account.group.clone()),
            ("answered by", printable(&name(&account.answered_by))),
            ("spoke last", printable(&name(&account.spoke_last))),
            ("talk time", talk.unwrap_or_default()),
            ("end cause", account.end_cause.clone()),
        ];
        fields.extend(known.into_iter().filter(|(_, value)| !value.is_empty()));
    }
    for (name, ids) in [("joined calls", &story.joined_ids), ("recordings", &story.recordings)] {
        fields.extend((!ids.is_empty()).then(|| (name, ids.join(", "))));
    }
    let mut parts = vec![output::fields(&fields)];
    let step = |step: &pb::CallStep| [stamp(step.at_unix_ms), step.node.clone(), printable(&step.text)];
    parts.push(match story.steps.is_empty() {
        true => "No server has stored the steps of this call.".to_owned(),
        false => output::table(["TIME", "NODE", "STEP"], story.steps.iter().map(step)),
    });
    let leg = |leg: &pb::CallLeg| {
        let loss = 100.0 * leg.lost as f64 / (leg.received + leg.lost).max(1) as f64;
        let rtt = if leg.rtt_ms == 0 {
            String::new()
        } else {
            format!("{} ms", leg.rtt_ms)
        };
        [
            leg.node.clone(),
            printable(&leg.to),
            format!("{loss:.1} %"),
            format!("{} ms", leg.jitter_ms),
            rtt,
        ]
    };
    if !story.legs.is_empty() {
        parts.push(output::table(
            ["NODE", "LEG TO", "LOSS", "JITTER", "ROUND TRIP"],
            story.legs.iter().map(leg),
        ));
    }
    parts.join("\n\n")
}

// The JSON is that of the HTTP API.

fn party_json(party: &pb::CallParty) -> Value {
    json!({
        "user": party.user, "device": party.device, "trunk": party.trunk, "number": party.number, "name": party.name,
        "mobile": party.mobile, "withheld": party.withheld, "state": party.state, "node": party.node, "channel": party.channel,
    })
}

fn account_json(account: &pb::CallAccount) -> Value {
    let party = |party: &Option<pb::CallParty>| party.as_ref().map(party_json);
    let leg = |leg: &pb::CallAccountLeg| {
        json!({
            "party": party(&leg.party), "began_at_unix_ms": leg.began_at_unix_ms,
            "answered_at_unix_ms": leg.answered_at_unix_ms, "left_at_unix_ms": leg.left_at_unix_ms, "cause": leg.cause,
        })
    };
    json!({
        "direction": account.direction, "trunk": account.trunk, "started_at_unix_ms": account.started_at_unix_ms,
        "answered_at_unix_ms": account.answered_at_unix_ms, "ended_at_unix_ms": account.ended_at_unix_ms,
        "talk_seconds": account.talk_seconds, "answered_by": party(&account.answered_by),
        "spoke_last": party(&account.spoke_last), "hung_up_by": party(&account.hung_up_by), "queue": account.queue,
        "group": account.group, "recordings": account.recordings, "emergency": account.emergency,
        "outcome": account.outcome, "end_cause": account.end_cause, "legs": Vec::from_iter(account.legs.iter().map(leg)),
    })
}

fn event_json(event: &pb::CallEvent) -> Value {
    json!({
        "kind": event.kind, "call_id": event.call_id, "at_unix_ms": event.at_unix_ms, "node": event.node,
        "party": event.party.as_ref().map(party_json), "caller": event.caller.as_ref().map(party_json),
        "dialled": event.dialled, "parties": Vec::from_iter(event.parties.iter().map(party_json)), "queue": event.queue,
        "outcome": event.outcome, "detail": event.detail, "joined_into": event.joined_into, "id": event.id,
        "account": event.account.as_ref().map(account_json), "queued": event.queued, "parking_slot": event.parking_slot,
    })
}

fn story_json(story: &pb::CallStory) -> Value {
    let step = |step: &pb::CallStep| {
        json!({
            "at_unix_ms": step.at_unix_ms, "node": step.node, "kind": step.kind,
            "party": step.party.as_ref().map(party_json), "detail": step.detail, "text": step.text,
        })
    };
    let leg = |leg: &pb::CallLeg| {
        json!({
            "node": leg.node, "to": leg.to, "received": leg.received, "lost": leg.lost,
            "jitter_ms": leg.jitter_ms, "rtt_ms": leg.rtt_ms,
        })
    };
    json!({
        "call_id": story.call_id, "joined_ids": story.joined_ids, "outcome": story.outcome,
        "steps": Vec::from_iter(story.steps.iter().map(step)), "legs": Vec::from_iter(story.legs.iter().map(leg)),
        "recordings": story.recordings, "account": story.account.as_ref().map(account_json),
        "missing": Vec::from_iter(story.missing.iter().map(|of| json!({ "node": of.node, "reason": of.reason }))),
    })
}
