//! The calls of all nodes, as a pure state machine that turns facts into events.
//!
//! Each node's facts arrive in order, but those of different nodes can overtake each other.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};

use fed_ari::services::{Cursor, Fact, FactKind as Kind};
use fed_core::ids::NodeId;
use fed_proto::client as pb;

use super::call::{Call, MOST_ITEMS, News, Tagged};
use super::position::{Place, Position};

/// How long a fact waits for those of another node that it has overtaken.
const OVERTAKING_MS: u64 = 1_000;
/// After this, the calls of a node that does not answer count as ended.
const LOST_MS: u64 = 30_000;
/// The ids of ended calls that are remembered, so that late facts do not revive them.
const MOST_ENDED: usize = 10_000;
/// Bounds on what an edge node can make this node keep.
const MOST_CALLS: usize = 200_000;
const MOST_EARLY: usize = 50;
/// Calls, parties and tags of one node.
const MOST_HELD: usize = 200_000;

/// A fact with its node, and its number there.
pub(super) type Numbered = (NodeId, u64, Fact);

#[derive(Debug, Default)]
struct Node {
    name: String,
    /// Since when its facts are missing, and why.
    gap: Option<(u64, String)>,
}

#[derive(Debug, Default)]
pub(super) struct Board {
    nodes: BTreeMap<NodeId, Node>,
    pub(super) position: Position,
    calls: BTreeMap<String, Call>,
    /// The call in which each joined call continues.
    aliases: BTreeMap<String, String>,
    /// By call: the facts that have overtaken others, and when the first arrived.
    early: BTreeMap<String, (u64, Vec<Numbered>)>,
    ended: (HashSet<String>, VecDeque<String>),
    now_ms: u64,
    events: Vec<Tagged>,
}

impl Board {
    /// Gives the board inputs at a Unix time, and returns the events.
    pub(super) fn at(&mut self, now_ms: u64, inputs: impl FnOnce(&mut Self)) -> Vec<Tagged> {
        self.now_ms = now_ms;
        inputs(self);
        std::mem::take(&mut self.events)
    }

    /// Sets the nodes that carry calls, and ends the waits that are over.
    pub(super) fn tick(&mut self, names: &BTreeMap<NodeId, String>) {
        for (id, name) in names {
            name.clone_into(&mut self.nodes.entry(*id).or_default().name);
        }
        let mut held = BTreeMap::<NodeId, usize>::new();
        for call in self.calls.values() {
            (call.parts.iter()).for_each(|(node, _)| *held.entry(*node).or_default() += call.items());
        }
        for (node, _) in held.into_iter().filter(|(_, items)| *items > MOST_HELD) {
            self.interrupt(node, "it reports more calls than a server can carry");
        }
        let now_ms = self.now_ms;
        let is_lost = |node: &Node| (node.gap.as_ref()).is_some_and(|(since, _)| now_ms.abs_diff(*since) > LOST_MS);
        let lost = (self.nodes.iter()).filter(|(id, node)| !names.contains_key(id) || is_lost(node));
        for node in Vec::from_iter(lost.map(|(id, _)| *id)) {
            for id in self.withdraw(node) {
                self.end_if_over(&id, node, "gap");
            }
            self.position.0.remove(&node);
        }
        self.nodes.retain(|id, _| names.contains_key(id));
        let is_due = |_: &String, (since, _): &mut (u64, _)| now_ms.abs_diff(*since) > OVERTAKING_MS;
        for (_, (_, facts)) in Vec::from_iter(self.early.extract_if(.., is_due)) {
            facts.into_iter().for_each(|fact| self.publish(fact));
        }
    }

    /// Notes that a node's facts are missing from now on.
    pub(super) fn interrupt(&mut self, id: NodeId, why: &str) {
        if let Some(node) = self.nodes.get_mut(&id).filter(|node| node.gap.is_none()) {
            node.gap = Some((self.now_ms, why.to_owned()));
            let event = notice("gap", self.now_ms, &node.name, why);
            self.send(event);
        }
    }

