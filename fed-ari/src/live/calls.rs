//! Groups channels into calls, and states the facts of each.

use std::{collections::BTreeSet, sync::Arc};

use fed_core::ids::NodeId;

use super::{
    Change, Channel, End, Fact, Kind, Model, Outcome, Party, Path, State, channel::Attendance, event::Snapshot,
};
use crate::ami::text::{call_id, resumed_call};

/// Earlier ids of one call that are remembered.
pub(super) const MOST_IDS: usize = 32;
/// Of further facts, as of a caller who waits for hours, only those are stored that change the outcome.
const MOST_STORED: usize = 1_000;
/// A new channel's id contains a time that is at most this far from now.
const PLAUSIBLE_S: u64 = 60;

/// The part of a call at this server.
#[derive(Debug, Default)]
pub(super) struct Call {
    /// Its position among the calls that began here.
    order: u64,
    pub(super) channels: BTreeSet<String>,
    /// Its keys in [`Model::aliases`], oldest first.
    aliases: Vec<String>,
    /// The calls that were joined into it.
    pub(super) merged: Vec<String>,
    /// The caller's channel, if it began here.
    pub(super) caller: Option<String>,
    /// The party at another server to whom the caller has last talked.
    reached: Option<Party>,
    recording: Option<String>,
    is_emergency: bool,
    /// The nodes to which it was sent.
    sent_to: BTreeSet<NodeId>,
    outcome: Option<Outcome>,
    facts: usize,
    /// Whether the federation has handled it, and not only the administrator's dialplan.
    pub(super) is_routed: bool,
    is_caller_answered: bool,
}

/// The Unix time in a call id such as `1-pbx-1798620770.52`.
fn started_s(id: &str) -> Option<u64> {
    let digits = id.rsplit_once('.')?.0.rsplit('-').next()?;
    digits.parse().ok().filter(|_| digits.len() == 10)
}

impl Model {
    /// The call of a new channel.
    pub(super) fn id_for(&self, snapshot: &Snapshot, is_first: bool) -> String {
        let (id, now_s) = (call_id(self.here, &snapshot.linked), self.now_ms / 1_000);
        let is_recent = started_s(&id).is_none_or(|started| started.abs_diff(now_s) < PLAUSIBLE_S);
        let is_own = !snapshot.id.is_empty()
            && snapshot.id == snapshot.linked
            && !self.aliases.contains_key(&id)
            && resumed_call(&snapshot.id).is_none();
        match !is_first || is_own && is_recent {
            true => id,
            // The ids may be a caller's text. None of Asterisk's has this leading zero.
            false => call_id(self.here, &format!("{now_s}.0{}", self.calls_begun)),
        }
    }

    /// Returns the present id of the call.
    pub(super) fn add_to_call(&mut self, id: &str, channel: &str) -> String {
        let id = self.begin_call(id);
        (self.calls.entry(id.clone())).and_modify(|call| call.channels.extend([channel.to_owned()]));
        id
    }

    fn begin_call(&mut self, id: &str) -> String {
        if let Some(present) = self.aliases.get(id) {
            return present.clone();
        }
        self.calls_begun += 1;
        let call = Call {
            order: self.calls_begun,
            ..Call::default()
        };
        self.calls.insert(id.to_owned(), call);
        self.add_alias(id, id);
        id.to_owned()
    }

    pub(super) fn add_alias(&mut self, alias: &str, id: &str) {
        let Some(call) = self.calls.get_mut(id).filter(|_| !self.aliases.contains_key(alias)) else {
            return;
        };
        self.aliases.insert(alias.to_owned(), id.to_owned());
        call.aliases.push(alias.to_owned());
        // The first is the call's own id.
        if call.aliases.len() > MOST_IDS {
            self.aliases.remove(&call.aliases.remove(1));
        }
    }

