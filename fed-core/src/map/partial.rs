//! The part of the map that an edge node holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::projection::Subscription;
use super::{MapView, keys, rows};
use crate::codec::{self, CodecError};
use crate::edge::{has_digest, is_bound_at};
use crate::event::{Change, UnboundWhy};
use crate::ids::{DeviceId, NodeId, Revision, UserId};
use crate::kv::{MemStore, StoreError, Table, WriteStore};
use crate::records::{Binding, Node, Record, Session};
use crate::stored::Bindings;

/// The kind and version in the envelope of a saved map.
const SAVED: (u8, u8) = (31, 1);

/// How long an edge keeps a user after the last registration there.
const KEEP_REGISTERED_S: u64 = 30 * 24 * 3600;
/// How long it keeps a user whose name was only tried.
const KEEP_TRIED_S: u64 = 3600;

/// Rows that are replaced together. Stored: variants are only added at the end.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Part {
    /// Nodes and sessions.
    Nodes,
    /// Settings, and the number of records of each kind.
    Settings,
    /// A record without an owner, by its key.
    Record(String),
    /// A user with numbers, devices, bindings and companion records.
    User(UserId),
}

/// Values by table and key.
pub(super) type Rows = BTreeMap<(u8, Vec<u8>), Vec<u8>>;

/// Brings a [`PartialMap`] to a revision. It holds secrets.
#[derive(Serialize, Deserialize)]
pub struct Update {
    pub(super) revision: Revision,
    /// Whether it also removes every part that it does not list.
    pub(super) complete: bool,
    pub(super) parts: BTreeMap<Part, Rows>,
    /// The only events that the rows do not show: why bindings ended.
    pub(super) unbound: Vec<(Binding, UnboundWhy)>,
}

impl Update {
    /// Whether it answers a subscription, and so replaces the whole map.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.complete
    }
}

/// An edge node's map.
#[derive(Default, Serialize, Deserialize)]
pub struct PartialMap {
    revision: Revision,
    parts: BTreeMap<Part, Rows>,
    /// The users whose digests are here, each with the Unix time until which they are kept.
    own: BTreeMap<UserId, u64>,
    #[serde(skip)]
    store: Arc<MemStore>,
}

impl PartialMap {
    /// The revision of the full map that it reflects; 0 before the first update.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The current rows. Later updates do not change them.
    #[must_use]
    pub fn store(&self) -> Arc<MemStore> {
        Arc::clone(&self.store)
    }

    /// Applies an update at the edge `here`, and returns the events for its watchers.
    ///
    /// # Errors
    /// [`StoreError`] if a row is unreadable.
    pub fn apply(&mut self, mut update: Update, here: NodeId, now_unix_s: u64) -> Result<Vec<Change>, StoreError> {
        if update.complete {
            for part in self.parts.keys() {
                update.parts.entry(part.clone()).or_default();
            }
        }
        // Compared as a whole, because a number or a device can move from one part to another.
        let (mut before, mut after, mut users) = (Rows::new(), Rows::new(), Vec::new());
        for (part, rows) in update.parts {
            before.extend(self.parts.remove(&part).unwrap_or_default());
            after.extend(rows.clone());
            if let Part::User(id) = &part {
                users.push(id.clone());
            }
            if !rows.is_empty() {
                self.parts.insert(part, rows);
            }
        }
        let mut touched: BTreeSet<_> = before.keys().chain(after.keys()).collect();
        touched.retain(|row| before.get(*row) != after.get(*row));
        for &row in &touched {
            let store = Arc::make_mut(&mut self.store);
            match after.get(row) {
                Some(value) => store.put(Table(row.0), row.1.clone(), value.clone()),
                None => store.delete(Table(row.0), row.1.clone()),
            }
        }
        self.revision = update.revision;
        for user in users {
            self.renew(user, here, now_unix_s)?;
        }
        let unbound = update.unbound.into_iter();
        let mut changes: Vec<_> = unbound.map(|(binding, why)| Change::Unbound { binding, why }).collect();
        for row in touched {
            let values = [before.get(row), after.get(row)].map(|value| value.map(Vec::as_slice));
            match Table(row.0) {
                keys::BINDINGS => changes.extend(binding_events(&row.1, values, update.complete)?),
                table => changes.extend(event(table, &row.1, values)?),
            }
        }
        Ok(changes)
    }

