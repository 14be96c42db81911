//! The tables that are stored beside the call records: the calls of queues, the audio quality of legs, and the
//! events of calls.

use fed_ari::services::{Fact, MeasuredLeg, QueueEvent, Unsaved, Wait};
use fed_core::ids::NodeId;
use fed_core::map::MapView;

use serde_json::json;

use super::store::Entry;
use crate::service::sql::Column;
use crate::service::sql::catalog::{NODE, row};
use crate::service::sql::channel::{self, present};

const STARTED: Column = Column::integer("started", "Seconds since 1970; indexed");
const ID: Column = Column::integer("id", "Increases with each row at a server");
const CALL_ID: Column = Column::text("call_id", "As in cdr");

/// Each table's name, help and columns, in the order of `details.sql`.
pub(super) const TABLES: [(&str, &str, &[Column]); 3] = [
    (
        "queue_calls",
        "One row for each call that has waited in a queue, at the server that hosted it",
        &[
            NODE,
            STARTED,
            ID,
            CALL_ID,
            Column::text("channel_id", "Unique id of the waiting channel"),
            Column::text("queue", "Id of the queue"),
            Column::text("caller_number", "Caller ID number"),
            Column::text("outcome", "answered, abandoned, timeout, full, no members or exit key"),
            Column::text("agent", "The user who answered"),
            Column::integer("wait", "Seconds until the outcome, with the greeting"),
            Column::integer(
                "talk",
                "Seconds from the answer to the end of the call, also after a transfer",
            ),
        ],
    ),
    (
        "cdr_legs",
        "The audio quality of each PJSIP leg that lasted six seconds",
        &[
            NODE,
            STARTED,
            ID,
            CALL_ID,
            Column::text("channel", "Its name, as channel or callee_channel in cdr"),
            Column::text("device", "The federation's device on it"),
            Column::text("peer", "The server at its other end, if it is a leg between servers"),
            Column::integer("received", "RTP packets that the server received"),
            Column::integer("lost", "Packets that it missed"),
            Column::integer("sent", "Packets that it sent"),
            Column::integer("sent_lost", "Those that the other end reported missing"),
            Column::integer("jitter_ms", "The highest jitter of the received audio"),
            Column::integer("rtt_ms", "The highest round trip, if the other end sends RTCP"),
        ],
    ),
    (
        "call_events",
        "What happened in each call, at the server where it happened",
        &[
            NODE,
            STARTED,
            ID,
            CALL_ID,
            Column::integer("at_ms", "Milliseconds since 1970"),
            Column::text(
                "event",
                "Such as started, routed, queued, ringing, answered, transferred or hung_up",
            ),
            Column::text("channel", "The channel of the party that it concerns"),
            Column::text("user", "That party's user"),
            Column::text("device", "Its device"),
            Column::text("trunk", "Its trunk, if it is outside"),
            Column::text("number", "Its number"),
            Column::text("name", "Its name"),
            Column::integer("is_mobile", "1 if it is the user's mobile"),
            Column::text("detail", "Such as the number, queue, key, reason or Q.850 cause"),
            Column::integer("seconds", "How long a party that leaves was connected"),
            Column::text("outcome", "The call's outcome is at least this"),
        ],
    ),
];

/// A wait as the live model has seen it.
const WAIT: &str = "INSERT INTO queue_calls VALUES (?, NULL, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET \
    (call_id, caller_number, outcome, agent, wait, talk) = (excluded.call_id, excluded.caller_number, excluded.outcome, \
    coalesce(excluded.agent, agent), excluded.wait, coalesce(excluded.talk, talk))";

/// The dialplan's events only fill in what the model has missed. They arrive in any order, and a hangup also follows an
/// answer.
const QUEUE_CALL: &str = "INSERT INTO queue_calls VALUES (?, NULL, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET \
    outcome = excluded.outcome, agent = coalesce(agent, excluded.agent), talk = coalesce(talk, excluded.talk), \
    wait = iif(outcome = excluded.outcome, wait, excluded.wait) \
    WHERE excluded.outcome = 'answered' OR outcome = 'abandoned'";

/// In the order in which they must be stored.
pub(super) fn entries(unsaved: Vec<Unsaved>) -> Vec<Entry> {
    let (mut entries, mut facts) = (Vec::new(), Vec::new());
    for entry in unsaved {
        match entry {
            Unsaved::Fact(fact, is_step) => {
                entries.extend(is_step.then(|| event(&fact)));
                facts.push(fact);
            }
            Unsaved::Wait(of_model) => entries.push(wait(*of_model)),
            Unsaved::Interrupted => {
                let (insert, row) = ("UPDATE cdr_accounts SET is_open = 0 WHERE is_open", Vec::new());
                entries.extend([Entry::Facts(std::mem::take(&mut facts)), Entry::Event { insert, row }]);
            }
        }
    }
    entries.extend((!facts.is_empty()).then_some(Entry::Facts(facts)));
    entries
}

fn wait(wait: Wait) -> Entry {
    Entry::Event {
        insert: WAIT,
        row: row![
            wait.since,
            wait.call,
            wait.channel_id,
            wait.queue,
            present(&wait.caller),
            wait.outcome,
            wait.agent,
            wait.waited,
            wait.talk
        ],
    }
}

pub(super) fn queue_call(here: NodeId, event: QueueEvent) -> Entry {
    Entry::Detail {
        insert: QUEUE_CALL,
        ids: [&event.channel_id, &event.linked_id].map(|id| channel::call_id(here, id)),
        started: event.started,
        details: row![
            event.channel_id,
            event.queue,
            present(&event.caller),
            event.outcome,
            event.member,
            event.wait,
            event.talk
        ],
    }
}

pub(super) fn leg(view: &MapView<'_>, leg: &MeasuredLeg) -> Entry {
    let (quality, millis) = (leg.quality, |seconds: f64| (seconds * 1_000.0).ceil() as u64);
    Entry::Detail {
        insert: "INSERT INTO cdr_legs VALUES (?, NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        ids: [leg.call_id.clone(), leg.call_id.clone()],
        started: leg.started,
        details: row![
            leg.channel.as_str(),
            channel::device(view, &leg.channel),
            leg.peer.and_then(|node| Some(view.node(node).ok()??.value.name)),
            quality.received,
            quality.lost,
            quality.sent,
            quality.sent_lost,
            millis(quality.jitter_s),
            Some(millis(quality.rtt_s)).filter(|rtt| *rtt > 0),
        ],
    }
}

/// The last parameter tells whether the event may be stored already.
const EVENT: &str = "INSERT INTO call_events SELECT ?, NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ? WHERE NOT ? OR NOT EXISTS \
    (SELECT 1 FROM call_events WHERE call_id = ?2 AND event = ?4 AND channel IS ?5)";

fn event(fact: &Fact) -> Entry {
    let (channel, party) = fact.party.clone().unwrap_or_default();
    Entry::Event {
        insert: EVENT,
        row: row![
            fact.at_ms / 1_000,
            fact.call.as_str(),
            fact.at_ms,
            json!(fact.kind),
            channel::redacted(&channel),
            present(&party.user),
            present(&party.device),
            present(&party.trunk),
            present(&party.number),
            present(&party.name),
            fact.party.as_ref().map(|_| party.is_mobile),
            present(&fact.detail),
            fact.seconds,
            json!(fact.outcome),
            fact.is_restated,
        ],
    }
}