    pub(super) fn remove_from_call(&mut self, name: &str, channel: &Channel) {
        let Some(call) = self.calls.get_mut(&channel.call) else {
            return;
        };
        call.channels.remove(name);
        let is_caller = channel.is_caller && !channel.is_originated || channel.is_in_own_dialplan;
        call.is_caller_answered |= is_caller && channel.answered_ms.is_some();
        let sent_to = channel
            .leg
            .as_ref()
            .filter(|_| !channel.is_incoming && channel.party.is_none());
        call.sent_to
            .extend(sent_to.map(|leg| leg.node).filter(|node| *node != self.here));
        if !call.channels.is_empty() {
            return;
        }
        // An application of the administrator's has answered, such as an echo test.
        let is_served = call.is_caller_answered && !call.is_routed && call.outcome == Some(Outcome::Failed);
        let outcome = call
            .outcome
            .max(Some(if is_served { Outcome::Answered } else { Outcome::Failed }));
        if call.facts > 0 {
            let nodes = Vec::from_iter(call.sent_to.iter().take(MOST_IDS).map(ToString::to_string)).join(",");
            self.record(self.fact(&channel.call, Kind::Ended, &nodes, outcome));
        }
        for alias in self
            .calls
            .remove(&channel.call)
            .into_iter()
            .flat_map(|call| call.aliases)
        {
            self.aliases.remove(&alias);
        }
    }

    /// Moves a leg from another server into the call whose id it has brought.
    pub(super) fn arrive(&mut self, leg: &str, id: &str) {
        let (own, id) = (self.channels[leg].call.clone(), self.begin_call(id));
        match self.calls[&own].facts {
            0 => self.absorb(&own, &id),
            _ => self.merge(&own, &id, false, None),
        }
        // The sender's reader waits for this server's part, even if that has only an end.
        (self.calls.entry(id)).and_modify(|call| call.facts += 1);
    }

    /// The same for a leg that has taken a party's place in a call here, which then continues in the leg's.
    pub(super) fn arrive_late(&mut self, leg: &str, id: &str) {
        let Some(channel) = self.channels.get_mut(leg) else {
            return;
        };
        channel.awaits_id = false;
        let (own, id) = (channel.call.clone(), self.begin_call(id));
        if own != id {
            self.record(self.fact(&id, Kind::Joined, &own, None));
            self.merge(&own, &id, false, None);
        }
    }

    /// Two channels have met in a bridge, so they are in one call.
    pub(super) fn meet(&mut self, one: &str, other: &str) {
        let is_dialled_by = |leg: &str, member: &str| {
            let (leg, member) = (&self.channels[leg], &self.channels[member]);
            member.has_conferred && leg.leg.is_some() && leg.last_peer.is_none() && leg.call != member.call
        };
        // The leg to a room's next owner has the linked id of the oldest member.
        let pairs = [(one, other), (other, one)];
        let Some((leg, member)) = pairs.into_iter().find(|(leg, member)| is_dialled_by(leg, member)) else {
            return self.join(one, other, Some(Outcome::Answered));
        };
        let (before, id) = (self.channels[leg].clone(), self.channels[member].call.clone());
        self.remove_from_call(leg, &before);
        let id = self.add_to_call(&id, leg);
        self.channels.entry(leg.to_owned()).and_modify(|leg| leg.call = id);
    }

    /// Makes the older of two channels' calls continue with the channels of both.
    ///
    /// `met` is the outcome of both if the newer call's own caller has come to the other, as in a pickup.
    pub(super) fn join(&mut self, one: &str, other: &str, met: Option<Outcome>) {
        let mut ids = [one, other].map(|name| (self.channels[name].call.clone(), self.channels[name].is_incoming));
        ids.sort_by_key(|(id, _)| {
            (
                started_s(id).unwrap_or(u64::MAX),
                self.calls.get(id).map(|call| call.order),
            )
        });
        let [(older, _), (newer, has_come)] = ids;
        if older != newer {
            let outcome = met.filter(|_| has_come);
            self.record(self.fact(&older, Kind::Joined, &newer, outcome));
            self.merge(&newer, &older, false, outcome);
        }
    }

    /// Lets the call `from` continue in `into`. That is a restatement if another server has joined them.
    pub(super) fn merge(&mut self, from: &str, into: &str, is_restated: bool, outcome: Option<Outcome>) {
        let into = self.begin_call(into);
        if from == into {
            return;
        }
        let Some(old) = self.calls.get(from) else { return };
        let (moved, recording) = (old.channels.clone(), old.recording.clone());
        let fact = self.fact(from, Kind::Merged, &into, outcome);
        self.changes
            .push(Change::Fact(Arc::new(Fact { is_restated, ..fact }), true));
        self.absorb(from, &into);
        let Some(call) = self.calls.get_mut(&into) else { return };
        call.merged.push(from.to_owned());
        call.merged.drain(..call.merged.len().saturating_sub(MOST_IDS));
        call.facts += 1;
        for name in call.channels.clone() {
            self.mark_leg(&name, true);
            self.changes.push(Change::Relabelled(name, into.clone()));
        }
        // What still holds of the joined call now holds of this one.
        if let Some(id) = recording {
            self.record(self.fact(&into, Kind::Recorded, &id, None));
        }
        for name in moved {
            let Some(channel) = self.channels.get_mut(&name) else {
                continue;
            };
            channel.is_newcomer = channel.is_caller || channel.state == State::Up;
            match channel.wait.clone() {
                Some(wait) if wait.outcome.is_some() => self.restate_wait(&name, &wait.queue, true),
                Some(wait) => self.tell(&name, Kind::Queued, &wait.queue, None),
                None => {}
            }
        }
    }

