//! The standard feature codes that are younger than their kind, and therefore not among its defaults.

use std::collections::BTreeMap;

use fed_core::command::Expect;
use fed_core::kinds::{Body, FeatureCodes, Kind, RecordCommand, Schema};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;

use crate::client::{Client, records};
use crate::engine::Change;

const CODES: &str = "codes";

/// The codes of a new set at a feature level, by action.
fn standard(level: u32) -> BTreeMap<String, String> {
    let put = RecordCommand::put("default", &FeatureCodes::default(), Expect::Any).ok();
    let set = put.and_then(|mut put| {
        put.complete_new(level);
        put.value::<FeatureCodes>()
    });
    set.unwrap_or_default().codes
}

/// Adds the standard codes to a set for which `add` has chosen some. A node completes only a set without choices.
/// Returns a note for each code that cannot be added.
pub async fn complete(client: &Client, schema: &'static Schema, body: &mut Body) -> Outcome<Vec<String>> {
    let mut notes = Vec::new();
    let is_valid = |body: &Body| records::put(schema, "default", body, None).is_ok();
    if schema.name != FeatureCodes::NAME || *body == schema.defaults || !is_valid(body) {
        return Ok(notes);
    }
    let reply = client.operations.clone().nodes(pb::NodesRequest {}).await;
    let nodes = reply.map_err(Failure::of_read)?.into_inner().nodes;
    let level = nodes
        .into_iter()
        .filter_map(|node| Some(node.about?.feature_level))
        .max();
    for (action, keys) in standard(level.unwrap_or_default()) {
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
