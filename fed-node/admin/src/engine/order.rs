//! Orders changes so that a node accepts each of them. Pure.
//!
//! Puts precede deletions, and kinds follow a fixed rank. Within that, what is referenced is put first and deleted
//! last, and a number is given up before it is taken. Records may name each other as destinations in a cycle, which a
//! node accepts within one batch.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, HashSet};

use fed_core::call::Destination;
use fed_core::features::blocklist::BlocklistPart;
use fed_core::features::phone::Phone;
use fed_core::features::site::Site;
use fed_core::kinds::{Body, DeviceOptions, Iax2Secret, InboundRoute, Kind, Music, OutboundRoute, Profile};
use fed_node_base::records::shape::{DEVICE, SETTING, Shape, USER, text};
use serde_json::Value;

use super::Change;

/// Steps that are further apart than this are not kept in one batch.
const LONGEST_JOIN: usize = 500;

/// One write.
pub(super) struct Step<'c> {
    pub change: &'c Change,
    /// `None` deletes the object.
    pub body: Option<Cow<'c, Body>>,
    /// False if an earlier step writes the same object.
    pub(super) is_first: bool,
    /// The last position that belongs into its batch.
    pub(super) joined_until: usize,
    /// A position that must be in an earlier batch.
    pub after: Option<usize>,
}