    /// Applies facts whose events a reader has had, or has missed for good. Returns the calls that they concern.
    pub(super) fn recall(&mut self, facts: impl IntoIterator<Item = (NodeId, Fact)>) -> BTreeSet<String> {
        let (known, mut touched) = (BTreeSet::from_iter(self.calls.keys().cloned()), BTreeSet::new());
        for (node, fact) in facts {
            self.revive(&fact.call);
            touched.insert(fact.call.clone());
            // A reader that knows a call learns that it was joined.
            let mut events = self.apply(node, fact).into_iter();
            let ended = events.find(|of| of.event.kind == "ended" && known.contains(&of.event.call_id));
            ended.into_iter().for_each(|event| self.send(event));
        }
        let mut touched = BTreeSet::from_iter(touched.iter().map(|id| self.present_id(id)));
        let is_over = |id: &String| !known.contains(id) && self.calls.get(id).is_none_or(|call| call.parts.is_empty());
        Vec::from_iter(touched.extract_if(.., is_over))
            .iter()
            .for_each(|id| self.forget(id));
        touched
    }

    /// Accepts facts again of a call that counted as ended.
    pub(super) fn revive(&mut self, id: &str) {
        self.ended.0.remove(id);
    }

    /// Replaces all that a node has said by the facts of its present calls, which end at the cursor.
    pub(super) fn replace(&mut self, node: NodeId, facts: Vec<Fact>, cursor: Cursor) {
        self.nodes.entry(node).and_modify(|node| node.gap = None);
        self.early
            .values_mut()
            .for_each(|(_, facts)| facts.retain(|(of, ..)| *of != node));
        // Until the reader has all of the following events, it cannot resume at this node.
        self.position.0.remove(&node);
        let mut touched = self.withdraw(node);
        touched.extend(self.recall(facts.into_iter().map(|fact| (node, fact))));
        for id in BTreeSet::from_iter(touched.iter().map(|id| self.present_id(id))) {
            if !self.end_if_over(&id, node, "gap") {
                let ongoing = self.event(("ongoing", None, String::new()), &id, node, self.now_ms);
                ongoing.into_iter().for_each(|event| self.send(event));
                self.release(&id);
            }
        }
        self.position.0.insert(node, Place::at(cursor));
    }

    pub(super) fn receive(&mut self, (node, number, fact): Numbered) {
        if self.nodes.get(&node).is_some_and(|node| node.gap.is_some()) {
            return;
        }
        if let Some(place) = self.position.0.get_mut(&node) {
            place.cursor.next = place.cursor.next.max(number.saturating_add(1));
            place.pending.entry(number).or_default();
        }
        let (id, held) = (fact.call.clone(), self.early.get(&fact.call));
        let is_behind = held.is_some_and(|(_, facts)| facts.iter().any(|(of, ..)| *of == node));
        let is_early = is_behind || self.has_overtaken(node, &fact) && self.early.len() < MOST_ITEMS;
        if !is_early {
            self.publish((node, number, fact));
            return self.release(&id);
        }
        let (_, facts) = self.early.entry(id.clone()).or_insert((self.now_ms, Vec::new()));
        facts.push((node, number, fact));
        if facts.len() >= MOST_EARLY {
            let facts = self.early.remove(&id).into_iter().flat_map(|(_, facts)| facts);
            facts.for_each(|fact| self.publish(fact));
        }
    }

    /// Whether a fact precedes the start of its call, or ends it before a node to which it was sent has told of it.
    fn has_overtaken(&self, node: NodeId, fact: &Fact) -> bool {
        let is_reporting = |id: &NodeId| *id != node && self.nodes.get(id).is_some_and(|other| other.gap.is_none());
        let node_in = |text: &str| text.parse().ok().map(NodeId).filter(is_reporting);
        match self.calls.get(&self.present_id(&fact.call)) {
            Some(call) if fact.kind == Kind::Ended => {
                (fact.detail.split(',').filter_map(node_in)).any(|other| !call.nodes.contains(&other))
            }
            Some(_) => false,
            None => !self.ended.0.contains(&fact.call) && fact.call.split('-').next().and_then(node_in).is_some(),
        }
    }

