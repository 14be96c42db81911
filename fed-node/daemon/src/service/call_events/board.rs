//! The calls of all nodes, as a pure state machine that turns facts into events.
//!
//! Each node's facts arrive in order, but those of different nodes can overtake each other.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use fed_ari::services::{Fact, FactKind as Kind, Outcome};
use fed_core::ids::NodeId;
use fed_proto::client as pb;

use super::wording::{cause, word};

/// How long the facts of a call wait for those of the node where it began.
const OVERTAKING_MS: u64 = 1_000;
/// After this, the calls of a node that does not answer count as ended.
const LOST_MS: u64 = 30_000;
/// The ids of ended calls that are remembered, so that late facts do not revive them.
const MOST_ENDED: usize = 10_000;
/// Bounds on what an edge node can make this node keep.
const MOST_CALLS: usize = 200_000;
const MOST_ITEMS: usize = 1_000;
const MOST_EARLY: usize = 50;
/// Calls, parties and tags of one node.
const MOST_HELD: usize = 200_000;
/// Parties in one event. A page can have more.
const MOST_LISTED: usize = 50;

const RINGING: &str = "ringing";
const ACTIVE: &str = "active";

/// What a filter can name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tag {
    User(String),
    Queue(String),
    Trunk(String),
}

/// An event, with all that its call has involved so far. A gap has no tags.
#[derive(Debug)]
pub(super) struct Tagged {
    pub(super) event: pb::CallEvent,
    pub(super) tags: Option<Arc<BTreeSet<Tag>>>,
}

#[derive(Debug, Default)]
struct Call {
    caller: Option<pb::CallParty>,
    dialled: String,
    queue: String,
    parties: Vec<pb::CallParty>,
    /// Each node at which it has channels, with its id there.
    parts: BTreeSet<(NodeId, String)>,
    /// The ids of the calls that were joined into it.
    joined: Vec<String>,
    outcome: Option<Outcome>,
    /// A provider's call is reported once its DID is known, and whether its caller is to be shown.
    is_unreported: bool,
    hung_up_by: Option<pb::CallParty>,
    tags: Arc<BTreeSet<Tag>>,
}

#[derive(Debug, Default)]
struct Node {
    name: String,
    /// Since when its facts are missing, and why.
    gap: Option<(u64, String)>,
}

