//! One node's copy of every node's entries, and the merge of updates into it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Call, Entry, Key, Lamp, Subject};
use crate::ids::{DeviceId, NodeId, SessionId};

type Entries = BTreeMap<Key, Entry>;

/// The devices whose calls a node follows; `None` for all.
type Interest = Option<BTreeSet<DeviceId>>;

/// A snapshot or a delta of one node's entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    session: SessionId,
    sequence: u64,
    /// The sequence number that a delta follows; `None` in a snapshot.
    base: Option<u64>,
    entries: Vec<(Key, Option<Entry>)>,
    /// Whether the sender follows these devices. A snapshot without it asks for all, as earlier releases do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    interest: Option<Vec<(DeviceId, bool)>>,
}

impl Update {
    /// The base of the next delta, once the peer has accepted this update.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Whether merging it can change [`Table::sent_to`].
    #[must_use]
    pub fn changes_interest(&self) -> bool {
        self.base.is_none() || self.interest.is_some()
    }
}

#[derive(Debug, Default)]
struct Replica {
    session: SessionId,
    sequence: u64,
    entries: Entries,
    interest: Interest,
}

/// The presence of the whole federation, as one node knows it.
#[derive(Debug, Default)]
pub struct Table {
    here: NodeId,
    own: Entries,
    sequence: u64,
    peers: BTreeMap<NodeId, Replica>,
    sessions: BTreeMap<NodeId, SessionId>,
    /// How many readers here need each device.
    readers: BTreeMap<DeviceId, usize>,
    /// Whether this node follows only the devices in `readers`.
    is_selective: bool,
    /// The devices whose entries go to every peer, whatever it follows.
    broadcast: BTreeSet<DeviceId>,
}

impl Table {
    /// An empty table for the node `here`.
    #[must_use]
    pub fn new(here: NodeId) -> Self {
        Self {
            here,
            ..Self::default()
        }
    }

    /// Numbers the next updates after `sequence`. A restarted node that keeps its session must exceed its predecessor.
    pub fn continue_after(&mut self, sequence: u64) {
        self.sequence = self.sequence.max(sequence);
    }

    /// This node's entries.
    #[must_use]
    pub fn own(&self) -> &BTreeMap<Key, Entry> {
        &self.own
    }

    /// Sets or removes one of this node's entries. Returns whether that changed it.
    pub fn set(&mut self, key: Key, entry: Option<Entry>) -> bool {
        put(&mut self.own, key, entry) != entry
    }

    /// Counts a reader of a device's calls in or out. Returns whether it is the first or was the last.
    pub fn set_reader(&mut self, device: &DeviceId, reads: bool) -> bool {
        let before = self.readers.remove(device).unwrap_or(0);
        let after = if reads { before + 1 } else { before.saturating_sub(1) };
        self.readers.extend((after > 0).then(|| (device.clone(), after)));
        (before == 0) != (after == 0)
    }

    /// Follows only the devices that have a reader, or all. Returns whether that changed; peers then need a snapshot.
    pub fn set_selective(&mut self, is_selective: bool) -> bool {
        std::mem::replace(&mut self.is_selective, is_selective) != is_selective
    }

    /// Sends a device's entries to every peer, or only to those that follow it. Returns the affected keys.
    pub fn set_broadcast(&mut self, device: &DeviceId, is_broadcast: bool) -> Vec<Key> {
        let is_changed = match is_broadcast {
            true => self.broadcast.insert(device.clone()),
            false => self.broadcast.remove(device),
        };
        let entries = of_subject(&self.own, Subject::Device(device.clone()));
        entries.filter(|_| is_changed).map(|(key, _)| key.clone()).collect()
    }

    /// Whether a peer needs this node's entries about a subject.
    #[must_use]
    pub fn is_sent_to(&self, peer: NodeId, subject: &Subject) -> bool {
        let interest = self.peers.get(&peer).and_then(|replica| replica.interest.as_ref());
        match (subject, interest) {
            (Subject::Device(device), Some(devices)) => devices.contains(device) || self.broadcast.contains(device),
            _ => true,
        }
    }

