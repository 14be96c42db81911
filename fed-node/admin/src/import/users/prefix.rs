//! `user import --site`: makes a system's extensions unique in the federation. Pure.

use std::collections::{HashMap, HashSet};

use fed_core::services::Patterns;
use fed_node_base::records::numbers::is_digits;

use super::source::Source;

/// A longer number is a public one.
const LONGEST_EXTENSION: usize = 6;

fn is_extension(text: &str) -> bool {
    (1..=LONGEST_EXTENSION).contains(&text.len()) && is_digits(text)
}

/// Puts `prefix` before the extensions, the ids that are extensions, and the forwards to one of the file's extensions.
/// Returns the old ids of the renamed devices, by their new ones.
pub(super) fn apply(source: &mut Source, prefix: &str, emergency: &Patterns) -> HashMap<String, String> {
    let mut renamed = HashMap::new();
    let rows = source.entries.iter().map(|entry| &entry.row);
    let names = rows.flat_map(|row| row.numbers.split_whitespace().chain([row.user.as_str()]));
    let extensions: HashSet<String> = names.filter(|name| is_extension(name)).map(str::to_owned).collect();
    for number in extensions.iter().filter(|number| emergency.find(number).is_some()) {
        let note = "warning: dialling these makes an emergency call; their users are reached only with the prefix";
        source.notes.add(note, number);
    }
    let full = |text: &str| format!("{}{text}", if is_extension(text) { prefix } else { "" });
    let has = |column: &str| source.columns.contains(column);
    let is_named_after_user = !has("device") && (has("password") || has("md5_ha1"));
    let note = "devices renamed; set the new user name in each phone, and keep the old one as its authentication name";
    for row in source.entries.iter_mut().map(|entry| &mut entry.row) {
        let device = if is_named_after_user { &row.user } else { &row.device };
        if is_extension(device) {
            source.notes.add(note, &full(device));
            renamed.insert(full(device), device.clone());
            // An imported digest was computed from the old name.
            if row.auth_name.is_empty() {
                row.auth_name = device.clone();
            }
        }
        (row.user, row.device) = (full(&row.user), full(&row.device));
        row.numbers = Vec::from_iter(row.numbers.split_whitespace().map(full)).join(" ");
        for forward in [
            &mut row.forward_always,
            &mut row.forward_busy,
            &mut row.forward_no_answer,
            &mut row.forward_offline,
        ] {
            if extensions.contains(forward) {
                *forward = full(forward);
            }
        }
    }
    renamed
}