#[derive(Debug, Default)]
pub(super) struct Board {
    nodes: BTreeMap<NodeId, Node>,
    calls: BTreeMap<String, Call>,
    /// The call in which each joined call continues.
    aliases: BTreeMap<String, String>,
    /// By call: the facts that have overtaken its start, and when the first arrived.
    early: BTreeMap<String, (u64, Vec<(NodeId, Fact)>)>,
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
            let items = 1 + call.parties.len() + call.tags.len() + call.joined.len();
            call.parts
                .iter()
                .for_each(|(node, _)| *held.entry(*node).or_default() += items);
        }
        for (node, _) in held.into_iter().filter(|(_, items)| *items > MOST_HELD) {
            self.interrupt(node, "it reports more calls than a server can carry");
        }
        let is_lost = |node: &Node| {
            node.gap
                .as_ref()
                .is_some_and(|(since, _)| self.now_ms.abs_diff(*since) > LOST_MS)
        };
        let lost = self
            .nodes
            .iter()
            .filter(|(id, node)| !names.contains_key(id) || is_lost(node));
        for node in Vec::from_iter(lost.map(|(id, _)| *id)) {
            for id in self.withdraw(node) {
                self.end_if_over(&id, node, "gap");
            }
        }
        self.nodes.retain(|id, _| names.contains_key(id));
        let now_ms = self.now_ms;
        let due = Vec::from_iter(
            self.early
                .extract_if(.., |_, (since, _)| now_ms.abs_diff(*since) > OVERTAKING_MS),
        );
        due.into_iter()
            .flat_map(|(_, (_, facts))| facts)
            .for_each(|(node, fact)| self.apply(node, &fact, true));
    }

    /// Notes that a node's facts are missing from now on.
    pub(super) fn interrupt(&mut self, id: NodeId, why: &str) {
        if let Some(node) = self.nodes.get_mut(&id).filter(|node| node.gap.is_none()) {
            node.gap = Some((self.now_ms, why.to_owned()));
            self.events.push(gap(self.now_ms, &node.name, why));
        }
    }

    /// Replaces all that a node has said by the facts that describe its present calls.
    pub(super) fn replace(&mut self, node: NodeId, facts: &[Fact]) {
        self.nodes.entry(node).and_modify(|node| node.gap = None);
        let mut touched = self.withdraw(node);
        for fact in facts {
            self.ended.0.remove(&fact.call);
            self.apply(node, fact, false);
            touched.insert(fact.call.clone());
        }
        for id in BTreeSet::from_iter(touched.iter().map(|id| self.present_id(id))) {
            if !self.end_if_over(&id, node, "gap") {
                self.emit("ongoing", &id, node, self.now_ms, |_| {});
                self.release(&id);
            }
        }
    }

    pub(super) fn receive(&mut self, node: NodeId, fact: Fact) {
        if self.nodes.get(&node).is_some_and(|node| node.gap.is_some()) {
            return;
        }
        let origin = fact.call.split('-').next().and_then(|id| id.parse().ok()).map(NodeId);
        let is_reporting = |id: NodeId| id != node && self.nodes.get(&id).is_some_and(|origin| origin.gap.is_none());
        let is_known = self.calls.contains_key(&self.present_id(&fact.call)) || self.ended.0.contains(&fact.call);
        if !is_known && fact.kind != Kind::Merged && origin.is_some_and(is_reporting) && self.early.len() < MOST_ITEMS {
            let (_, facts) = self.early.entry(fact.call.clone()).or_insert((self.now_ms, Vec::new()));
            facts.push((node, fact.clone()));
            if facts.len() == MOST_EARLY {
                self.release(&fact.call);
            }
            return;
        }
        self.apply(node, &fact, true);
        self.release(&fact.call);
    }

    /// The gaps and the calls in progress, for a reader that begins.
    pub(super) fn overview(&self) -> Vec<Tagged> {
        let gaps = self
            .nodes
            .values()
            .filter_map(|node| Some(gap(node.gap.as_ref()?.0, &node.name, &node.gap.as_ref()?.1)));
        let ongoing = |(id, call): (&String, &Call)| {
            let node = call
                .caller
                .iter()
                .chain(&call.parties)
                .next()
                .map_or("", |party| &party.node);
            call.event("ongoing", id, node, self.now_ms)
        };
        gaps.chain(self.calls.iter().map(ongoing)).collect()
    }

    fn present_id(&self, id: &str) -> String {
        self.aliases.get(id).map_or(id, String::as_str).to_owned()
    }

    fn name_of(&self, node: NodeId) -> String {
        self.nodes.get(&node).map(|node| node.name.clone()).unwrap_or_default()
    }

    fn release(&mut self, id: &str) {
        for (node, fact) in self.early.remove(id).into_iter().flat_map(|(_, facts)| facts) {
            self.apply(node, &fact, true);
        }
    }

    /// Takes a node's parts out of all calls, and returns those.
    fn withdraw(&mut self, node: NodeId) -> BTreeSet<String> {
        let (name, mut touched) = (self.name_of(node), BTreeSet::new());
        for (id, call) in &mut self.calls {
            if call.parts.extract_if(.., |(at, _)| *at == node).count() > 0 {
                call.parties.retain(|party| party.node != name);
                touched.insert(id.clone());
            }
        }
        touched
    }

    fn apply(&mut self, node: NodeId, fact: &Fact, is_news: bool) {
        if fact.kind == Kind::Merged {
            return self.merge(node, fact);
        }
        let (id, name) = (self.present_id(&fact.call), self.name_of(node));
        if !self.calls.contains_key(&id) && (self.ended.0.contains(&id) || self.calls.len() >= MOST_CALLS) {
            return;
        }
        let call = self.calls.entry(id.clone()).or_default();
        call.outcome = call.outcome.max(fact.outcome);
        if fact.kind == Kind::Ended {
            call.parts.remove(&(node, fact.call.clone()));
            let mut detail = "";
            // A node that does not answer cannot keep a call alive by itself.
            if call
                .parts
                .iter()
                .all(|(at, _)| self.nodes.get(at).is_none_or(|at| at.gap.is_some()))
            {
                detail = if std::mem::take(&mut call.parts).is_empty() {
                    ""
                } else {
                    "gap"
                };
            }
            self.end_if_over(&id, node, detail);
            return;
        }
        call.parts.insert((node, fact.call.clone()));
        let mut party = fact
            .party
            .as_ref()
            .map(|(channel, party)| super::party(&name, channel, party));
        let is_early =
            fact.kind == Kind::Started && !fact.is_restated && party.as_ref().is_some_and(|of| !of.trunk.is_empty());
        let was_unreported = std::mem::replace(&mut call.is_unreported, is_early);
        if let Some(party) = party
            .as_mut()
            .filter(|party| party.withheld || is_early || was_unreported && fact.kind != Kind::Inbound)
        {
            (party.number, party.name) = Default::default();
        }
        let event = call.follow(fact, party.as_mut()).filter(|_| is_news && !is_early);
        if was_unreported && is_news {
            self.emit("started", &id, node, fact.at_ms, |event| {
                event.party = event.caller.clone()
            });
        }
        if let Some((kind, detail)) = event {
            self.emit(kind, &id, node, fact.at_ms, |event| {
                (event.party, event.detail) = (party, detail)
            });
        }
    }

    fn merge(&mut self, node: NodeId, fact: &Fact) {
        let (from, into) = (self.present_id(&fact.call), self.present_id(&fact.detail));
        if self.calls.len() >= MOST_CALLS {
            return;
        }
        let is_new = from != into && self.calls.contains_key(&from);
        if is_new {
            self.calls
                .entry(from.clone())
                .and_modify(|call| call.outcome = Some(Outcome::Answered));
            self.emit("ended", &from, node, fact.at_ms, |event| {
                (event.outcome, event.joined_into) = (word(Outcome::Answered), into.clone());
                event.parties.clear();
            });
        }
        let old = (from != into).then(|| self.calls.remove(&from).unwrap_or_default());
        let call = self.calls.entry(into.clone()).or_default();
        if let Some(old) = old {
            for id in old
                .joined
                .into_iter()
                .chain([from])
                .take(MOST_ITEMS.saturating_sub(call.joined.len()))
            {
                self.aliases.insert(id.clone(), into.clone());
                call.joined.push(id);
            }
            call.parties.extend(old.parties);
            call.parts.extend(old.parts);
            old.tags.iter().for_each(|tag| call.tag(tag.clone()));
            (call.outcome, call.hung_up_by) = (Some(Outcome::Answered), None);
        }
        call.parts.remove(&(node, fact.call.clone()));
        call.parts.insert((node, fact.detail.clone()));
        if is_new {
            self.emit("joined", &into, node, fact.at_ms, |event| {
                event.detail.clone_from(&fact.call)
            });
        }
    }

    /// Returns whether the call is over.
    fn end_if_over(&mut self, id: &str, node: NodeId, detail: &str) -> bool {
        let Some(call) = self.calls.get_mut(id) else {
            return true;
        };
        if !call.parts.is_empty() {
            return false;
        }
        call.parties.clear();
        let (party, outcome) = (call.hung_up_by.take(), word(call.outcome.unwrap_or(Outcome::Failed)));
        self.emit("ended", id, node, self.now_ms, |event| {
            (event.party, event.outcome, event.detail) = (party, outcome, detail.to_owned());
        });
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
        true
    }

    fn emit(&mut self, kind: &str, id: &str, node: NodeId, at_ms: u64, complete: impl FnOnce(&mut pb::CallEvent)) {
        if let Some(call) = self.calls.get(id) {
            let mut tagged = call.event(kind, id, &self.name_of(node), at_ms);
            complete(&mut tagged.event);
            self.events.push(tagged);
        }
    }
}

