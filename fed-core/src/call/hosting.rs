//! Which node hosts a queue or room.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Planner;
use crate::command::Expect;
use crate::edge::is_edge;
use crate::ids::{NodeId, SessionId};
use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, RecordCommand, RecordRef, named};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::{NodeState, Role};

/// The capability of a node whose Asterisk has the configuration for services.
pub const CAPABILITY: &str = "services";

/// The capability of a node whose Asterisk cannot run the records of a kind, such as `no_queues`.
#[doc(hidden)]
#[must_use]
pub fn inability(kind: &str) -> String {
    format!("no_{kind}s")
}

/// The queues and rooms that have returned to their configured node since they were last changed. Its id is the node's.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HostReturns {
    hosted: Vec<String>,
}

impl HostReturns {
    /// A return lasts as long as the session.
    fn entry(session: SessionId, hosted: &RecordRef) -> String {
        format!("{}/{}", session.0, hosted.key())
    }
}

impl Kind for HostReturns {
    const NAME: &'static str = HOST_RETURNS;
    const HELP: &'static str = "Queues and rooms that have returned to each node";
    const ACCESS: Access = Access {
        read: Role::Operator,
        write: Role::Admin,
    };
    const FIELDS: &'static [Field] = &[Field::new("hosted", FieldType::List, 9, "Session and record")];
    const EXAMPLE: &'static str = r#"{"hosted":["7/record/room/example"]}"#;
    const INTERNAL: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        Ok(())
    }
}

/// The kind of record that [`return_to_host`] writes.
pub const HOST_RETURNS: &str = "host-returns";

struct Candidate {
    node: NodeId,
    session: SessionId,
    /// Whether the record names it, and it is in service.
    is_configured: bool,
}

/// The live nodes in the order in which they host a queue or room; the first is its owner.
///
/// The order follows from the map alone, so a takeover needs no write. Nodes whose sessions are older than the record
/// share the records by hash. Later sessions come last, so a node that returns takes nothing back without
/// [`return_to_host`]. A drained node hosts only if no other can.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn hosts(view: &MapView<'_>, hosted: &RecordRef) -> Result<Vec<NodeId>, StoreError> {
    Ok(candidates(view, hosted)?.into_iter().map(|host| host.node).collect())
}

fn candidates(view: &MapView<'_>, hosted: &RecordRef) -> Result<Vec<Candidate>, StoreError> {
    let record = named(hosted.kind).map(|schema| view.record_body(schema, &hosted.id));
    let Some(record) = record.transpose()?.flatten() else {
        return Ok(Vec::new());
    };
    let preferred = record.value.get("node").and_then(|name| name.as_str());
    let mut ranked = Vec::new();
    for session in view.sessions()? {
        let node = view.node(session.node)?.map(|node| node.value);
        let Some(node) = node.filter(|node| node.asterisk_version.is_some() && !is_edge(node)) else {
            continue;
        };
        let ready = node.capabilities.iter().any(|name| name == CAPABILITY)
            && !node.capabilities.contains(&inability(hosted.kind));
        let is_named = preferred == Some(node.name.as_str());
        let has_returned = || {
            let returns = view.record::<HostReturns>(&node.id.0.to_string())?;
            Ok(returns.is_some_and(|returns| returns.value.hosted.contains(&HostReturns::entry(session.id, hosted))))
        };
        let chosen = is_named && (session.id.0 < record.modified.0 || has_returned()?);
        let drained = node.state == NodeState::Draining;
        let hash = xxh3_64_with_seed(hosted.key().as_bytes(), node.id.0);
        let candidate = Candidate {
            node: node.id,
            session: session.id,
            is_configured: is_named && ready && !drained,
        };
        let since = session.id.0.max(record.created.0);
        ranked.push(((!ready, drained, !chosen, since, hash, node.id), candidate));
    }
    ranked.sort_unstable_by_key(|(rank, _)| *rank);
    Ok(ranked.into_iter().map(|(_, candidate)| candidate).collect())
}

/// The command with which `owner` gives a queue or room back to the node that its record names. `None` unless `owner`
/// hosts it in place of that node, and that node is in service again.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn return_to_host(
    view: &MapView<'_>,
    hosted: &RecordRef,
    owner: NodeId,
) -> Result<Option<RecordCommand>, StoreError> {
    let candidates = candidates(view, hosted)?;
    let others = candidates.split_first().filter(|(first, _)| first.node == owner);
    let Some(host) = others.and_then(|(_, others)| others.iter().find(|host| host.is_configured)) else {
        return Ok(None);
    };
    let id = host.node.0.to_string();
    let (expect, mut returns) = match view.record::<HostReturns>(&id)? {
        Some(before) => (Expect::Revision(before.modified), before.value),
        None => (Expect::Absent, HostReturns::default()),
    };
    let current = format!("{}/", host.session.0);
    returns.hosted.retain(|entry| entry.starts_with(&current));
    returns.hosted.push(HostReturns::entry(host.session, hosted));
    Ok(RecordCommand::put(&id, &returns, expect).ok())
}

impl Planner<'_> {
    pub(crate) fn explain_host(&mut self, record: &RecordRef) -> Result<(), StoreError> {
        let names = hosts(self.view, record)?.into_iter().take(3);
        let names = names.map(|node| self.node_name(node)).collect::<Result<Vec<_>, _>>()?;
        if !names.is_empty() {
            self.explain(format!("{record} is hosted at {}", names.join(", failing that at ")));
        }
        Ok(())
    }
}