    /// The keys of this node's entries that a peer needs.
    #[must_use]
    pub fn sent_to(&self, peer: NodeId) -> BTreeSet<Key> {
        let keys = self.own.keys();
        keys.filter(|key| self.is_sent_to(peer, &key.0)).cloned().collect()
    }

    /// The delta for the `changed` keys if the peer has accepted `base`, otherwise a snapshot.
    pub fn update(&mut self, session: SessionId, base: Option<u64>, changed: impl IntoIterator<Item = Key>) -> Update {
        // No node is its own peer, so nothing is withheld.
        self.update_for(self.here, session, base, changed, [])
    }

    /// As [`Table::update`], with only what `peer` needs, and with the devices whose readers have come or gone.
    pub fn update_for(
        &mut self,
        peer: NodeId,
        session: SessionId,
        base: Option<u64>,
        changed: impl IntoIterator<Item = Key>,
        devices: impl IntoIterator<Item = DeviceId>,
    ) -> Update {
        let (keys, devices): (Vec<Key>, Vec<DeviceId>) = match base {
            Some(_) => (changed.into_iter().collect(), devices.into_iter().collect()),
            None => (
                Vec::from_iter(self.sent_to(peer)),
                self.readers.keys().cloned().collect(),
            ),
        };
        self.sequence += 1;
        let with_entry = |key: Key| {
            let entry = self.own.get(&key).copied().filter(|_| self.is_sent_to(peer, &key.0));
            (key, entry)
        };
        let has_interest = self.is_selective && (base.is_none() || !devices.is_empty());
        let with_readers = |device: DeviceId| (device.clone(), self.readers.contains_key(&device));
        Update {
            session,
            sequence: self.sequence,
            base,
            entries: keys.into_iter().map(with_entry).collect(),
            interest: has_interest.then(|| devices.into_iter().map(with_readers).collect()),
        }
    }

    /// Applies a peer's update and returns the subjects that may have changed. Returns `None` if the update is outdated
    /// or follows one that was missed; the peer then sends a snapshot.
    pub fn merge(&mut self, from: NodeId, update: Update) -> Option<Vec<Subject>> {
        let replica = self.peers.entry(from).or_default();
        let version = (replica.session, replica.sequence);
        let mut changed = match update.base {
            Some(base) if (update.session, base) == version => Vec::new(),
            None if (update.session, update.sequence) > version => subjects(&std::mem::take(&mut replica.entries)),
            _ => return None,
        };
        (replica.session, replica.sequence) = (update.session, update.sequence);
        if update.base.is_none() {
            replica.interest = update.interest.is_some().then(BTreeSet::new);
        }
        if let Some(devices) = &mut replica.interest {
            for (device, is_followed) in update.interest.into_iter().flatten() {
                match is_followed {
                    true => devices.insert(device),
                    false => devices.remove(&device),
                };
            }
        }
        for (key, entry) in update.entries {
            changed.push(key.0.clone());
            put(&mut replica.entries, key, entry);
        }
        Some(changed)
    }

    /// Sets the open sessions, and returns the subjects whose entries appear or expire as a result. An update may
    /// arrive before its session is known here.
    pub fn set_sessions(&mut self, sessions: BTreeMap<NodeId, SessionId>) -> Vec<Subject> {
        let mut changed = Vec::new();
        self.peers.retain(|node, replica| {
            let [was_open, is_open] = [&self.sessions, &sessions].map(|open| open.get(node) == Some(&replica.session));
            if was_open != is_open {
                changed.extend(subjects(&replica.entries));
            }
            is_open || !was_open
        });
        self.sessions = sessions;
        changed
    }

