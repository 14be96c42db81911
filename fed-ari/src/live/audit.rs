//! Rebuilds the model from Asterisk's list of channels: after a restart, and where events were lost.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Change, Model, State,
    channel::{Attendance, Role},
    event::{BridgeKind, Snapshot},
    fact::printable,
    model::Identify,
};
use crate::{
    ami::{Packet, text::call_id},
    names::PREFIX,
};

/// An item of `CoreShowChannels`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) name: String,
    pub(super) snapshot: Snapshot,
    /// Empty if it is in none; `None` if a caller's text has cut the item off.
    pub(super) bridge: Option<String>,
    pub(super) kind: BridgeKind,
    /// The federation's queue in which it waits or was served.
    pub(super) queue: Option<String>,
}

/// A channel that the model lacks, with what only the channel itself tells.
#[derive(Clone, Debug)]
pub(crate) struct Adopted {
    pub(crate) listed: Listed,
    /// Its variable `FED_CALL`.
    pub(crate) call: String,
    pub(crate) is_holding: bool,
    pub(crate) is_withheld: bool,
}

impl Listed {
    pub(crate) fn parse(item: &Packet) -> Option<Self> {
        let name = Some(item.get("Channel")).filter(|name| Role::of(name) != Role::Helper)?;
        let (snapshot, data) = (Snapshot::of(item), item.get("ApplicationData"));
        let argument = printable(data.split(',').next().unwrap_or_default(), 79);
        let is_whole = !snapshot.id.is_empty() && item.all("Duration").count() == 1;
        let application = item.get("Application");
        Some(Self {
            name: name.to_owned(),
            bridge: item
                .all("BridgeId")
                .last()
                .filter(|_| is_whole)
                .map(|id| printable(id, 149)),
            queue: (argument.strip_prefix(PREFIX).filter(|_| application == "Queue")).map(str::to_owned),
            kind: match application {
                "ConfBridge" | "Page" => BridgeKind::Conference(argument),
                "Park" | "BridgeWait" => BridgeKind::Holding,
                _ => BridgeKind::Basic,
            },
            snapshot,
        })
    }

    pub(crate) fn is_up(&self) -> bool {
        self.snapshot.state == State::Up
    }
}

impl Model {
    /// Compares the model with a list, and returns the channels to [adopt](Self::adopt).
    ///
    /// A list can be ahead of the events, so a channel is corrected only if it also differed in the previous audit, and
    /// has had no event since.
    pub(crate) fn audit(&mut self, list: Vec<Listed>) -> Vec<Listed> {
        self.legs.expire(self.now_ms);
        self.expire_early_notes(usize::MAX);
        let mut list = BTreeMap::from_iter(list.into_iter().map(|listed| (listed.name.clone(), listed)));
        let differs = |name: &&String| match (self.channels.get(*name), list.get(*name)) {
            (Some(known), Some(listed)) => {
                let own = known.bridge.as_deref().unwrap_or_default();
                known.state != listed.snapshot.state || listed.bridge.as_ref().is_some_and(|bridge| bridge != own)
            }
            _ => true,
        };
        let different = BTreeSet::from_iter(self.channels.keys().chain(list.keys()).filter(differs).cloned());
        let (certain, suspects): (BTreeSet<_>, _) =
            different.into_iter().partition(|name| self.suspects.contains(name));
        self.suspects = suspects;
        let mut unknown = Vec::new();
        for name in certain {
            match (
                self.channels.get(&name).map(|known| known.bridge.clone()),
                list.remove(&name),
            ) {
                (None, listed) => unknown.extend(listed),
                (Some(_), None) => self.remove(&name, 0),
                (Some(own), Some(listed)) => {
                    self.change_state(&name, &listed.snapshot);
                    match listed.bridge.filter(|bridge| Some(bridge) != own.as_ref()) {
                        Some(bridge) if bridge.is_empty() => self.leave(&name),
                        Some(bridge) => self.enter(&name, bridge, listed.kind),
                        None => {}
                    }
                }
            }
        }
        unknown
    }

    /// Whether another audit could correct something.
    pub(crate) fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// Adds channels whose earlier events were missed.
    pub(crate) fn adopt(&mut self, mut found: Vec<Adopted>, identify: Identify<'_>) {
        // Those that know their call come first, so that the others find it by their linked id.
        found.sort_by_key(|one| one.call.is_empty());
        let mut bridged = Vec::new();
        for Adopted {
            listed,
            call,
            is_holding,
            is_withheld,
        } in found
        {
            let Listed { name, snapshot, .. } = &listed;
            let is_conferring = matches!(listed.kind, BridgeKind::Conference(_));
            let [own, linked] = [&snapshot.id, &snapshot.linked].map(|id| call_id(self.here, id));
            let id = match (printable(&call, 149), snapshot.id.is_empty()) {
                (call, _) if !call.is_empty() => call,
                (_, true) => self.id_for(snapshot, true),
                _ if is_conferring && !name.starts_with("Local/") => own.clone(),
                _ => linked.clone(),
            };
            let Some(channel) = self.insert(name, snapshot, &id, identify) else {
                continue;
            };
            channel.was_found_up = listed.is_up();
            (channel.is_holding, channel.is_waiting) = (is_holding, listed.queue.is_some());
            channel
                .party
                .iter_mut()
                .for_each(|party| party.is_withheld = is_withheld);
            channel.is_caller = channel.party.is_some() && (channel.call == own || channel.state == State::Calling);
            if channel.party.is_some() && (channel.is_caller || channel.state != State::Down) {
                channel.attendance = Attendance::Present;
            }
            let (id, is_caller) = (channel.call.clone(), channel.is_caller);
            if !is_conferring {
                self.add_alias(&linked, &id);
            }
            self.calls.entry(id).and_modify(|call| {
                call.is_routed = true;
                call.caller = call.caller.take().or(is_caller.then(|| name.clone()));
            });
            self.restate_party(name).into_iter().for_each(|fact| self.record(fact));
            if let Some(queue) = &listed.queue {
                self.restate_wait(
                    name,
                    queue,
                    listed.bridge.as_ref().is_some_and(|bridge| !bridge.is_empty()),
                );
            }
            if listed.is_up() {
                self.changes.push(Change::Answered(name.clone()));
            }
            if let Some(bridge) = listed.bridge.filter(|bridge| !bridge.is_empty()) {
                self.place(&listed.name, bridge, listed.kind);
                bridged.push(listed.name);
            }
        }
        bridged.iter().for_each(|name| self.connect(name));
    }
}