impl Call {
    /// Applies a fact and sets its party's state. Returns the kind and detail of its event, if it has one.
    fn follow(&mut self, fact: &Fact, party: Option<&mut pb::CallParty>) -> Option<(&'static str, String)> {
        let detail = fact.detail.clone();
        let (kind, state, detail) = match fact.kind {
            Kind::Started => ("started", ACTIVE, String::new()),
            Kind::Ringing => (RINGING, RINGING, String::new()),
            Kind::Answered => ("answered", ACTIVE, String::new()),
            Kind::Held => ("held", "holding", String::new()),
            Kind::Resumed => ("resumed", ACTIVE, String::new()),
            Kind::Transferred => ("transferred", "", detail),
            Kind::HungUp | Kind::Released => ("left", "", cause(&detail)),
            Kind::Parked => return Some(("parked", detail)),
            Kind::Room => return Some(("answered", format!("room {detail}"))),
            Kind::Queued => {
                self.tag(Tag::Queue(detail.clone()));
                self.queue = detail;
                return Some(("queued", String::new()));
            }
            Kind::Dialled => {
                self.dialled = detail;
                return None;
            }
            Kind::Mailbox | Kind::Sought => {
                self.tag(Tag::User(detail));
                return None;
            }
            Kind::Inbound => ("", ACTIVE, String::new()),
            _ => return None,
        };
        let party = party.filter(|_| self.parties.len() < MOST_ITEMS);
        if fact.kind == Kind::Inbound || fact.kind == Kind::Started && self.dialled.is_empty() {
            self.dialled.clone_from(&fact.detail);
        }
        let party = party?;
        state.clone_into(&mut party.state);
        let is_same = |other: &pb::CallParty| (&other.node, &other.channel) == (&party.node, &party.channel);
        let before = self.parties.iter().position(is_same);
        if fact.kind == Kind::Started || self.caller.as_ref().is_some_and(is_same) {
            self.caller = Some(party.clone());
        }
        match fact.kind {
            Kind::HungUp if before.is_some_and(|at| self.parties[at].state != RINGING) => {
                self.hung_up_by.get_or_insert_with(|| party.clone());
            }
            Kind::Answered | Kind::Transferred => self.hung_up_by = None,
            _ => {}
        }
        match (before, state.is_empty()) {
            (Some(at), true) => drop(self.parties.remove(at)),
            (Some(at), false) => self.parties[at] = party.clone(),
            (None, is_absent) => self.parties.extend((!is_absent).then(|| party.clone())),
        }
        self.tag(Tag::User(party.user.clone()));
        self.tag(Tag::Trunk(party.trunk.clone()));
        (!kind.is_empty()).then_some((kind, detail))
    }

    fn tag(&mut self, tag: Tag) {
        if !self.tags.contains(&tag) && self.tags.len() < MOST_ITEMS {
            Arc::make_mut(&mut self.tags).insert(tag);
        }
    }

    fn event(&self, kind: &str, id: &str, node: &str, at_ms: u64) -> Tagged {
        let mut event = pb::CallEvent::default();
        (event.kind, event.call_id, event.node, event.at_unix_ms) =
            (kind.to_owned(), id.to_owned(), node.to_owned(), at_ms);
        (event.caller, event.parties) = (
            self.caller.clone(),
            self.parties.iter().take(MOST_LISTED).cloned().collect(),
        );
        (event.dialled, event.queue) = (self.dialled.clone(), self.queue.clone());
        let tags = Some(Arc::clone(&self.tags));
        Tagged { event, tags }
    }
}

/// `node` is empty if the events of all nodes are missing.
pub(super) fn gap(at_ms: u64, node: &str, why: &str) -> Tagged {
    let mut event = pb::CallEvent::default();
    (event.kind, event.node, event.detail, event.at_unix_ms) =
        ("gap".to_owned(), node.to_owned(), why.to_owned(), at_ms);
    Tagged { event, tags: None }
}