    /// Publishes the facts of a call that need not wait any longer.
    fn release(&mut self, id: &str) {
        while let Some((_, facts)) = self.early.get(id) {
            let is_first = |at: usize| facts[..at].iter().all(|(other, ..)| *other != facts[at].0);
            let is_ready = |at: &usize| is_first(*at) && !self.has_overtaken(facts[*at].0, &facts[*at].2);
            // An end comes last, because the other facts may keep the call alive.
            let ready = (0..facts.len())
                .filter(is_ready)
                .min_by_key(|at| facts[*at].2.kind == Kind::Ended);
            let Some((at, (_, facts))) = ready.zip(self.early.get_mut(id)) else {
                return;
            };
            let fact = facts.remove(at);
            if facts.is_empty() {
                self.early.remove(id);
            }
            self.publish(fact);
        }
    }

    /// Sends those events of a fact that the reader has not had.
    fn publish(&mut self, (node, number, fact): Numbered) {
        let (id, is_end, at_ms) = (self.present_id(&fact.call), fact.kind == Kind::Ended, fact.at_ms);
        let mut events = self.apply(node, fact);
        if is_end && let Some(call) = self.calls.get_mut(&id) {
            // A node that does not answer cannot keep a call alive by itself.
            let is_away = |(at, _): &(NodeId, _)| self.nodes.get(at).is_none_or(|at| at.gap.is_some());
            let is_lost = call.parts.iter().all(is_away) && !std::mem::take(&mut call.parts).is_empty();
            events.extend(self.end(&id, node, if is_lost { "gap" } else { "" }, at_ms));
        }
        let pending = self.position.0.get_mut(&node).map(|place| &mut place.pending);
        let (sent, count) = (pending.and_then(|all| all.remove(&number)), events.len());
        for (index, event) in events.into_iter().enumerate().skip(sent.unwrap_or(0)) {
            if let Some(place) = self.position.0.get_mut(&node) {
                place.pending.remove(&number);
                place.pending.extend((index + 1 < count).then_some((number, index + 1)));
            }
            self.send(event);
        }
    }

    fn send(&mut self, mut tagged: Tagged) {
        tagged.event.id = self.position.id(false);
        self.events.push(tagged);
    }

    /// An event that only has the present id.
    pub(super) fn progress(&self) -> Tagged {
        let mut tagged = notice("progress", self.now_ms, "", "");
        tagged.event.id = self.position.id(false);
        tagged
    }

    /// The gaps and the calls in progress, for a reader that begins, or has missed events for this reason.
    pub(super) fn overview(&self, missed: Option<&str>) -> Vec<Tagged> {
        let gaps = (self.nodes.values()).filter_map(|node| {
            let (since, why) = node.gap.as_ref()?;
            Some(notice("gap", *since, &node.name, why))
        });
        let ongoing =
            |(id, call): (&String, &Call)| call.event(("ongoing", None, String::new()), id, call.node(), self.now_ms);
        let missed = missed.map(|why| notice("gap", self.now_ms, "", why));
        let mut events = Vec::from_iter(missed.into_iter().chain(gaps).chain(self.calls.iter().map(ongoing)));
        let id = self.position.id(true);
        events.iter_mut().for_each(|tagged| tagged.event.id.clone_from(&id));
        events.into_iter().chain([self.progress()]).collect()
    }

    fn present_id(&self, id: &str) -> String {
        self.aliases.get(id).map_or(id, String::as_str).to_owned()
    }

    fn name_of(&self, node: NodeId) -> String {
        self.nodes.get(&node).map(|node| node.name.clone()).unwrap_or_default()
    }

    /// Takes a node's parts out of all calls, and returns those.
    fn withdraw(&mut self, node: NodeId) -> BTreeSet<String> {
        let name = self.name_of(node);
        let withdraw = |(id, call): (&String, &mut Call)| call.withdraw(node, &name).then(|| id.clone());
        self.calls.iter_mut().filter_map(withdraw).collect()
    }

