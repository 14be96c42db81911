//! The table of `<kind> list`.

use std::collections::BTreeMap;

use fed_core::kinds::{Body, Field, FieldType, Need, Schema};
use fed_node_admin::client::records::Fetched;
use fed_node_base::text::abridged;

use crate::cli::output::dynamic_table;

/// An advanced field has a column only if some record changes it. `states` are the live states by id.
pub(super) fn table(schema: &Schema, records: &[Fetched], states: Option<BTreeMap<String, String>>) -> String {
    let is_changed = |field: &Field| {
        let default = cell(field, &schema.defaults);
        records.iter().any(|record| cell(field, &record.body) != default)
    };
    let is_shown = |field: &&Field| field.need != Need::Advanced || is_changed(field);
    let fields = Vec::from_iter(schema.fields.iter().filter(is_shown));
    let first = [schema.owner.map_or(schema.name, |owner| owner.name())].into_iter();
    let names = first.chain(states.as_ref().map(|_| "state"));
    let head = names.chain(fields.iter().map(|field| field.name));
    let rows = records.iter().map(|record| {
        let state = states
            .iter()
            .map(|all| all.get(&record.id).cloned().unwrap_or_default());
        let cells = fields.iter().map(|field| cell(field, &record.body));
        [record.id.clone()].into_iter().chain(state).chain(cells).collect()
    });
    let head = head.map(|name| name.replace('_', " ").to_uppercase());
    dynamic_table(head.collect(), rows.collect())
}

fn cell(field: &Field, body: &Body) -> String {
    let entries = field.entries(body).into_iter().map(|(key, value)| match field.ty {
        FieldType::Map => format!("{key}={value}"),
        _ => abridged(value),
    });
    entries.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use fed_core::kinds::Trunk;

    use super::*;

    #[test]
    fn a_list_has_the_state_and_only_the_advanced_fields_that_are_in_use() {
        let schema = Schema::of::<Trunk>();
        let mut trunk = Fetched {
            id: "main".to_owned(),
            body: schema.defaults.clone(),
            revision: 1,
        };
        let states = BTreeMap::from([("main".to_owned(), "registered".to_owned())]);
        let plain = table(schema, std::slice::from_ref(&trunk), Some(states));
        assert!(plain.contains("STATE") && plain.contains("registered"), "{plain}");
        assert!(plain.contains("PROVIDER") && !plain.contains("EXPIRY"), "{plain}");
        trunk.body.insert("expiry".to_owned(), 600.into());
        let tuned = table(schema, &[trunk], None);
        assert!(
            tuned.contains("EXPIRY") && tuned.contains("600") && !tuned.contains("STATE"),
            "{tuned}"
        );
    }
}
