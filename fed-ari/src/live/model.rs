//! The state, and how events change channels and bridges.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use fed_core::ids::NodeId;

use super::{
    Change, Channel, Event, Kind, Note, Outcome, Party, Role, State,
    calls::Call,
    channel::{Attendance, other_half},
    event::{BridgeKind, Snapshot},
    fact::printable,
    legs::{Leg, Legs},
};
use crate::{
    ami::text::{endpoint, resumed_call},
    names::PREFIX,
};

/// The most calls that one phone has at a time.
const PHONE_LINES: usize = 8;

/// Further channels are ignored. One Asterisk carries far fewer.
const MOST_CHANNELS: usize = 50_000;
/// A handler's note can overtake the events of its channel, and waits for them.
const MOST_EARLY_NOTES: usize = 1_024;
const EARLY_NOTE_MS: u64 = 5_000;
/// A channel can end while its handler still runs.
const MOST_ENDED: usize = 1_024;
const LONGEST_DETAIL: usize = 1_000;

/// Q.850 causes.
const NORMAL: u8 = 16;
const BUSY: u8 = 17;
/// A provider's "no answer" and "subscriber absent".
const NOT_TAKEN: [u8; 2] = [19, 20];
/// With this one, a queue's former owner sends a caller on to the next.
const RELEASED: u8 = 7;

/// The party on a channel, as far as the map tells. `None` for a channel that only passes a call on.
pub(crate) type Identify<'a> = &'a dyn Fn(&str) -> Option<Party>;

#[derive(Debug)]
pub(super) struct Bridge {
    pub(super) kind: BridgeKind,
    pub(super) members: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(super) here: NodeId,
    /// The Unix time of the current input.
    pub(super) now_ms: u64,
    /// By name.
    pub(super) channels: BTreeMap<String, Channel>,
    pub(super) bridges: BTreeMap<String, Bridge>,
    pub(super) calls: BTreeMap<String, Call>,
    /// The call for each id that it has had here.
    pub(super) aliases: BTreeMap<String, String>,
    pub(super) calls_begun: u64,
    pub(super) legs: Legs,
    /// The channels that differed in the last audit, and have had no event since.
    pub(super) suspects: BTreeSet<String>,
    pub(super) early_notes: VecDeque<(u64, String, Note)>,
    /// The names of the channels that have ended last.
    ended: VecDeque<String>,
    pub(super) changes: Vec<Change>,
}

impl Model {
    pub(crate) fn new(here: NodeId) -> Self {
        Self {
            here,
            ..Self::default()
        }
    }

    /// Gives the model inputs that arrived at a Unix time, and returns their result and what they have changed.
    pub(crate) fn at<T>(&mut self, now_ms: u64, inputs: impl FnOnce(&mut Self) -> T) -> (T, Vec<Change>) {
        self.now_ms = now_ms;
        (inputs(self), std::mem::take(&mut self.changes))
    }

    /// Forgets all that came from Asterisk. The reports of other nodes stay, because those do not repeat them.
    pub(crate) fn clear(&mut self) {
        *self = Self {
            legs: std::mem::take(&mut self.legs).into_reports(self.now_ms),
            now_ms: self.now_ms,
            ..Self::new(self.here)
        };
    }

    pub(crate) fn channel(&self, name: &str) -> Option<&Channel> {
        self.channels.get(name)
    }

    /// Whether a channel is in its call or has just ended. False for a leg whose call id has not arrived.
    pub(crate) fn has_seen(&self, name: &str) -> bool {
        match self.channels.get(name) {
            Some(channel) => !channel.awaits_id,
            None => self.ended.iter().any(|ended| ended == name),
        }
    }

    pub(crate) fn channels(&self) -> impl Iterator<Item = (&String, &Channel)> {
        self.channels.iter()
    }