    /// States who talks in a conversation whose parties may have changed.
    pub(super) fn follow_path(&mut self, path: &Path) {
        path.channels.iter().for_each(|name| self.follow_wait(name));
        let [one, other] = path.sides();
        for ((_, names), (far, _)) in [(&one, &other), (&other, &one)] {
            for name in names.iter().filter(|_| **far != End::Open) {
                let Some(channel) = self.channels.get_mut(*name) else {
                    continue;
                };
                let (is_new, detail) = (std::mem::take(&mut channel.is_newcomer), channel.is_caller);
                if std::mem::take(&mut channel.is_reconnecting) {
                    self.tell(name, Kind::Reconnected, "", None);
                }
                if is_new {
                    self.tell_of_party(name, Kind::Connected, if detail { "caller" } else { "" });
                }
            }
            let Some(id) = self.channels.get(names[0]).map(|channel| channel.call.clone()) else {
                continue;
            };
            let Some(call) = self
                .calls
                .get_mut(&id)
                .filter(|call| call.caller.as_deref() == Some(names[0]))
            else {
                continue;
            };
            let is_remote = names.last().is_some_and(|last| self.channels[*last].leg.is_some());
            let party = match far {
                End::Party(party) => party.clone(),
                End::Room(_) => {
                    call.outcome = Some(Outcome::Answered);
                    continue;
                }
                End::Open | End::Unknown => continue,
            };
            if is_remote && call.reached.replace(party.clone()).as_ref() != Some(&party) {
                let party = Some((String::new(), party));
                self.record(Fact {
                    party,
                    ..self.fact(&id, Kind::Reached, "", None)
                });
            }
        }
    }

    fn absorb(&mut self, from: &str, into: &str) {
        let Some(old) = (from != into).then(|| self.calls.remove(from)).flatten() else {
            return;
        };
        for alias in &old.aliases {
            self.aliases.remove(alias);
            self.add_alias(alias, into);
        }
        for name in &old.channels {
            (self.channels.entry(name.clone())).and_modify(|channel| into.clone_into(&mut channel.call));
        }
        let Some(call) = self.calls.get_mut(into) else { return };
        call.channels.extend(old.channels);
        call.merged.extend(old.merged);
        call.sent_to.extend(old.sent_to);
        call.facts += old.facts;
        call.is_routed |= old.is_routed;
    }

    /// States the trunk of a new leg. A provider's leg to a mobile is no party of its own: its voicemail may answer.
    pub(super) fn dial_outside(&mut self, name: &str) {
        let Some(call) = self.calls.get_mut(&self.channels[name].call) else {
            return;
        };
        let mut others = call.channels.iter().filter_map(|other| self.channels.get(other));
        let is_mobile = others.any(|other| other.dials_mobile && other.state != State::Up);
        if is_mobile {
            call.facts += 1;
            (self.channels.entry(name.to_owned())).and_modify(|leg| leg.attendance = Attendance::Absent);
        }
        let channel = &self.channels[name];
        if let Some(party) = channel.party.as_ref().filter(|party| !party.trunk.is_empty()) {
            let kind = if is_mobile { Kind::MobileTrunk } else { Kind::Trunk };
            self.record(self.fact(&channel.call, kind, &party.trunk, None));
        }
    }

    /// States that a channel's party has come into the call, or has answered.
    pub(super) fn announce(&mut self, name: &str, kind: Kind, detail: &str) {
        let Some(channel) = self.channels.get_mut(name).filter(|channel| channel.party.is_some()) else {
            return;
        };
        if channel.attendance == Attendance::Unannounced
            || channel.attendance == Attendance::Present && kind == Kind::Answered
        {
            channel.attendance = Attendance::Present;
            self.tell(name, kind, detail, None);
        }
    }