    fn renew(&mut self, user: UserId, here: NodeId, now_unix_s: u64) -> Result<(), StoreError> {
        let view = MapView::new(&*self.store);
        if !view.devices_of(&user)?.iter().any(|device| has_digest(&device.value)) {
            self.own.remove(&user);
        } else if is_bound_at(&view, &user, here)? {
            self.own.insert(user, now_unix_s + KEEP_REGISTERED_S);
        } else {
            self.own.entry(user).or_insert(now_unix_s + KEEP_TRIED_S);
        }
        Ok(())
    }

    /// Asks a new leader for everything that is here, and for `names`.
    #[must_use]
    pub fn subscription(&self, mut names: Vec<String>) -> Subscription {
        names.extend(self.parts.keys().filter_map(|part| match part {
            Part::User(id) if !self.own.contains_key(id) => Some(id.to_string()),
            _ => None,
        }));
        Subscription {
            own: self.own.keys().cloned().collect(),
            released: Vec::new(),
            names,
        }
    }

    /// Asks the current leader to drop expired users, and those who were only dialled and are not among `names`.
    #[must_use]
    pub fn eviction(&self, names: Vec<String>, now_unix_s: u64) -> Subscription {
        let expired = self.own.iter().filter(|(_, until)| **until <= now_unix_s);
        Subscription {
            own: Vec::new(),
            released: expired.map(|(id, _)| id.clone()).collect(),
            names,
        }
    }

    /// The contents of its file.
    ///
    /// # Errors
    /// [`CodecError`] above 64 MiB.
    pub fn encode(&self) -> Result<Vec<u8>, CodecError> {
        codec::encode(SAVED.0, SAVED.1, self)
    }

    /// Reverses [`PartialMap::encode`].
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are damaged, or from a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut map: Self = codec::decode(SAVED.0, SAVED.1, bytes)?;
        let store = Arc::make_mut(&mut map.store);
        for ((table, key), value) in map.parts.values().flatten() {
            store.put(Table(*table), key.clone(), value.clone());
        }
        Ok(map)
    }
}

/// The event for a row that was added, changed or removed.
fn event(table: Table, key: &[u8], [before, after]: [Option<&[u8]>; 2]) -> Result<Option<Change>, StoreError> {
    let (text, value) = (
        String::from_utf8_lossy(key).into_owned(),
        after.or(before).unwrap_or_default(),
    );
    let node = || rows::decode::<Record<Node>>(table, key, value).map(|node| node.value.id);
    Ok(Some(match (table, after.is_some()) {
        (keys::USERS, true) => Change::UserPut {
            id: UserId::stored(text),
        },
        (keys::USERS, false) => Change::UserDeleted {
            id: UserId::stored(text),
        },
        (keys::DEVICES, true) => Change::DevicePut {
            id: DeviceId::stored(text),
        },
        (keys::DEVICES, false) => Change::DeviceDeleted {
            id: DeviceId::stored(text),
        },
        (keys::NODES, true) => Change::NodePut { id: node()? },
        (keys::NODES, false) => Change::NodeDeleted { id: node()? },
        (keys::SETTINGS | keys::RECORDS, true) => Change::SettingPut { key: text },
        (keys::SETTINGS | keys::RECORDS, false) => Change::SettingDeleted { key: text },
        (keys::SESSIONS, is_open) => {
            let Session { id: session, node } = rows::decode(table, key, value)?;
            match is_open {
                true => Change::SessionOpened { session, node },
                false => Change::SessionEnded { session, node },
            }
        }
        _ => return Ok(None),
    }))
}

/// After a `gap`, nobody knows why a binding ended. It is reported as dead, which makes the bridge check the device.
fn binding_events(key: &[u8], values: [Option<&[u8]>; 2], gap: bool) -> Result<Vec<Change>, StoreError> {
    let read = |value: Option<&[u8]>| value.map_or(Ok(Vec::new()), |row| rows::decode(keys::BINDINGS, key, row));
    let (before, after): (Bindings, Bindings) = (read(values[0])?, read(values[1])?);
    let ended = before
        .iter()
        .filter(|old| gap && !after.contains(old))
        .map(|old| Change::Unbound {
            binding: old.value.clone(),
            why: UnboundWhy::Dead,
        });
    let added = after.iter().filter(|new| !before.contains(new));
    Ok(ended
        .chain(added.map(|new| Change::Bound {
            binding: new.value.clone(),
        }))
        .collect())
}