    /// The channels on a PJSIP endpoint.
    fn on_endpoint<'a>(&'a self, id: &'a str) -> impl Iterator<Item = (&'a String, &'a Channel)> {
        let prefix = format!("PJSIP/{id}-");
        let named = self.channels.range(prefix.clone()..);
        named
            .take_while(move |(name, _)| name.starts_with(&prefix))
            .filter(move |(name, _)| endpoint(name) == Some(id))
    }

    /// The unique ids of the channels on a PJSIP endpoint that have had no response. `None` if one of them is unknown.
    pub(crate) fn silent_on(&self, id: &str) -> Option<Vec<String>> {
        let silent = self.on_endpoint(id).filter(|(_, channel)| channel.state == State::Down);
        silent
            .map(|(_, channel)| Some(channel.id.clone()).filter(|id| !id.is_empty()))
            .collect()
    }

    /// The other channels of a phone, which it may join with this one by an attended transfer. An endpoint with many
    /// others, or with several and none on hold, is a gateway.
    pub(crate) fn consulted<'a>(&'a self, name: &'a str) -> Vec<&'a str> {
        let Some(id) = endpoint(name).filter(|_| Role::of(name) == Role::Endpoint) else {
            return Vec::new();
        };
        let others = || self.on_endpoint(id).filter(|(other, _)| *other != name);
        let is_holding = || self.on_endpoint(id).any(|(_, channel)| channel.is_holding);
        let is_phone = others().nth(1).is_none() || others().nth(PHONE_LINES - 1).is_none() && is_holding();
        others()
            .take_while(|_| is_phone)
            .map(|(name, _)| name.as_str())
            .collect()
    }

    pub(crate) fn apply(&mut self, name: &str, event: Event, identify: Identify<'_>) {
        self.suspects.remove(name);
        if let Event::Slot(slot, is_taken) = event {
            self.changes.push(Change::Slot(slot, is_taken));
        }
        // Without a site, no event announces it.
        if matches!(&event, Event::Changed(now) | Event::HungUp(_, now) if now.is_emergency) {
            self.tell(name, Kind::Emergency, "", None);
        }
        let Some(channel) = self.channels.get_mut(name) else {
            // Other events can follow a hangup. The audit finds a channel whose creation was missed.
            if let Event::Created(snapshot) = event {
                self.create(name, &snapshot, identify);
            }
            return;
        };
        match event {
            Event::Created(_) | Event::MailboxChanged => {}
            Event::Progressed(number) => {
                if channel.attendance == Attendance::Unannounced && !name.starts_with("Local/") {
                    (channel.party.iter_mut().filter(|party| party.user.is_empty()))
                        .for_each(|party| party.number.clone_from(&number));
                    self.announce(name, Kind::Ringing, "");
                }
            }
            Event::Changed(snapshot) => self.change_state(name, &snapshot),
            Event::Holding(is_holding) => {
                if std::mem::replace(&mut channel.is_holding, is_holding) != is_holding {
                    self.changes.push(Change::State(name.to_owned()));
                    self.tell_of_party(name, if is_holding { Kind::Held } else { Kind::Resumed }, "");
                }
            }
            Event::HangupRequested => channel.has_hung_up = true,
            Event::HungUp(cause, snapshot) => {
                if !snapshot.linked.is_empty() {
                    channel.linked.clone_from(&snapshot.linked);
                }
                if channel.attendance == Attendance::Unannounced {
                    channel.show(&snapshot);
                }
                channel.reported_cause = cause;
                // The channel of a party who hangs up can still have the cause of an earlier `Dial`.
                let is_own_choice = channel.has_hung_up && (channel.is_incoming || channel.answered_ms.is_some());
                let cause = if is_own_choice { NORMAL } else { cause };
                self.remove(name, cause);
            }
            Event::Entered(bridge, kind) => {
                // `Dial` can bridge a channel between its transfer and the masquerade.
                let name = channel.successor.clone().unwrap_or_else(|| name.to_owned());
                self.enter(&name, bridge, kind);
            }
            Event::Left(bridge) => {
                if channel.bridge.as_ref() == Some(&bridge) {
                    self.leave(name);
                }
            }
            Event::BlindTransfer { target, moved } => {
                self.tell_of_party(name, Kind::Transferred, &target);
                self.changes.extend(moved.map(|moved| Change::Sent(moved, target)));
            }
            Event::AttendedTransfer { second, moved } => {
                // A caller's text in the event could name any channel.
                let second = second.filter(|second| second != name && endpoint(second) == endpoint(name));
                if let Some(second) = second {
                    if let Some(transferee) = moved {
                        self.masquerade(&transferee, name, &second);
                    }
                    self.tell_of_party(&second, Kind::Released, "");
                }
                self.tell_of_party(name, Kind::Transferred, "");
            }
            Event::MusicStopped => self.changes.push(Change::MusicStopped(name.to_owned())),
            Event::Decodes(leg) => self.changes.push(Change::Decodes(leg)),
            Event::Key(key) => self.changes.push(Change::Key(name.to_owned(), key)),
            Event::Arrived(call) => {
                if std::mem::take(&mut channel.awaits_id) {
                    self.arrive(name, &call);
                    self.take_early_notes(name);
                }
            }
            Event::MessageRecorded => self.tell(name, Kind::Voicemail, "", None),
            Event::Emergency => self.tell(name, Kind::Emergency, "", None),
            Event::Slot(slot, true) => self.tell(name, Kind::Parked, &slot.to_string(), None),
            Event::Slot(slot, false) => self.tell(name, Kind::Unparked, &slot.to_string(), None),
        }
    }

    pub(crate) fn note(&mut self, name: &str, note: Note) {
        let Some(channel) = self.channels.get_mut(name).filter(|channel| !channel.awaits_id) else {
            self.expire_early_notes(MOST_EARLY_NOTES - 1);
            return self.early_notes.push_back((self.now_ms, name.to_owned(), note));
        };
        let is_handled = !matches!(note, Note::Step(Kind::Requested | Kind::Dropped | Kind::Recorded, _));
        if let Some(call) = self.calls.get_mut(&channel.call) {
            call.is_routed |= is_handled;
        }
        let (kind, detail, outcome) = match note {
            Note::Step(Kind::Dialled, _) if !std::mem::take(&mut channel.is_originated) => return,
            // These leave a caller where it is.
            Note::Step(kind @ (Kind::Dropped | Kind::Recorded | Kind::InvalidKey | Kind::Requested), detail) => {
                return self.tell(name, kind, &printable(&detail, LONGEST_DETAIL), None);
            }
            Note::Step(Kind::Dequeued, status) => {
                channel.is_waiting = false;
                self.report_wait(name, &status, true);
                return self.tell(name, Kind::Dequeued, &printable(&status, LONGEST_DETAIL), None);
            }
            Note::Step(kind, detail) => (kind, detail, None),
            Note::Waits(wait) => {
                let queue = wait.queue.clone();
                // A member has transferred the caller to a queue.
                if channel.wait.as_ref().is_some_and(|wait| wait.outcome.is_some()) {
                    self.report_wait(name, "", true);
                }
                (self.channels.entry(name.to_owned())).and_modify(|channel| channel.wait = Some(wait));
                self.note(name, Note::Step(Kind::Queued, queue));
                return self.follow_wait(name);
            }
            Note::Routed(why, outcome) => (Kind::Routed, why, outcome),
            Note::Caller {
                trunk,
                number,
                is_withheld,
            } => {
                if let Some(party) = &mut channel.party {
                    party.is_withheld = is_withheld;
                    (party.trunk, party.number) = (trunk, printable(&number, LONGEST_DETAIL));
                }
                return;
            }
            Note::StandsIn(leg, device) => {
                (channel.partner, channel.visitor) = (Some(leg.clone()), Some(device));
                // The server at which the phone is states its facts.
                if let Some(leg) = self.channels.get_mut(&leg) {
                    (leg.partner, leg.party) = (Some(name.to_owned()), None);
                }
                return;
            }
            Note::EntersDialplan(why, visitor) => {
                channel.is_in_own_dialplan = true;
                channel.visitor = visitor.or(channel.visitor.take());
                (self.calls.entry(channel.call.clone())).and_modify(|call| call.is_routed = false);
                (Kind::Routed, why, Some(Outcome::Failed))
            }
            Note::DialsMobile => {
                channel.dials_mobile = true;
                return self.announce(&other_half(name).unwrap_or_default(), Kind::Ringing, "");
            }
        };
        channel.is_waiting = matches!(kind, Kind::Menu | Kind::Queued);
        channel.is_reconnecting |= kind == Kind::Reconnecting;
        // The caller has gone on without an outcome, as to the queue's next owner.
        channel
            .wait
            .take_if(|wait| kind != Kind::Queued && wait.outcome.is_none());
        self.tell(name, kind, &printable(&detail, LONGEST_DETAIL), outcome);
        if kind == Kind::Inbound {
            self.tell_served(name);
        }
    }

    pub(super) fn expire_early_notes(&mut self, most: usize) {
        let is_old = |(at, ..): &(u64, _, _)| self.now_ms.abs_diff(*at) > EARLY_NOTE_MS;
        while self.early_notes.len() > most || self.early_notes.front().is_some_and(is_old) {
            self.early_notes.pop_front();
        }
    }

    fn take_early_notes(&mut self, name: &str) {
        self.expire_early_notes(MOST_EARLY_NOTES);
        let all = std::mem::take(&mut self.early_notes).into_iter();
        let (own, others): (VecDeque<_>, _) = all.partition(|(_, channel, _)| channel == name);
        self.early_notes = others;
        own.into_iter().for_each(|(.., note)| self.note(name, note));
    }

    /// Adds a channel to a call, without a fact. `None` if the model does not take it.
    pub(super) fn insert(
        &mut self,
        name: &str,
        snapshot: &Snapshot,
        call: &str,
        identify: Identify<'_>,
    ) -> Option<&mut Channel> {
        let role = Role::of(name);
        if role == Role::Helper || self.channels.len() >= MOST_CHANNELS || self.channels.contains_key(name) {
            return None;
        }
        let mut channel = Channel {
            id: snapshot.id.clone(),
            linked: snapshot.linked.clone(),
            call: self.add_to_call(call, name),
            party: identify(name),
            state: snapshot.state,
            created_ms: self.now_ms,
            is_incoming: snapshot.state == State::Calling,
            answered_ms: (snapshot.state == State::Up).then_some(self.now_ms),
            ..Channel::default()
        };
        channel.show(snapshot);
        if let Role::Node(node) = role {
            channel.leg = Some(Leg::to(node));
            self.legs.add(node, name);
            self.calls.get_mut(&channel.call)?.is_routed = true;
        }
        // An emergency call reaches a trunk without a handler.
        let is_handled = matches!(role, Role::Trunk(_)) || resumed_call(&snapshot.id).is_some();
        if is_handled && snapshot.state == State::Down {
            self.calls.get_mut(&channel.call)?.is_routed = true;
        }
        self.changes.push(Change::State(name.to_owned()));
        Some(self.channels.entry(name.to_owned()).or_insert(channel))
    }

    fn create(&mut self, name: &str, snapshot: &Snapshot, identify: Identify<'_>) {
        // An incoming channel always begins a call. Its linked id follows text that the caller chose.
        let is_incoming = snapshot.state == State::Calling && !name.starts_with("Local/");
        let is_resumed = snapshot.state == State::Down && resumed_call(&snapshot.id).is_some();
        let is_first = is_incoming || snapshot.id == snapshot.linked && !is_resumed;
        let id = self.id_for(snapshot, is_first);
        let Some(channel) = self.insert(name, snapshot, &id, identify) else {
            return;
        };
        channel.is_dialled = !is_first;
        (channel.is_resumed, channel.is_reconnecting) = (is_resumed, is_resumed);
        channel.is_caller = is_first && channel.party.is_some();
        channel.is_originated = channel.is_caller && !is_incoming;
        channel.awaits_id = is_incoming && channel.party.is_none();
        let is_outside = channel.leg.is_none() && channel.party.as_ref().is_some_and(|party| party.user.is_empty());
        if channel.is_caller {
            self.announce(name, Kind::Started, if is_incoming { &snapshot.extension } else { "" });
        } else if is_outside {
            self.dial_outside(name);
        } else if let Some(number) = forwarded_to(name) {
            self.tell(name, Kind::Forwarded, number, None);
        }
        self.take_early_notes(name);
    }

    pub(super) fn change_state(&mut self, name: &str, snapshot: &Snapshot) {
        let Some(channel) = self
            .channels
            .get_mut(name)
            .filter(|known| known.state != snapshot.state)
        else {
            return;
        };
        if channel.attendance == Attendance::Unannounced {
            channel.show(snapshot);
        }
        channel.state = snapshot.state;
        let (is_callee, is_up) = (!channel.is_caller, snapshot.state == State::Up);
        // Any fact makes a reader's node report the call, before it is known whether the number may be shown.
        let is_screened = channel.is_outside() && self.calls.get(&channel.call).is_some_and(|call| !call.is_routed);
        let is_called_first = channel.is_caller && !channel.is_incoming;
        self.changes.push(Change::State(name.to_owned()));
        if is_up && channel.answered_ms.is_none() {
            channel.answered_ms = Some(self.now_ms);
            self.changes.push(Change::Answered(name.to_owned()));
            if is_callee {
                self.announce(name, Kind::Answered, "");
            } else if is_called_first {
                self.tell(name, Kind::Answered, "", Some(Outcome::Failed));
            } else if !is_screened {
                self.tell_served(name);
            }
        } else if snapshot.state == State::Ringing && is_called_first {
            self.tell(name, Kind::Ringing, "", Some(Outcome::Failed));
        // The leg to a mobile signals ringing during its delay too.
        } else if snapshot.state == State::Ringing && is_callee && !name.starts_with("Local/") {
            self.announce(name, Kind::Ringing, "");
        }
    }

    pub(super) fn remove(&mut self, name: &str, cause: u8) {
        self.leave(name);
        let Some(channel) = self.channels.get(name) else { return };
        let kind = if channel.has_hung_up {
            Kind::HungUp
        } else {
            Kind::Released
        };
        let is_silent = channel.party.is_some() && channel.attendance == Attendance::Unannounced;
        let is_outside = channel.is_outside();
        let is_unanswered = channel.is_caller && !channel.is_incoming && channel.answered_ms.is_none();
        let is_served = channel.wait.as_ref().is_some_and(|wait| wait.outcome.is_some());
        let is_abandoned = channel.is_waiting && cause != RELEASED;
        if is_abandoned {
            self.tell(name, Kind::Abandoned, "", None);
        }
        if is_abandoned || is_served {
            self.report_wait(name, "", true);
        }
        match cause.to_string() {
            code if is_silent && cause == BUSY => self.tell(name, Kind::HungUp, &code, Some(Outcome::Missed)),
            code if is_unanswered => self.tell(name, kind, &code, Some(Outcome::Missed)),
            // A provider's refusal explains the call's end. A phone's leg may only have asked the redirect server.
            code if is_silent && is_outside => {
                let is_missed = kind == Kind::Released || NOT_TAKEN.contains(&cause);
                self.tell(name, kind, &code, is_missed.then_some(Outcome::Missed));
            }
            code => self.tell_of_party(name, kind, &code),
        }
        self.tell_served(name);
        let Some(channel) = self.channels.remove(name) else {
            return;
        };
        self.ended.truncate(MOST_ENDED - 1);
        self.ended.push_front(name.to_owned());
        self.legs.remove(name, channel.leg.as_ref());
        let is_routed = self.calls.get(&channel.call).is_some_and(|call| call.is_routed);
        self.remove_from_call(name, &channel);
        let ended = Channel {
            cause,
            ended_ms: Some(self.now_ms),
            is_routed,
            ..channel
        };
        self.changes.push(Change::Ended(name.to_owned(), Arc::new(ended)));
    }

    /// Puts a channel into a bridge, without a fact. Returns whether the model has that channel.
    pub(super) fn place(&mut self, name: &str, id: String, kind: BridgeKind) -> bool {
        self.leave(name);
        let Some(channel) = self.channels.get_mut(name) else {
            return false;
        };
        let members = BTreeSet::new();
        let bridge = self.bridges.entry(id.clone()).or_insert(Bridge { kind, members });
        bridge.members.insert(name.to_owned());
        channel.has_conferred |= matches!(bridge.kind, BridgeKind::Conference(_));
        (channel.bridge, channel.is_waiting, channel.was_bridged) = (Some(id), false, true);
        true
    }

    pub(super) fn enter(&mut self, name: &str, id: String, kind: BridgeKind) {
        // A third member ends the path of the other two.
        let before = self.members_of_pair(&id);
        if !self.place(name, id, kind.clone()) {
            return;
        }
        before.iter().flatten().for_each(|member| self.mark_legs(member, false));
        if let BridgeKind::Conference(conference) = &kind {
            let call = self.channels[name].call.clone();
            self.changes.push(Change::Relabelled(name.to_owned(), call));
            if let Some(room) = conference.strip_prefix(PREFIX) {
                self.tell(name, Kind::Room, room, None);
            }
        }
        if kind != BridgeKind::Holding {
            self.changes.push(Change::Entered(name.to_owned()));
        }
        self.connect(name);
    }

    /// Follows up on the bridge that a channel is in.
    pub(super) fn connect(&mut self, name: &str) {
        let peer = self.peer(name).map(str::to_owned);
        if let Some(peer) = &peer {
            self.meet(name, peer);
        }
        if peer.is_some() || self.conference(name).is_some() {
            let path = self.path(name);
            self.follow_path(&path);
            self.changes.push(Change::Bridged(Arc::new(path)));
            self.mark_legs(name, true);
        }
        let Some(peer) = peer else { return };
        for (one, other) in [(name, peer.as_str()), (peer.as_str(), name)] {
            if let Some(channel) = self.channels.get_mut(one) {
                channel.last_peer = Some(other.to_owned());
            }
        }
    }

    pub(super) fn leave(&mut self, name: &str) {
        let Some(id) = self.channels.get(name).and_then(|channel| channel.bridge.clone()) else {
            return;
        };
        self.mark_legs(name, false);
        self.channels.entry(name.to_owned()).and_modify(|own| own.bridge = None);
        let Some(bridge) = self.bridges.get_mut(&id) else {
            return;
        };
        bridge.members.remove(name);
        if bridge.members.is_empty() {
            self.bridges.remove(&id);
        } else if let Some([one, _]) = self.members_of_pair(&id) {
            self.connect(&one);
        }
    }

    fn members_of_pair(&self, id: &str) -> Option<[String; 2]> {
        let is_pair = |bridge: &&Bridge| bridge.kind == BridgeKind::Basic && bridge.members.len() == 2;
        let members = &self.bridges.get(id).filter(is_pair)?.members;
        Some([members.first()?.clone(), members.last()?.clone()])
    }

    /// Asterisk swaps the names of the transferee and of the transferrer's channel in the application, and raises no
    /// bridge event for that.
    fn masquerade(&mut self, transferee: &str, first: &str, second: &str) {
        // The transferee may have left its bridge already.
        let replaced = match self.channels.get(transferee).and_then(|of| of.last_peer.as_deref()) {
            Some(peer) if peer == first => second,
            Some(peer) if peer == second => first,
            _ => return,
        };
        let Some(old) = self.channels.get_mut(replaced).filter(|_| replaced != transferee) else {
            return;
        };
        old.successor = Some(transferee.to_owned());
        let (is_waiting, wait) = (std::mem::take(&mut old.is_waiting), old.wait.take());
        let bridge = old
            .bridge
            .clone()
            .and_then(|id| Some((self.bridges.get(&id)?.kind.clone(), id)));
        self.join(transferee, replaced, None);
        self.leave(replaced);
        self.leave(transferee);
        if let Some(wait) = wait {
            self.report_wait(transferee, "", true);
            self.note(transferee, Note::Waits(wait));
        }
        (self.channels.entry(transferee.to_owned())).and_modify(|new| new.is_waiting = is_waiting);
        if let Some((kind, id)) = bridge {
            self.enter(transferee, id, kind);
        }
    }
}

/// The number in the name of the channel that follows a phone's 302.
fn forwarded_to(name: &str) -> Option<&str> {
    let (extension, _) = name.strip_prefix("Local/")?.split_once("@fed-forwarded-")?;
    name.ends_with(";1").then_some(extension.split_once('~')?.1)
}

impl Channel {
    fn is_outside(&self) -> bool {
        self.party.as_ref().is_some_and(|party| !party.trunk.is_empty())
    }

    /// Names an outside party by its caller ID.
    fn show(&mut self, snapshot: &Snapshot) {
        if let Some(party) = self.party.as_mut().filter(|party| party.user.is_empty()) {
            (party.number, party.name) = (snapshot.number.clone(), snapshot.name.clone());
        }
    }
}
