//! Which node hosts a queue or room.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Planner;
use crate::edge::is_edge;
use crate::ids::NodeId;
use crate::kinds::{RecordRef, named};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::NodeState;

/// The capability of a node whose Asterisk has the configuration for services.
pub const CAPABILITY: &str = "services";

/// The live nodes in the order in which they host a queue or room; the first is its owner.
///
/// The order follows from the map alone, so a takeover needs no write. Nodes whose sessions are older than the record
/// share the records by hash. Later sessions come last, so a node that returns takes nothing back.
/// A drained node hosts only if no other can.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn hosts(view: &MapView<'_>, hosted: &RecordRef) -> Result<Vec<NodeId>, StoreError> {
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
        let ready = node.capabilities.iter().any(|name| name == CAPABILITY);
        let chosen = preferred == Some(node.name.as_str()) && session.id.0 < record.modified.0;
        let drained = node.state == NodeState::Draining;
        let hash = xxh3_64_with_seed(hosted.key().as_bytes(), node.id.0);
        ranked.push((
            (!ready, drained, !chosen, session.id.0.max(record.created.0), hash),
            node.id,
        ));
    }
    ranked.sort_unstable();
    Ok(ranked.into_iter().map(|(_, node)| node).collect())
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
