//! One node's copy of every node's entries, and the merge of updates into it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Call, Entry, Key, Subject};
use crate::ids::{DeviceId, NodeId, SessionId};

type Entries = BTreeMap<Key, Entry>;

/// A snapshot or a delta of one node's entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    session: SessionId,
    sequence: u64,
    /// The sequence number that a delta follows; `None` in a snapshot.
    base: Option<u64>,
    entries: Vec<(Key, Option<Entry>)>,
}

impl Update {
    /// The base of the next delta, once the peer has accepted this update.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }
}

#[derive(Debug, Default)]
struct Replica {
    session: SessionId,
    sequence: u64,
    entries: Entries,
}

/// The presence of the whole federation, as one node knows it.
#[derive(Debug, Default)]
pub struct Table {
    here: NodeId,
    own: Entries,
    sequence: u64,
    peers: BTreeMap<NodeId, Replica>,
    sessions: BTreeMap<NodeId, SessionId>,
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

    /// The delta for the `changed` keys if the peer has accepted `base`, otherwise a snapshot.
    pub fn update(&mut self, session: SessionId, base: Option<u64>, changed: impl IntoIterator<Item = Key>) -> Update {
        let keys: Vec<Key> = match base {
            Some(_) => changed.into_iter().collect(),
            None => self.own.keys().cloned().collect(),
        };
        self.sequence += 1;
        let with_entry = |key: Key| (key.clone(), self.own.get(&key).copied());
        Update {
            session,
            sequence: self.sequence,
            base,
            entries: keys.into_iter().map(with_entry).collect(),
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

    /// The calls of these devices at all nodes.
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

    fn live(&self) -> impl Iterator<Item = (NodeId, &Entries)> {
        let peers = self.peers.iter();
        let open = peers.filter(|(node, replica)| self.sessions.get(*node) == Some(&replica.session));
        std::iter::once((self.here, &self.own)).chain(open.map(|(node, replica)| (*node, &replica.entries)))
    }

    fn entries(&self, subject: Subject) -> Vec<(NodeId, &str, Entry)> {
        let first: Key = (subject, String::new());
        let mut found = Vec::new();
        for (node, entries) in self.live() {
            let of_subject = entries.range(&first..).take_while(|(key, _)| key.0 == first.0);
            found.extend(of_subject.map(|(key, entry)| (node, key.1.as_str(), *entry)));
        }
        found
    }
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