    /// States a fact about a channel's party, if that is in the call.
    pub(super) fn tell_of_party(&mut self, name: &str, kind: Kind, detail: &str) {
        let Some(channel) = self
            .channels
            .get_mut(name)
            .filter(|of| of.attendance == Attendance::Present)
        else {
            return;
        };
        if is_departure(kind) {
            channel.attendance = Attendance::Absent;
        }
        self.tell(name, kind, detail, None);
    }

    /// States once when a caller was answered.
    pub(super) fn tell_served(&mut self, name: &str) {
        let is_due = |of: &&mut Channel| of.is_caller && of.is_incoming && !of.is_served;
        let Some(channel) = self.channels.get_mut(name).filter(is_due) else {
            return;
        };
        let Some(at_ms) = channel.answered_ms else { return };
        channel.is_served = true;
        let fact = self.fact(&self.channels[name].call, Kind::Served, "", None);
        self.record(Fact { at_ms, ..fact });
    }

    /// States a fact about a channel's call.
    pub(super) fn tell(&mut self, name: &str, kind: Kind, detail: &str, outcome: Option<Outcome>) {
        let Some(channel) = self.channels.get(name) else { return };
        let answered_ms = (channel.answered_ms).filter(|_| is_departure(kind) && !channel.was_found_up);
        self.record(Fact {
            party: channel.party.clone().map(|party| (name.to_owned(), party)),
            seconds: answered_ms.map(|answered| self.now_ms.saturating_sub(answered) / 1_000),
            ..self.fact(&channel.call, kind, detail, outcome)
        });
    }

    fn fact(&self, call: &str, kind: Kind, detail: &str, outcome: Option<Outcome>) -> Fact {
        Fact {
            call: call.to_owned(),
            at_ms: self.now_ms,
            kind,
            party: None,
            detail: detail.to_owned(),
            seconds: None,
            outcome: outcome.or(kind.outcome()),
            is_restated: false,
        }
    }

    pub(super) fn record(&mut self, fact: Fact) {
        let Some(call) = self.calls.get_mut(&fact.call) else {
            return;
        };
        let is_stored = call.facts < MOST_STORED || fact.outcome > call.outcome || fact.kind == Kind::Ended;
        let is_stored = is_stored && fact.kind.is_step();
        (call.facts, call.outcome) = (call.facts + 1, call.outcome.max(fact.outcome));
        match fact.kind {
            Kind::Started => call.caller = fact.party.as_ref().map(|(name, _)| name.clone()),
            Kind::Recorded => call.recording = Some(fact.detail.clone()),
            Kind::Emergency if std::mem::replace(&mut call.is_emergency, true) => return,
            _ => {}
        }
        self.changes.push(Change::Fact(Arc::new(fact), is_stored));
    }

    /// Facts that describe a present party.
    pub(super) fn restate_party(&self, name: &str) -> Vec<Fact> {
        let Some(channel) = self
            .channels
            .get(name)
            .filter(|of| of.attendance == Attendance::Present)
        else {
            return Vec::new();
        };
        let caller = self.calls.get(&channel.call).and_then(|call| call.caller.as_ref());
        let (kind, detail) = match caller {
            Some(caller) if caller == name => (Kind::Started, ""),
            _ if channel.is_caller || channel.state == State::Up => (Kind::Answered, ""),
            _ => (Kind::Ringing, ""),
        };
        let kinds = [Some((kind, detail)), channel.is_holding.then_some((Kind::Held, ""))];
        let restate = |(kind, detail)| Fact {
            party: channel.party.clone().map(|party| (name.to_owned(), party)),
            is_restated: true,
            ..self.fact(&channel.call, kind, detail, None)
        };
        kinds.into_iter().flatten().map(restate).collect()
    }

    /// States that a channel waits in a queue, or was served there.
    pub(super) fn restate_wait(&mut self, name: &str, queue: &str, is_served: bool) {
        let steps = [(Kind::Queued, queue), (Kind::Dequeued, "answered")];
        for (kind, detail) in steps.into_iter().take(1 + usize::from(is_served)) {
            let fact = self.fact(&self.channels[name].call, kind, detail, None);
            self.record(Fact {
                is_restated: true,
                ..fact
            });
        }
    }

    /// The names of a call's channels at this server.
    pub(crate) fn channels_of(&self, call: &str) -> impl Iterator<Item = &String> {
        let call = self.aliases.get(call).and_then(|id| self.calls.get(id));
        call.into_iter().flat_map(|call| &call.channels)
    }
}

fn is_departure(kind: Kind) -> bool {
    matches!(kind, Kind::HungUp | Kind::Released | Kind::Transferred)
}
