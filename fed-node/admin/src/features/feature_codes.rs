//! The standard feature codes that are younger than their kind, and therefore not among its defaults.

use std::collections::BTreeMap;

use fed_core::kinds::{Body, FeatureCodes, Kind, Schema};
use fed_node_base::records::shape::Shape;
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;

use crate::client::Client;
use crate::client::records;
use crate::engine::Change;

const CODES: &str = "codes";

/// The codes of a new set at a feature level, by action.
pub fn standard(level: u32) -> BTreeMap<String, String> {
    let codes = Shape::of(FeatureCodes::NAME).defaults_at(level).remove(CODES);
    serde_json::from_value(codes.unwrap_or_default()).unwrap_or_default()
}

async fn level(client: &Client) -> Outcome<u32> {
    let reply = client.operations.clone().nodes(pb::NodesRequest {}).await;
    let nodes = reply.map_err(Failure::of_read)?.into_inner().nodes;
    let levels = nodes.into_iter().filter_map(|node| Some(node.about?.feature_level));
    Ok(levels.max().unwrap_or_default())
}

/// Adds the standard codes to the set of an `add`. Returns a note for each that conflicts with a chosen one.
pub async fn complete(client: &Client, schema: &'static Schema, body: &mut Body) -> Outcome<Vec<String>> {
    let mut notes = Vec::new();
    let is_valid = |body: &Body| records::put(schema, "default", body, None).is_ok();
    if schema.name != FeatureCodes::NAME || !is_valid(body) {
        return Ok(notes);
    }
    for (action, keys) in standard(level(client).await?) {
        let mut larger = body.clone();
        if let Some(codes) = larger.get_mut(CODES).and_then(|codes| codes.as_object_mut()) {
            codes.entry(&action).or_insert(keys.as_str().into());
        }
        if is_valid(&larger) {
            *body = larger;
        } else {
            notes.push(format!(
                "{action} gets no code: its standard one, {keys}, conflicts with a chosen one"
            ));
        }
    }
    Ok(notes)
}

/// A note on the actions without a code, if a file gives a set other codes than it has.
pub(crate) fn left_out(change: &Change) -> Option<String> {
    let after = change
        .after
        .as_ref()
        .filter(|_| change.shape.name == FeatureCodes::NAME)?;
    let before = change
        .before
        .as_ref()
        .map_or(&change.shape.defaults, |stored| &stored.body);
    let codes = after.get(CODES).filter(|_| after != before)?;
    let missing = Vec::from_iter(
        standard(u32::MAX)
            .into_keys()
            .filter(|action| codes.get(action).is_none()),
    );
    (!missing.is_empty()).then(|| {
        format!(
            "warning: feature-codes {}: the file's codes are the whole set, so these actions have none: {}. To change \
             single codes, omit `codes` and use `fed-node feature-codes set`, or list all as an export does",
            change.id,
            missing.join(", ")
        )
    })
}
