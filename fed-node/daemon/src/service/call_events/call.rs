//! One call in progress: its account, and the present state of its parties.

use std::collections::BTreeSet;
use std::sync::Arc;

use fed_ari::services::{Account, Fact, FactKind as Kind, Leg};
use fed_core::ids::NodeId;
use fed_proto::client as pb;

use super::wording::{cause, word};
use super::{account, party};

/// Bounds what an edge node can make this node keep of one call.
pub(super) const MOST_ITEMS: usize = 1_000;
/// Parties in one event. A page can have more.
const MOST_LISTED: usize = 50;

const ACTIVE: &str = "active";

/// What a filter can name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tag {
    User(String),
    Queue(String),
    Trunk(String),
}

/// An event, with all that its call has involved so far. One that concerns no call has no tags.
#[derive(Debug)]
pub(super) struct Tagged {
    pub(super) event: pb::CallEvent,
    pub(super) tags: Option<Arc<BTreeSet<Tag>>>,
}

/// The kind, party and detail of an event.
pub(super) type News = (&'static str, Option<pb::CallParty>, String);

#[derive(Debug, Default)]
pub(super) struct Call {
    pub(super) account: Account,
    parties: Vec<pb::CallParty>,
    is_queued: bool,
    slot: String,
    /// Each node at which it has channels, with its id there.
    pub(super) parts: BTreeSet<(NodeId, String)>,
    /// The nodes that have stated any of its facts.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The ids of the calls that were joined into it.
    pub(super) joined: Vec<String>,
    /// A provider's call is reported once its DID is known, and whether its caller is to be shown.
    is_unreported: bool,
    tags: Arc<BTreeSet<Tag>>,
}

impl Call {
    /// Applies a fact of the node with this name, and returns its events. `is_own` unless it is about a joined call.
    pub(super) fn follow(&mut self, node: &str, mut fact: Fact, is_own: bool) -> Vec<News> {
        let is_outside = fact.party.as_ref().is_some_and(|(_, party)| !party.trunk.is_empty());
        let is_early = fact.kind == Kind::Started && !fact.is_restated && is_outside;
        let was_unreported = std::mem::replace(&mut self.is_unreported, is_early);
        let is_unknown = is_early || was_unreported && fact.kind != Kind::Inbound;
        if let Some((_, party)) = fact.party.as_mut().filter(|(_, party)| party.is_withheld || is_unknown) {
            (party.number, party.name) = Default::default();
        }
        if is_own {
            self.account.add(node, &fact);
        }
        let news = self.change(node, fact).filter(|_| !is_early);
        let started = was_unreported.then(|| ("started", self.caller(), String::new()));
        started.into_iter().chain(news).collect()
    }

    fn change(&mut self, node: &str, fact: Fact) -> Option<News> {
        let (detail, none) = (fact.detail, String::new());
        let party = fact.party.map(|(channel, of)| party(node, &channel, &of));
        let (kind, state, detail) = match fact.kind {
            Kind::Started => ("started", ACTIVE, none),
            Kind::Inbound => ("", ACTIVE, none),
            Kind::Ringing => ("ringing", "ringing", none),
            Kind::Answered => ("answered", ACTIVE, none),
            // Whoever has picked up, pulled or retrieved the call. The target of a transfer has answered before.
            Kind::Connected if !detail.is_empty() && party.as_ref()?.trunk.is_empty() => ("answered", ACTIVE, none),
            Kind::Held => ("held", "holding", none),
            Kind::Resumed => ("resumed", ACTIVE, none),
            Kind::Transferred => ("transferred", "", detail),
            Kind::HungUp | Kind::Released => ("left", "", cause(&detail)),
            Kind::Room => return Some(("answered", party, format!("room {detail}"))),
            Kind::Parked => {
                self.slot.clone_from(&detail);
                return Some(("parked", party, detail));
            }
            Kind::Unparked => return Some(("unparked", party, std::mem::take(&mut self.slot))),
            Kind::Queued => {
                self.is_queued = true;
                self.tag(Tag::Queue(detail));
                return (!fact.is_restated).then_some(("queued", party, none));
            }
            Kind::Dequeued | Kind::Abandoned => {
                let has_left = std::mem::take(&mut self.is_queued) && !["", "answered"].contains(&detail.as_str());
                return has_left.then(|| ("dequeued", party, fed_ari::services::queue_outcome(&detail).to_owned()));
            }
            Kind::Mailbox | Kind::Sought => return self.tag(Tag::User(detail)),
            // A reader that begins or resumes later may get no other fact about that party.
            Kind::Reached => return self.tag(Tag::User(party?.user)),
            Kind::Trunk | Kind::MobileTrunk => return self.tag(Tag::Trunk(detail)),
            _ => return None,
        };
        let mut party = party.filter(|_| self.parties.len() < MOST_ITEMS)?;
        state.clone_into(&mut party.state);
        // The queue's owner says so too, but later.
        let is_caller = |leg: &Leg| (&leg.node, &leg.channel) == (&party.node, &party.channel);
        self.is_queued &= kind != "answered" || self.account.caller().is_some_and(is_caller);
        let is_same = |other: &pb::CallParty| (&other.node, &other.channel) == (&party.node, &party.channel);
        match (self.parties.iter().position(is_same), state.is_empty()) {
            (Some(at), true) => drop(self.parties.remove(at)),
            (Some(at), false) => self.parties[at] = party.clone(),
            // The caller is listed first, whichever node was faster.
            (None, false) if fact.kind == Kind::Started => self.parties.insert(0, party.clone()),
            (None, is_absent) => self.parties.extend((!is_absent).then(|| party.clone())),
        }
        self.tag(Tag::User(party.user.clone()));
        self.tag(Tag::Trunk(party.trunk.clone()));
        (!kind.is_empty()).then_some((kind, Some(party), detail))
    }

    fn tag(&mut self, tag: Tag) -> Option<News> {
        if !self.tags.contains(&tag) && self.tags.len() < MOST_ITEMS {
            Arc::make_mut(&mut self.tags).insert(tag);
        }
        None
    }

    /// Takes in the parties of a call that continues in this one.
    pub(super) fn absorb(&mut self, old: Self) {
        self.parties.extend(old.parties);
        self.parts.extend(old.parts);
        self.nodes.extend(old.nodes);
        old.tags.iter().for_each(|tag| drop(self.tag(tag.clone())));
    }

    /// Takes out a node's parts and parties. Returns whether it had any.
    pub(super) fn withdraw(&mut self, node: NodeId, name: &str) -> bool {
        self.parties.retain(|party| party.node != name);
        self.parts.extract_if(.., |(at, _)| *at == node).count() > 0
    }

    /// A measure of its memory.
    pub(super) fn items(&self) -> usize {
        1 + self.parties.len()
            + self.tags.len()
            + self.joined.len()
            + self.account.leg_count()
            + self.account.recordings().count()
    }

    /// The name of a node at which it is.
    pub(super) fn node(&self) -> &str {
        let caller = self.account.caller().map(|caller| caller.node.as_str());
        caller
            .or(self.parties.first().map(|party| party.node.as_str()))
            .unwrap_or_default()
    }

    fn caller(&self) -> Option<pb::CallParty> {
        let leg = self.account.caller()?;
        let is_it = |party: &&pb::CallParty| (&party.node, &party.channel) == (&leg.node, &leg.channel);
        let present = self.parties.iter().find(is_it).cloned();
        present.or_else(|| Some(party(&leg.node, &leg.channel, &leg.party)))
    }

    pub(super) fn event(&self, (kind, party, detail): News, id: &str, node: &str, at_ms: u64) -> Tagged {
        let (mut event, is_over) = (pb::CallEvent::default(), kind == "ended");
        (event.kind, event.call_id, event.node, event.at_unix_ms) =
            (kind.to_owned(), id.to_owned(), node.to_owned(), at_ms);
        (event.party, event.detail, event.caller) = (party, detail, self.caller());
        (event.dialled, event.queue) = (self.account.dialled().to_owned(), self.account.queue().to_owned());
        let account = event.account.insert(account(&self.account, is_over, at_ms));
        if is_over {
            (event.party, event.outcome) = (account.hung_up_by.clone(), word(self.account.outcome()));
            self.account.joined_into().clone_into(&mut event.joined_into);
        } else {
            event.parties = self.parties.iter().take(MOST_LISTED).cloned().collect();
            (event.queued, event.parking_slot) = (self.is_queued, self.slot.clone());
            account.legs.clear();
        }
        let tags = Some(Arc::clone(&self.tags));
        Tagged { event, tags }
    }
}
