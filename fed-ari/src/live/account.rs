//! The account of a call: what its facts add up to. Events, stories, the history and the console all read it.
//!
//! Each node's facts must be added in their order. The order among nodes does not matter, so a node can store its own
//! part, and a reader can [merge](Account::merge) the parts. Stored parts are JSON, so the names are frozen.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Fact, Kind, Outcome, Party};

/// Bytes of an id or a number. An edge node is not trusted to bound them.
const LONGEST_TEXT: usize = 400;
/// Of two phones that answer within this time, the server releases one at once.
const AT_ONCE_MS: u64 = 1_000;
/// Beyond this, the legs that were never answered make room.
const MOST_LEGS: usize = 100;
const MOST_RECORDINGS: usize = 32;

/// A text with the Unix time at which it was stated.
type Dated = Option<(u64, String)>;

/// One party's time in a call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Leg {
    /// The name of its server. It is not stored: the reader of a part knows it.
    #[serde(skip)]
    pub node: String,
    /// Empty for a party of which only another server or a call record tells.
    pub channel: String,
    /// Who it is.
    pub party: Party,
    /// Unix times.
    pub began_ms: u64,
    /// When it answered, or came in from a joined call. A caller has it only if its phone was called first.
    pub answered_ms: Option<u64>,
    /// When it left.
    pub left_ms: Option<u64>,
    /// The Q.850 cause of that.
    pub cause: String,
    has_hung_up: bool,
    is_caller: bool,
    /// It has placed a call that was joined into this one.
    has_dialled: bool,
    /// Its node has found it in progress, so its times are too late.
    is_restated: bool,
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    legs: Vec<Leg>,
    outcome: Option<Outcome>,
    /// When the caller was answered, also by a service.
    served_ms: Option<u64>,
    ended_ms: Option<u64>,
    joined: Dated,
    dialled: Dated,
    queue: Dated,
    group: Dated,
    /// The last trunk that was tried, and the last that was tried for a mobile.
    trunk: Dated,
    mobile_trunk: Dated,
    recordings: BTreeSet<String>,
    is_emergency: bool,
    is_dropped: bool,
    /// A node has missed the beginning of its part.
    has_gap: bool,
}

/// How a call has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndCause<'a> {
    /// It continues in another call.
    Joined,
    /// A client of the API has hung it up.
    Dropped,
    /// A party has hung up.
    HungUp,
    /// The caller has given up before any party answered.
    Cancelled,
    /// A server has released the caller, with this Q.850 cause.
    Released(&'a str),
    /// No server has seen its end.
    Unknown,
}

/// What one of Asterisk's call records tells about a call whose facts are missing.
#[derive(Clone, Debug, Default)]
pub struct Estimate {
    /// With what it dialled, if the record is the first at the caller's server.
    pub caller: Option<(Party, String)>,
    /// The party who answered.
    pub callee: Option<Party>,
    /// The trunk that was dialled.
    pub trunk: Option<String>,
    /// Unix times.
    pub started_ms: u64,
    /// Of the answer.
    pub answered_ms: Option<u64>,
    /// Of the end.
    pub ended_ms: Option<u64>,
    /// As guessed from the record.
    pub outcome: Option<Outcome>,
}

