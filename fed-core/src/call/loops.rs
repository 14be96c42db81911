//! Finds loops of forwards and records before they are stored.

use std::collections::{BTreeSet, VecDeque};

use super::{Destination, Entry, Reach};
use crate::ids::UserId;
use crate::kinds::{Owner, RecordRef};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::Forwards;

/// A path from `start` back to itself through a record, such as `group a -> user b -> group a`.
///
/// Users alone may forward to each other, as two colleagues do when busy; routing rings each of them once.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn find_loop(view: &MapView<'_>, start: &RecordRef) -> Result<Option<String>, StoreError> {
    // A nested group lends only its members, not its overflow, so the two kinds of edge form separate graphs.
    for edges in [nested, destinations] {
        let mut seen = BTreeSet::new();
        let mut open = VecDeque::from([(start.clone(), false, start.to_string())]);
        while let Some((from, through_record, path)) = open.pop_front() {
            for next in edges(view, &from)? {
                let through_record = through_record || next.kind != Owner::User.name();
                let path = format!("{path} -> {next}");
                if next == *start && through_record {
                    return Ok(Some(path));
                }
                if seen.insert((next.clone(), through_record)) {
                    open.push_back((next, through_record, path));
                }
            }
        }
    }
    Ok(None)
}

/// The records of its own kind that a record references.
fn nested(view: &MapView<'_>, from: &RecordRef) -> Result<Vec<RecordRef>, StoreError> {
    let references = view.links(from)?.references.into_iter();
    Ok(references.filter(|other| other.kind == from.kind).collect())
}

/// The users and records to which a call passes on within one plan.
fn destinations(view: &MapView<'_>, from: &RecordRef) -> Result<Vec<RecordRef>, StoreError> {
    let destinations = match Entry::of(from) {
        Some(entry) if entry.reach == Reach::Relay => view.links(from)?.destinations,
        None if from.kind == Owner::User.name() => {
            let user = view.user(&UserId::stored(from.id.clone()))?;
            user.map(|user| forwards(user.value.forwards)).unwrap_or_default()
        }
        _ => Vec::new(),
    };
    destinations
        .iter()
        .filter_map(|to| to.target(view).transpose())
        .collect()
}

pub(crate) fn forwards(
    Forwards {
        always,
        busy,
        no_answer,
        offline,
    }: Forwards,
) -> Vec<Destination> {
    let numbers = [always, busy, no_answer, offline].into_iter().flatten();
    numbers.map(|number| Destination::Number(number.into())).collect()
}
