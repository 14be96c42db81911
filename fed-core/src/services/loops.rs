//! Finds loops of groups, queues and forwards before they are stored.

use std::collections::{BTreeSet, VecDeque};

use crate::ids::{Number, UserId};
use crate::kinds::{Group, Kind, Owner, Queue, RecordRef};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Dialled, resolve};

/// A path from `start` back to itself through a group or queue, such as `group a -> user b -> group a`.
///
/// Users alone may forward to each other, as two colleagues do when busy; routing rings each of them once.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn find_loop(view: &MapView<'_>, start: &RecordRef) -> Result<Option<String>, StoreError> {
    // A nested group lends only its members, not its overflow, so the two kinds of edge form separate graphs.
    for edges in [nested_groups, destinations] {
        let mut seen = BTreeSet::new();
        let mut open = VecDeque::from([(start.clone(), false, start.to_string())]);
        while let Some((from, through_group, path)) = open.pop_front() {
            for next in edges(view, &from)? {
                let through_group = through_group || next.kind != Owner::User.name();
                let path = format!("{path} -> {next}");
                if next == *start && through_group {
                    return Ok(Some(path));
                }
                if seen.insert((next.clone(), through_group)) {
                    open.push_back((next, through_group, path));
                }
            }
        }
    }
    Ok(None)
}

fn nested_groups(view: &MapView<'_>, from: &RecordRef) -> Result<Vec<RecordRef>, StoreError> {
    if from.kind != Group::NAME {
        return Ok(Vec::new());
    }
    let references = view.record_or_default::<Group>(&from.id)?.references();
    Ok(references
        .into_iter()
        .filter(|member| member.kind == Group::NAME)
        .collect())
}

fn destinations(view: &MapView<'_>, from: &RecordRef) -> Result<Vec<RecordRef>, StoreError> {
    let numbers = match from.kind {
        Group::NAME => vec![view.record_or_default::<Group>(&from.id)?.overflow.map(Number::stored)],
        Queue::NAME => vec![view.record_or_default::<Queue>(&from.id)?.overflow.map(Number::stored)],
        kind if kind == Owner::User.name() => {
            let user = view.user(&UserId::stored(from.id.clone()))?;
            let to = user.map(|user| user.value.forwards).unwrap_or_default();
            vec![to.always, to.busy, to.no_answer, to.offline]
        }
        _ => Vec::new(),
    };
    let mut found = Vec::new();
    for number in numbers.into_iter().flatten() {
        found.extend(match resolve(view, number.as_str())? {
            Some(Dialled::User(id)) => Some(Owner::User.reference(id.as_str())),
            Some(Dialled::Device(_)) => None,
            None => view.record_of_number(&number)?,
        });
    }
    Ok(found)
}
