//! Reads the story of a call from the call records of all servers.

use std::collections::BTreeMap;

use fed_ari::ami::text::endpoint;
use fed_ari::services::{FactKind as Kind, Outcome, Party};
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;
use serde::Deserialize;

use super::wording::{sentence, word};
use crate::service::diagnostics::node_info::unix_ms;
use crate::service::sql::cdr::history::Parts;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

/// Calls that transfers and pickups have joined into one story.
const MOST_CALLS: usize = 32;

/// A row of `story.sql`.
#[derive(Deserialize)]
enum Row {
    Part(String, u8, String),
    Leg(String, String, u64, u64, u64, u64),
    Recording(String),
    Event(Box<Event>),
}

#[derive(Deserialize)]
struct Event {
    node: String,
    id: u64,
    at_ms: u64,
    kind: Kind,
    channel: Option<String>,
    party: Party,
    detail: String,
    seconds: Option<u64>,
    outcome: Option<Outcome>,
}

pub(super) async fn read(api: &ApiService, caller: &Caller, id: &str) -> ServiceResult<pb::CallStory> {
    if !(1..=200).contains(&id.len()) || !id.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c)) {
        return Err(BadRequest::field("the call", "id", "must be a call_id from the call records or events").into());
    }
    let (mut ids, mut rows, mut missing) = (vec![id.to_owned()], Vec::new(), BTreeMap::new());
    let (mut merged, mut next) = (BTreeMap::new(), 0);
    let mut parts = BTreeMap::<String, Parts>::new();
    while let Some(id) = ids.get(next).filter(|_| next < MOST_CALLS).cloned() {
        let request = pb::SqlRequest {
            sql: include_str!("story.sql").to_owned(),
            parameters: serde_json::json!([id]).to_string(),
            ..Default::default()
        };
        let reply = api.query(caller, request).await?;
        missing.extend(reply.missing.into_iter().map(|node| (node.node.clone(), node)));
        let unreadable = |error: serde_json::Error| ServiceError::internal(format!("unreadable call records: {error}"));
        for [text] in serde_json::from_str::<Vec<[String; 1]>>(&reply.rows).map_err(unreadable)? {
            let row = serde_json::from_str(&text).map_err(unreadable)?;
            if let Row::Part(node, is_open, part) = &row {
                parts.entry(id.clone()).or_default().add(node, *is_open != 0, part);
            }
            if let Row::Event(event) = &row
                && matches!(event.kind, Kind::Joined | Kind::Merged)
            {
                merged.extend((event.kind == Kind::Merged).then(|| (id.clone(), event.detail.clone())));
                ids.extend(Some(event.detail.clone()).filter(|other| !ids.contains(other)));
            }
            rows.push(row);
        }
        next += 1;
    }
    if rows.is_empty() {
        let absent = String::from_iter(
            missing
                .values()
                .map(|of| format!("; {} did not answer: {}", of.node, of.reason)),
        );
        return Err(ServiceError::not_found(format!(
            "no server has records of the call {id:?}{absent}"
        )));
    }
    let mut story = tell(rows);
    let last = ids.iter().position(|id| !merged.contains_key(id)).unwrap_or(0);
    (story.call_id, story.missing) = (ids.remove(last), missing.into_values().collect());
    story.joined_ids = ids;
    if let Some(parts) = parts.remove(&story.call_id) {
        let account = super::account(&parts.account(), !parts.is_open, unix_ms());
        story.outcome.clone_from(&account.outcome);
        story.account = Some(account);
    }
    Ok(story)
}

fn tell(rows: Vec<Row>) -> pb::CallStory {
    let (mut story, mut outcome, mut events) = (pb::CallStory::default(), None, Vec::new());
    for row in rows {
        match row {
            Row::Part(..) => {}
            Row::Leg(node, to, received, lost, jitter_ms, rtt_ms) => {
                let trunk = endpoint(&to).and_then(|endpoint| endpoint.strip_prefix("fed-line-"));
                let (to, mut leg) = (
                    trunk.map(|trunk| format!("trunk {trunk}")).unwrap_or(to),
                    pb::CallLeg::default(),
                );
                (leg.node, leg.to, leg.received, leg.lost) = (node, to, received, lost);
                (leg.jitter_ms, leg.rtt_ms) = (jitter_ms, rtt_ms);
                story.legs.push(leg);
            }
            Row::Recording(id) => story.recordings.push(id),
            Row::Event(event) => events.push(event),
        }
    }
    events.sort_by_key(|event| (event.at_ms, event.id));
    for event in events {
        outcome = outcome.max(event.outcome);
        let party = (event.channel.as_ref()).map(|channel| super::party(&event.node, channel, &event.party));
        if let Some(text) = sentence(event.kind, party.as_ref(), &event.detail, event.seconds) {
            let mut step = pb::CallStep::default();
            step.kind = serde_json::json!(event.kind).as_str().unwrap_or_default().to_owned();
            (step.at_unix_ms, step.node, step.party) = (event.at_ms, event.node, party);
            (step.detail, step.text) = (event.detail, text);
            story.steps.push(step);
        }
    }
    // It stands only for a call of an earlier release that has no record.
    story.outcome = outcome.map(word).unwrap_or_default();
    story
}