type Key = (&'static str, String);

/// The connections of an object in one state.
#[derive(Default)]
struct Links {
    /// Numbers, ids and keys that nothing else may have.
    names: BTreeSet<String>,
    references: Vec<Key>,
    destinations: Vec<Destination>,
}

impl Links {
    fn of(change: &Change, body: Option<&Body>) -> Self {
        let (Change { shape, id, .. }, mut links) = (change, Self::default());
        let Some(body) = body else { return links };
        if let Some(schema) = shape.schema {
            let own = schema.links_of(body);
            links.names = own.numbers.into_iter().map(String::from).chain(own.keys).collect();
            links.references = own
                .references
                .into_iter()
                .map(|target| (target.kind, target.id))
                .collect();
            links
                .references
                .extend(schema.owner.map(|owner| (owner.name(), id.clone())));
            links.references.extend(music_of(shape, body));
            links.destinations = own.destinations;
        } else if shape.name != SETTING {
            let numbers = shape.field("numbers").into_iter().flat_map(|field| field.texts(body));
            links.names = numbers.chain([id.as_str()]).map(str::to_owned).collect();
            links
                .references
                .extend((shape.name == DEVICE).then(|| (USER, text(body, "user").to_owned())));
        }
        links
    }
}

/// A profile may name a class of Asterisk's own, so its music is no reference. A node still refuses to delete it.
fn music_of(shape: &Shape, body: &Body) -> Option<Key> {
    let body = (shape.name == Profile::NAME).then(|| Value::from_iter(body.clone()))?;
    let profile: Profile = serde_json::from_value(body).ok()?;
    Some((Music::NAME, Music::choice(&profile)?.to_owned()))
}

/// What a node checks without a reference decides the rank: a route for a forward, a mailbox for a destination.
fn rank(change: &Change) -> i8 {
    let sends = |shape: &Shape| shape.schema.is_some_and(|schema| schema.takes_calls()) || shape.field("to").is_some();
    let rank = match change.shape.name {
        // No part is left without its list, and a node refuses a short list that still has parts.
        BlocklistPart::NAME => return if change.after.is_some() { 7 } else { 5 },
        SETTING => 0,
        USER => 2,
        DEVICE => 3,
        OutboundRoute::NAME => 4,
        Phone::NAME => 7,
        _ if change.shape.owner().is_some() => 5,
        _ if sends(change.shape) => 6,
        _ => 1,
    };
    if change.after.is_some() { rank } else { 20 - rank }
}

/// The edges from one step to others, by index.
#[derive(Default, Clone)]
struct Edges {
    /// Must be written before it.
    needs: Vec<usize>,
    /// Must be written before it, or in its batch.
    wants: Vec<usize>,
    /// Should be in its batch, but keeps its own place in the order.
    joins: Vec<usize>,
}

pub(super) fn steps(changes: &[Change]) -> Vec<Step<'_>> {
    let deleted = changes.iter().filter(|change| change.after.is_none());
    let deleted: HashSet<_> = deleted.map(|change| (change.shape.name, change.id.as_str())).collect();
    let goes_with_owner = |change: &Change| {
        change.after.is_none()
            && change
                .shape
                .owner()
                .is_some_and(|owner| deleted.contains(&(owner.name(), change.id.as_str())))
    };
    let (implied, mut changes): (Vec<_>, Vec<_>) = changes.iter().partition(|change| goes_with_owner(change));
    changes.sort_by_key(|change| rank(change));
    let index: HashMap<Key, usize> = changes
        .iter()
        .zip(0..)
        .map(|(change, at)| ((change.shape.name, change.id.clone()), at))
        .collect();
    let links_before = |change: &Change| Links::of(change, change.before.as_ref().map(|stored| &stored.body));
    let mut before = Vec::from_iter(changes.iter().map(|change| links_before(change)));
    // What a record references stays in use until its owner is deleted.
    for change in implied {
        let owner = change.shape.owner().map(|owner| (owner.name(), change.id.clone()));
        if let Some(at) = owner.and_then(|owner| index.get(&owner)) {
            before[*at].references.extend(links_before(change).references);
        }
    }
    let after = Vec::from_iter(changes.iter().map(|change| Links::of(change, change.after.as_ref())));

    let mut edges = vec![Edges::default(); changes.len()];
    for (from, to, is_reference) in links(&after, &index).filter(|(_, to, _)| changes[*to].after.is_some()) {
        if is_reference {
            &mut edges[from].needs
        } else {
            &mut edges[from].wants
        }
        .push(to);
    }
    for (from, to, is_reference) in links(&before, &index).filter(|(_, to, _)| changes[*to].after.is_none()) {
        if is_reference {
            &mut edges[to].needs
        } else {
            &mut edges[to].wants
        }
        .push(from);
    }
    // A digest depends on the authentication name.
    for (at, change) in changes
        .iter()
        .enumerate()
        .filter(|(_, change)| change.shape.name == DEVICE)
    {
        let companions = [DeviceOptions::NAME, Iax2Secret::NAME].map(|kind| index.get(&(kind, change.id.clone())));
        edges[at].wants.extend(companions.into_iter().flatten());
        // An interrupted run leaves no user whom nobody can reach.
        if let Some(user) = change
            .after
            .as_ref()
            .and_then(|body| index.get(&(USER, text(body, "user").to_owned())))
        {
            edges[*user].wants.push(at);
        }
    }

    let step = |change, body, is_first| {
        Some(Step {
            change,
            body,
            is_first,
            joined_until: 0,
            after: None,
        })
    };
    let mut steps = Vec::from_iter(
        changes
            .iter()
            .map(|change| step(*change, change.after.as_ref().map(Cow::Borrowed), true)),
    );
    let contests = contests(&before, &after);
    let takers: HashSet<usize> = contests.iter().flat_map(|(.., takers)| takers).copied().collect();
    for (holder, names, taken_by) in contests {
        let mut free = holder;
        if let Some(body) = release(changes[holder], &names, takers.contains(&holder)) {
            free = steps.len();
            steps[holder].iter_mut().for_each(|step| step.is_first = false);
            steps.push(step(changes[holder], body.map(Cow::Owned), true));
            edges[holder].needs.push(free);
            edges.push(Edges {
                joins: [&taken_by[..], &[holder]].concat(),
                ..Edges::default()
            });
        }
        taken_by.into_iter().for_each(|taker| edges[taker].needs.push(free));
    }

    let preferred = post_order(0..changes.len(), &edges, |edges| {
        [&edges.needs[..], &edges.wants].concat()
    });
    let order = post_order(preferred, &edges, |edges| edges.needs.clone());
    let mut position = vec![0; order.len()];
    order.iter().enumerate().for_each(|(at, step)| position[*step] = at);
    let ordered = order.iter().enumerate().filter_map(|(at, &own)| {
        let (mut step, Edges { needs, wants, joins }) = (steps[own].take()?, &edges[own]);
        let others = [needs, wants, joins]
            .into_iter()
            .flatten()
            .map(|other| position[*other]);
        step.joined_until = others.filter(|other| *other <= at + LONGEST_JOIN).max().unwrap_or(0);
        // A node completes a phone from its device as it was before the batch.
        if let Some(body) = step.body.as_ref().filter(|_| step.change.shape.name == Phone::NAME) {
            step.after = index
                .get(&(DEVICE, text(body, "device").to_owned()))
                .map(|device| position[*device]);
        }
        Some(step)
    });
    ordered.collect()
}