    /// The live entries, with those that some peers have just reported in place of the copies of theirs.
    #[must_use]
    pub fn with_reports(&self, mut reports: BTreeMap<NodeId, Vec<(Key, Entry)>>) -> Self {
        let mut table = Self::new(self.here);
        (table.own, table.sessions) = (self.own.clone(), self.sessions.clone());
        for (node, session) in &self.sessions {
            let copy = || {
                self.live()
                    .find(|(live, _)| live == node)
                    .map(|(_, entries)| entries.clone())
            };
            let replica = table.peers.entry(*node).or_default();
            replica.session = *session;
            replica.entries = reports
                .remove(node)
                .map(Entries::from_iter)
                .or_else(copy)
                .unwrap_or_default();
        }
        table
    }

    /// The calls of these devices: at this node, and at the others for the devices that it follows.
    #[must_use]
    pub fn calls(&self, devices: &[DeviceId]) -> Vec<Call> {
        let mut calls = Vec::new();
        for device in devices {
            for (node, channel, entry) in self.entries(Subject::Device(device.clone())) {
                if let Entry::Call(state, since_ms) = entry {
                    calls.push(Call {
                        node,
                        device: device.clone(),
                        channel: channel.to_owned(),
                        state,
                        since_ms,
                    });
                }
            }
        }
        calls
    }

    /// The devices that have a call. A device is listed once for each.
    pub fn active_devices(&self) -> impl Iterator<Item = &DeviceId> {
        self.live().flat_map(|(_, entries)| {
            // Devices sort before the other subjects.
            entries.keys().map_while(|(subject, _)| match subject {
                Subject::Device(device) => Some(device),
                _ => None,
            })
        })
    }

    /// The node that holds the call in a slot. If a partition left several, this node comes first.
    #[must_use]
    pub fn parked_at(&self, slot: u32) -> Option<NodeId> {
        self.entries(Subject::Slot(slot)).first().map(|(node, ..)| *node)
    }

    /// `counts` plus the new and old messages that other nodes keep in a mailbox of `app_voicemail`.
    #[must_use]
    pub fn add_remote_messages(&self, mailbox: &str, counts: (u32, u32)) -> (u32, u32) {
        let entries = self.entries(Subject::Mailbox(mailbox.to_owned())).into_iter();
        entries.fold(counts, |sum, (node, _, entry)| match entry {
            Entry::Messages(new, old) if node != self.here => (sum.0.saturating_add(new), sum.1.saturating_add(old)),
            _ => sum,
        })
    }

    /// What the home of a number or user shows for it.
    pub(super) fn hint(&self, name: &str) -> Option<Lamp> {
        match self.entries(Subject::Hint(name.to_owned())).first()? {
            (.., Entry::Lamp(lamp)) => Some(*lamp),
            _ => None,
        }
    }

    fn live(&self) -> impl Iterator<Item = (NodeId, &Entries)> {
        let peers = self.peers.iter();
        let open = peers.filter(|(node, replica)| self.sessions.get(*node) == Some(&replica.session));
        std::iter::once((self.here, &self.own)).chain(open.map(|(node, replica)| (*node, &replica.entries)))
    }

    fn entries(&self, subject: Subject) -> Vec<(NodeId, &str, Entry)> {
        let mut found = Vec::new();
        for (node, entries) in self.live() {
            found.extend(of_subject(entries, subject.clone()).map(|(key, entry)| (node, key.1.as_str(), *entry)));
        }
        found
    }
}

fn of_subject(entries: &Entries, subject: Subject) -> impl Iterator<Item = (&Key, &Entry)> {
    let following = entries.range((subject.clone(), String::new())..);
    following.take_while(move |(key, _)| key.0 == subject)
}

/// Returns the previous entry.
fn put(entries: &mut Entries, key: Key, entry: Option<Entry>) -> Option<Entry> {
    match entry {
        Some(entry) => entries.insert(key, entry),
        None => entries.remove(&key),
    }
}

fn subjects(entries: &Entries) -> Vec<Subject> {
    entries.keys().map(|(subject, _)| subject.clone()).collect()
}
