//! Compares translated entries with the records in the map.

use std::collections::HashMap;

use fed_core::kinds::Schema;
use fed_node_base::records::shape::Shape;

use super::found::Entry;
use crate::client::records::{self, Fetched};
use crate::engine::Change;

#[derive(Default)]
pub(super) struct Plan {
    /// The entries that are in the map after `changes`.
    pub(super) accepted: Vec<Entry>,
    pub(super) changes: Vec<Change>,
    pub(super) invalid: Vec<String>,
    pub(super) conflicts: Vec<String>,
}

/// Without `update`, no stored value is replaced: the same number at another server may be another person's.
pub(super) fn plan(schema: &'static Schema, entries: Vec<Entry>, stored: &[Fetched], update: bool) -> Plan {
    let stored: HashMap<&str, &Fetched> = stored.iter().map(|record| (record.id.as_str(), record)).collect();
    let (mut plan, kind) = (Plan::default(), schema.name);
    for entry in entries {
        let before = stored.get(entry.id.as_str());
        let mut body = before.map_or(&schema.defaults, |record| &record.body).clone();
        let mut replaced = Vec::new();
        for (field, value) in &entry.body {
            let old = body.insert(field.clone(), value.clone());
            replaced.extend(old.filter(|old| !old.is_null() && old != value).map(|_| field.as_str()));
        }
        if before.is_some() && !replaced.is_empty() && !update {
            plan.conflicts.push(format!(
                "{}: conflict: {kind} {} already exists with other values ({}): use --update to replace them",
                entry.name,
                entry.id,
                replaced.join(", ")
            ));
            continue;
        }
        if before.is_none_or(|record| record.body != body) {
            if let Err(why) = records::check(schema, &entry.id, &body) {
                plan.invalid.push(format!("{:.80}: {}", entry.name, why.message));
                continue;
            }
            plan.changes.push(Change {
                shape: Shape::of(kind),
                id: entry.id.clone(),
                line: 0,
                before: before.copied().cloned(),
                after: Some(body),
            });
        }
        plan.accepted.push(entry);
    }
    plan
}