fn earliest(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

fn text(dated: &Dated) -> &str {
    dated.as_ref().map_or("", |(_, text)| text)
}

impl Leg {
    fn of(node: &str, fact: &Fact) -> Option<Self> {
        let (channel, party) = fact.party.clone()?;
        let at = |kinds: &[Kind]| kinds.contains(&fact.kind).then_some(fact.at_ms);
        let answered_ms = at(&[Kind::Answered, Kind::Connected, Kind::Reached]);
        let left_ms = at(&[Kind::HungUp, Kind::Released, Kind::Transferred]);
        at(&[Kind::Started, Kind::Inbound, Kind::Ringing])
            .or(answered_ms)
            .or(left_ms)?;
        Some(Self {
            node: node.to_owned(),
            channel,
            party,
            began_ms: fact.at_ms,
            answered_ms,
            left_ms,
            cause: match fact.kind {
                Kind::HungUp | Kind::Released => fact.detail.chars().take(3).collect(),
                _ => String::new(),
            },
            has_hung_up: fact.kind == Kind::HungUp,
            is_caller: fact.kind == Kind::Started,
            has_dialled: fact.kind == Kind::Connected && !fact.detail.is_empty(),
            is_restated: fact.is_restated,
        })
    }

    fn is_same(&self, other: &Self) -> bool {
        (&self.node, &self.channel) == (&other.node, &other.channel)
            && (!self.channel.is_empty() || self.party == other.party)
    }

    /// Orders the legs by their departure, and those of one millisecond in the same way for every reader.
    fn departure(&self) -> (Option<u64>, &str, &str) {
        (self.left_ms, &self.node, &self.channel)
    }

    /// Whether this is the leg of a party of which another server or a call record tells.
    fn is_of(&self, told: &Party) -> bool {
        let is_it = match (&self.party.device, &self.party.trunk) {
            (device, _) if !device.is_empty() => *device == told.device,
            (_, trunk) if !trunk.is_empty() => *trunk == told.trunk,
            _ => self.party == *told,
        };
        is_it && !self.channel.is_empty() && !self.is_caller && self.answered_ms.is_some()
    }

    /// Whether it was released at its answer, because the other had answered too.
    fn has_lost_to(&self, other: &Self) -> bool {
        let is_soon =
            |at_ms: Option<u64>| (at_ms.zip(self.answered_ms)).is_some_and(|(a, b)| a.abs_diff(b) < AT_ONCE_MS);
        let is_outlasted = other.left_ms.is_none() || other.left_ms > self.left_ms;
        !self.has_hung_up
            && !self.cause.is_empty()
            && is_soon(self.left_ms)
            && is_soon(other.answered_ms)
            && is_outlasted
    }

    fn is_inbound(&self) -> bool {
        (self.is_caller || self.has_dialled) && !self.party.trunk.is_empty()
    }

    fn update(&mut self, later: Self) {
        self.began_ms = self.began_ms.min(later.began_ms);
        self.answered_ms = earliest(self.answered_ms, later.answered_ms);
        self.is_caller |= later.is_caller;
        self.has_dialled |= later.has_dialled;
        self.party = later.party;
        if self.left_ms.is_none() {
            (self.left_ms, self.cause, self.has_hung_up) = (later.left_ms, later.cause, later.has_hung_up);
        }
    }
}

impl Account {
    /// Adds a fact that the node with this name has stated about this call.
    pub fn add(&mut self, node: &str, fact: &Fact) {
        let dated = |kinds: &[Kind]| {
            (kinds.contains(&fact.kind) && (1..=LONGEST_TEXT).contains(&fact.detail.len()))
                .then(|| (fact.at_ms, fact.detail.clone()))
        };
        let at = |kinds: &[Kind]| kinds.contains(&fact.kind).then_some(fact.at_ms);
        self.merge(Self {
            legs: Vec::from_iter(Leg::of(node, fact)),
            outcome: fact.outcome,
            served_ms: at(&[Kind::Served, Kind::Menu, Kind::Queued, Kind::Room]),
            ended_ms: at(&[Kind::Ended]),
            joined: dated(&[Kind::Merged]),
            // A DID or an originated number takes the place of the channel's first extension.
            dialled: dated(&[Kind::Inbound, Kind::Dialled, Kind::Requested])
                .or(dated(&[Kind::Started]).map(|(_, extension)| (0, extension))),
            queue: dated(&[Kind::Queued]),
            group: dated(&[Kind::Group]),
            trunk: dated(&[Kind::Trunk]),
            mobile_trunk: dated(&[Kind::MobileTrunk]),
            recordings: BTreeSet::from_iter(dated(&[Kind::Recorded]).map(|(_, id)| id)),
            is_emergency: fact.kind == Kind::Emergency,
            is_dropped: fact.kind == Kind::Dropped,
            has_gap: fact.is_restated && fact.party.is_some(),
        });
    }

    /// Adds another node's part, or a later part of the same node.
    pub fn merge(&mut self, other: Self) {
        for leg in other.legs {
            match self.legs.iter_mut().find(|known| known.is_same(&leg)) {
                Some(known) => known.update(leg),
                None => self.legs.push(leg),
            }
            if self.legs.len() > MOST_LEGS {
                let spare = self
                    .legs
                    .iter()
                    .enumerate()
                    .filter(|(_, leg)| !leg.is_caller && leg.answered_ms.is_none());
                let spare = spare.min_by_key(|(_, leg)| leg.left_ms.is_none());
                self.legs.remove(spare.map_or(MOST_LEGS, |(index, _)| index));
            }
        }
        self.outcome = self.outcome.max(other.outcome);
        self.served_ms = earliest(self.served_ms, other.served_ms);
        self.ended_ms = self.ended_ms.max(other.ended_ms);
        self.joined = self.joined.take().into_iter().chain(other.joined).min();
        for (own, other) in [
            (&mut self.dialled, other.dialled),
            (&mut self.queue, other.queue),
            (&mut self.group, other.group),
            (&mut self.trunk, other.trunk),
            (&mut self.mobile_trunk, other.mobile_trunk),
        ] {
            *own = own.take().max(other);
        }
        let room = MOST_RECORDINGS.saturating_sub(self.recordings.len());
        self.recordings.extend(other.recordings.into_iter().take(room));
        self.is_emergency |= other.is_emergency;
        self.is_dropped |= other.is_dropped;
        self.has_gap |= other.has_gap;
    }

    /// A stored part, as that of the node with this name.
    #[must_use]
    pub fn at_node(mut self, node: &str) -> Self {
        self.legs.iter_mut().for_each(|leg| node.clone_into(&mut leg.node));
        self
    }

    /// Fills in what no fact tells. All parts must have been merged.
    pub fn estimate(&mut self, record: Estimate) {
        let leg = |party, answered_ms: Option<u64>| Leg {
            party,
            began_ms: record.started_ms,
            answered_ms,
            is_caller: answered_ms.is_none(),
            ..Leg::default()
        };
        // The record of an originated call is answered as soon as the caller's own phone is.
        let is_originated = self.caller().is_some_and(|caller| caller.answered_ms.is_some());
        let (caller, dialled) = record.caller.unzip();
        let callee = record.callee.zip(record.answered_ms);
        if let Some((party, at_ms)) = &callee
            && let Some(own) = self.legs.iter_mut().find(|own| own.is_restated && own.is_of(party))
        {
            own.answered_ms = earliest(own.answered_ms, Some(*at_ms));
        }
        let caller = caller.filter(|_| self.caller().is_none()).map(|party| leg(party, None));
        self.merge(Self {
            legs: Vec::from_iter(caller.into_iter().chain(callee.map(|(party, at)| leg(party, Some(at))))),
            outcome: record.outcome,
            served_ms: record.answered_ms.filter(|_| !is_originated),
            ended_ms: record.ended_ms,
            dialled: dialled.filter(|_| self.dialled().is_empty()).map(|text| (0, text)),
            trunk: record.trunk.map(|trunk| (record.started_ms, trunk)),
            ..Self::default()
        });
    }

    /// Whether a part has all facts of its node, up to the end.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        !self.has_gap && (self.ended_ms.is_some() || self.joined.is_some())
    }

    /// Each party's leg, oldest first. A server's own word about a party replaces what others tell of it.
    #[must_use]
    pub fn legs(&self) -> Vec<&Leg> {
        let is_repeat = |told: &Leg| {
            told.channel.is_empty() && !told.is_caller && self.legs.iter().any(|own| own.is_of(&told.party))
        };
        let mut legs = Vec::from_iter(self.legs.iter().filter(|leg| !is_repeat(leg)));
        legs.sort_by_key(|leg| (!leg.is_caller, leg.began_ms, &leg.node, &leg.channel));
        legs
    }

    /// A measure of its size.
    #[must_use]
    pub fn leg_count(&self) -> usize {
        self.legs.len()
    }

    /// Who placed the call.
    #[must_use]
    pub fn caller(&self) -> Option<&Leg> {
        let callers = self.legs.iter().filter(|leg| leg.is_caller);
        callers.min_by_key(|leg| (leg.began_ms, &leg.node, &leg.channel))
    }

    /// Those who have talked to the caller, in the order of their answers. The caller may change phones.
    #[must_use]
    pub fn speakers(&self) -> Vec<&Leg> {
        let (mut legs, caller) = (self.legs(), self.caller());
        legs.retain(|leg| !leg.is_caller && leg.answered_ms.is_some());
        legs.sort_by_key(|leg| leg.answered_ms);
        let has_transferred = caller.is_some_and(|caller| caller.left_ms.is_some() && caller.cause.is_empty());
        let user = caller.map_or("", |caller| &caller.party.user);
        // After the caller's transfer, a customer who was joined in has the caller's place.
        let is_calling = |leg: &&Leg| match has_transferred {
            true => leg.is_inbound(),
            false => !user.is_empty() && leg.party.user == user,
        };
        if !legs.iter().all(is_calling) {
            legs.retain(|leg| !is_calling(leg));
        }
        let all = legs.clone();
        legs.retain(|leg| !all.iter().any(|other| leg.has_lost_to(other)));
        // An earlier party speaks again if it outlasts the last. Only its own server knows when a party has left.
        let left = legs.last().and_then(|last| last.left_ms);
        let own = legs.iter().filter(|leg| !leg.channel.is_empty());
        let stayer = own.max_by_key(|leg| leg.left_ms).copied();
        let has_stayed = |leg: &&Leg| left.is_some_and(|left| leg.left_ms > Some(left.saturating_add(AT_ONCE_MS)));
        legs.extend(stayer.filter(|_| !has_transferred).filter(has_stayed));
        legs
    }

    /// The Unix time of the caller's first fact, or else of anybody's.
    #[must_use]
    pub fn started_ms(&self) -> Option<u64> {
        self.legs().first().map(|leg| leg.began_ms)
    }

    /// When the first party answered.
    #[must_use]
    pub fn answered_ms(&self) -> Option<u64> {
        self.speakers().first()?.answered_ms
    }

    /// When a party or a service first answered the caller.
    #[must_use]
    pub fn served_ms(&self) -> Option<u64> {
        earliest(self.served_ms, self.answered_ms())
    }

    /// When it was joined into another call, or else the last that any server knows of it.
    #[must_use]
    pub fn ended_ms(&self) -> u64 {
        let times = self
            .legs
            .iter()
            .flat_map(|leg| [Some(leg.began_ms), leg.answered_ms, leg.left_ms]);
        let latest = || times.chain([self.served_ms]).flatten().max();
        (self
            .joined
            .as_ref()
            .map(|(at_ms, _)| *at_ms)
            .or(self.ended_ms)
            .or_else(latest))
        .unwrap_or(0)
    }

    /// From the first party's answer until the last has left, with holds and transfers. `end_ms` is the end of the call.
    #[must_use]
    pub fn talk_seconds(&self, end_ms: u64) -> u64 {
        let left = self.speakers().last().and_then(|last| last.left_ms);
        let end_ms = left.map_or(end_ms, |left| left.min(end_ms));
        self.answered_ms()
            .map_or(0, |answered| end_ms.saturating_sub(answered) / 1_000)
    }

    /// `inbound`, `outbound` or `internal`, with the trunk of that direction. A mobile counts only if it has answered.
    #[must_use]
    pub fn direction(&self) -> (&'static str, &str) {
        if let Some(caller) = self.legs().into_iter().find(|leg| leg.is_inbound()) {
            return ("inbound", &caller.party.trunk);
        }
        let speakers = self.speakers();
        let answered = speakers.iter().map(|leg| match leg.party.is_mobile {
            true => text(&self.mobile_trunk),
            false => &leg.party.trunk,
        });
        let trunk = answered.chain([text(&self.trunk)]).find(|trunk| !trunk.is_empty());
        trunk.map_or(("internal", ""), |trunk| ("outbound", trunk))
    }

    /// So far, if the call is in progress.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        self.outcome.unwrap_or(Outcome::Failed)
    }

    /// The last to hang up, of the caller and those who answered.
    #[must_use]
    pub fn hung_up_by(&self) -> Option<&Leg> {
        let has_ended_it = |leg: &&Leg| leg.has_hung_up && (leg.is_caller || leg.answered_ms.is_some());
        let last = self.legs.iter().filter(has_ended_it).max_by_key(|leg| leg.departure());
        last.filter(|_| self.joined.is_none() && !self.is_dropped)
    }

    /// Meaningful once the call is over.
    #[must_use]
    pub fn end_cause(&self) -> EndCause<'_> {
        let left = || self.legs.iter().filter(|leg| !leg.cause.is_empty());
        let released = left()
            .find(|leg| leg.is_caller)
            .or(left().max_by_key(|leg| leg.departure()));
        match (self.hung_up_by(), released) {
            _ if self.joined.is_some() => EndCause::Joined,
            _ if self.is_dropped => EndCause::Dropped,
            // An originated phone that refuses has given its own cause.
            (Some(leg), _) if leg.is_caller && leg.cause != "16" => EndCause::Released(&leg.cause),
            (Some(_), _) if self.outcome() < Outcome::Voicemail => EndCause::Cancelled,
            (Some(_), _) => EndCause::HungUp,
            (None, Some(leg)) => EndCause::Released(&leg.cause),
            (None, None) => EndCause::Unknown,
        }
    }

    /// The id of the call in which this one continues. Like the other texts, it is empty if there is none.
    #[must_use]
    pub fn joined_into(&self) -> &str {
        text(&self.joined)
    }

    /// What the caller dialled; the DID of a provider's call.
    #[must_use]
    pub fn dialled(&self) -> &str {
        text(&self.dialled)
    }

    /// The last queue that the call has entered.
    #[must_use]
    pub fn queue(&self) -> &str {
        text(&self.queue)
    }

    /// The last ring group that it has reached.
    #[must_use]
    pub fn group(&self) -> &str {
        text(&self.group)
    }

    /// The ids of the recordings that were started.
    pub fn recordings(&self) -> impl Iterator<Item = &String> {
        self.recordings.iter()
    }

    /// Whether it was a call to an emergency number.
    #[must_use]
    pub fn is_emergency(&self) -> bool {
        self.is_emergency
    }
}