/// Each link between two of the changes: from, to, and whether it is a reference rather than a destination.
fn links(states: &[Links], index: &HashMap<Key, usize>) -> impl Iterator<Item = (usize, usize, bool)> + use<> {
    let holders: HashMap<&String, usize> = states
        .iter()
        .zip(0..)
        .flat_map(|(links, at)| links.names.iter().map(move |name| (name, at)))
        .collect();
    let mut found = Vec::new();
    for (from, links) in states.iter().enumerate() {
        found.extend(
            links
                .references
                .iter()
                .filter_map(|key| Some((from, *index.get(key)?, true))),
        );
        let targets = links.destinations.iter().filter_map(|to| match to {
            Destination::Record(record) => index.get(&(record.kind, record.id.clone())),
            Destination::Internal(name) | Destination::Number(name) => holders.get(name),
            _ => None,
        });
        found.extend(targets.map(|to| (from, *to, false)));
    }
    found.into_iter()
}

/// Each change that gives up names which others take: its index, the names, and those others.
fn contests<'l>(before: &'l [Links], after: &[Links]) -> Vec<(usize, Vec<&'l str>, Vec<usize>)> {
    let mut takers: HashMap<&String, Vec<usize>> = HashMap::new();
    for (at, links) in after.iter().enumerate() {
        links
            .names
            .difference(&before[at].names)
            .for_each(|name| takers.entry(name).or_default().push(at));
    }
    let contest = |(at, links): (usize, &'l Links)| {
        let dropped = links.names.iter().filter(|name| !after[at].names.contains(*name));
        let names = Vec::from_iter(dropped.filter(|name| takers.contains_key(name)));
        let taken_by = Vec::from_iter(names.iter().flat_map(|name| &takers[name]).copied());
        (!names.is_empty()).then(|| (at, names.into_iter().map(String::as_str).collect(), taken_by))
    };
    before.iter().enumerate().filter_map(contest).collect()
}

/// An interim state of the object without `names`, where the inner `None` is a deletion. `None` if there is none, so
/// that its own change must come first.
fn release(change: &Change, names: &[&str], also_takes: bool) -> Option<Option<Body>> {
    if [InboundRoute::NAME, OutboundRoute::NAME].contains(&change.shape.name) {
        return also_takes.then_some(None);
    }
    let mut body = change.before.as_ref()?.body.clone();
    if change.shape.name == Site::NAME {
        // Its keys have the form `what |value`.
        let is_taken = |value: &Value| {
            let mut taken = names.iter().filter_map(|name| name.split_once('|'));
            taken.any(|(_, taken)| value == taken)
        };
        for field in ["network", "node", "prefix"] {
            match body.get_mut(field) {
                Some(Value::Array(values)) => values.retain(|value| !is_taken(value)),
                Some(value) if is_taken(value) => *value = Value::Null,
                _ => {}
            }
        }
        return Some(Some(body));
    }
    let field = if change.shape.name == USER { "numbers" } else { "number" };
    let numbers = body.get_mut(field)?.as_array_mut()?;
    for name in names {
        // A queue or a room is invalid without a number.
        *numbers.iter_mut().find(|number| number.as_str() == Some(name))? = Value::from(format!("was-{name:.32}"));
    }
    Some(Some(body))
}

/// The steps in the order of `roots`, except that each follows those to which it has an edge, cycles aside.
fn post_order(
    roots: impl IntoIterator<Item = usize>,
    edges: &[Edges],
    next: impl Fn(&Edges) -> Vec<usize>,
) -> Vec<usize> {
    let (mut is_seen, mut order) = (vec![false; edges.len()], Vec::new());
    let mut open = Vec::from_iter(roots.into_iter().map(|root| (root, false)));
    open.reverse();
    while let Some((step, is_done)) = open.pop() {
        if is_done {
            order.push(step);
        } else if !std::mem::replace(&mut is_seen[step], true) {
            open.push((step, true));
            open.extend(next(&edges[step]).into_iter().rev().map(|other| (other, false)));
        }
    }
    order
}