    /// Returns the events of a fact, except for the end of a call that has no part left.
    fn apply(&mut self, node: NodeId, fact: Fact) -> Vec<Tagged> {
        let (id, name, at_ms) = (self.present_id(&fact.call), self.name_of(node), fact.at_ms);
        let is_closed = self.ended.0.contains(&id) || self.calls.len() >= MOST_CALLS;
        if fact.kind == Kind::Merged && self.calls.len() < MOST_CALLS {
            return self.merge(node, &fact);
        } else if !self.calls.contains_key(&id) && is_closed {
            return Vec::new();
        }
        let call = self.calls.entry(id.clone()).or_default();
        call.nodes.insert(node);
        match fact.kind {
            Kind::Ended => call.parts.remove(&(node, fact.call.clone())),
            _ => call.parts.insert((node, fact.call.clone())),
        };
        let is_own = id == fact.call;
        let news = call.follow(&name, fact, is_own).into_iter();
        news.map(|news| call.event(news, &id, &name, at_ms)).collect()
    }

    fn merge(&mut self, node: NodeId, fact: &Fact) -> Vec<Tagged> {
        let (from, into, name) = (
            self.present_id(&fact.call),
            self.present_id(&fact.detail),
            self.name_of(node),
        );
        let mut events = Vec::new();
        if from != into {
            let known = self.calls.remove(&from).map(|mut old| {
                old.account.add(&name, fact);
                events.push(old.event(("ended", None, String::new()), &from, &name, fact.at_ms));
                old
            });
            let (mut old, call) = (known.unwrap_or_default(), self.calls.entry(into.clone()).or_default());
            let room = MOST_ITEMS.saturating_sub(call.joined.len());
            for id in std::mem::take(&mut old.joined).into_iter().chain([from]).take(room) {
                self.aliases.insert(id.clone(), into.clone());
                call.joined.push(id);
            }
            call.absorb(old);
        }
        let call = self.calls.entry(into.clone()).or_default();
        call.nodes.insert(node);
        call.parts.remove(&(node, fact.call.clone()));
        call.parts.insert((node, fact.detail.clone()));
        if !events.is_empty() {
            events.push(call.event(("joined", None, fact.call.clone()), &into, &name, fact.at_ms));
        }
        events
    }

    /// Returns whether the call is over.
    fn end_if_over(&mut self, id: &str, node: NodeId, detail: &str) -> bool {
        self.end(id, node, detail, self.now_ms)
            .into_iter()
            .for_each(|event| self.send(event));
        !self.calls.contains_key(id)
    }

    fn end(&mut self, id: &str, node: NodeId, detail: &str, at_ms: u64) -> Option<Tagged> {
        self.calls.get(id).filter(|call| call.parts.is_empty())?;
        let event = self.event(("ended", None, detail.to_owned()), id, node, at_ms);
        self.forget(id);
        event
    }

    fn forget(&mut self, id: &str) {
        let joined = self.calls.remove(id).into_iter().flat_map(|call| call.joined);
        let (set, order) = &mut self.ended;
        for id in joined.chain([id.to_owned()]) {
            self.aliases.remove(&id);
            set.insert(id.clone());
            order.push_back(id);
        }
        for old in order.drain(..order.len().saturating_sub(MOST_ENDED)) {
            set.remove(&old);
        }
    }

    fn event(&self, news: News, id: &str, node: NodeId, at_ms: u64) -> Option<Tagged> {
        Some(self.calls.get(id)?.event(news, id, &self.name_of(node), at_ms))
    }
}

/// An event that concerns no call. `node` is empty if it concerns all nodes.
fn notice(kind: &str, at_ms: u64, node: &str, why: &str) -> Tagged {
    let mut event = pb::CallEvent::default();
    (event.kind, event.node, event.detail, event.at_unix_ms) =
        (kind.to_owned(), node.to_owned(), why.to_owned(), at_ms);
    Tagged { event, tags: None }
}
