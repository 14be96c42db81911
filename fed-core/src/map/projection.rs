//! Decides which users an edge node gets, and which parts of its map are out of date.

mod extract;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use serde::{Deserialize, Serialize};

use super::partial::{Part, Update};
use super::{MapView, keys};
use crate::call::Destination;
use crate::call::loops::forwards;
use crate::event::{Change, UnboundWhy};
use crate::features::codes::Code;
use crate::features::desk::DeskLogin;
use crate::ids::{DeviceId, NodeId, Revision, UserId};
use crate::kinds::{self, Kind, Owner, PickupGroup, RecordChange, VoiceMessage};
use crate::kv::{StoreError, Table};
use crate::records::Binding;
use crate::route::{Dialled, resolve};
use crate::services::Service;

/// The users that an edge asks for.
#[derive(Serialize, Deserialize)]
pub struct Subscription {
    /// Added to its own users.
    pub(super) own: Vec<UserId>,
    /// Removed from its own users, unless they are registered there.
    pub(super) released: Vec<UserId>,
    /// Replaces the other users.
    pub(super) names: Vec<String>,
}

/// The leader's view of one edge's map. Its methods fail only if the store does.
#[derive(Default)]
pub struct Projection {
    edge: NodeId,
    /// Every user at the edge.
    users: BTreeSet<UserId>,
    /// Those whose digests it gets.
    own: BTreeSet<UserId>,
    /// The user in whose part each device and record was sent, by key: a deletion does not name the user.
    sent: BTreeMap<Vec<u8>, UserId>,
    stale: BTreeSet<Part>,
    /// Changed devices and voicemail messages, which may now belong to one of `users`.
    devices: BTreeSet<DeviceId>,
    messages: BTreeSet<String>,
    unbound: Vec<(Binding, UnboundWhy)>,
    complete: bool,
}

impl Projection {
    /// Begin with [`Projection::subscribe`].
    #[must_use]
    pub fn new(edge: NodeId) -> Self {
        Self {
            edge,
            ..Self::default()
        }
    }

    /// The number of users whose digests the edge gets.
    #[must_use]
    pub fn own_users(&self) -> usize {
        self.own.len()
    }

    /// Makes the next update a complete one.
    pub fn subscribe(&mut self, view: &MapView<'_>, wanted: Subscription) -> Result<(), StoreError> {
        for user in wanted.released {
            self.own.remove(&user);
        }
        for user in wanted.own {
            self.own.extend(view.user(&user)?.map(|_| user));
        }
        for device in view.devices_bound_at(self.edge)? {
            self.own.extend(view.device(&device)?.map(|device| device.value.user));
        }
        (self.users, self.sent, self.complete) = (self.own.clone(), BTreeMap::new(), true);
        self.stale = self.own.iter().cloned().map(Part::User).collect();
        self.stale.extend([Part::Nodes, Part::Settings]);
        for schema in kinds::all().iter().filter(|schema| extract::is_shared(schema)) {
            for (id, _) in view.record_bodies(schema, "", usize::MAX)? {
                self.stale
                    .insert(Part::Record(kinds::RecordRef::new(schema.name, &id).key()));
            }
        }
        self.look_up(view, wanted.names)
    }

    /// Makes the user of a device one of the edge's own, if the device exists.
    pub fn adopt(&mut self, view: &MapView<'_>, device: &DeviceId) -> Result<(), StoreError> {
        if let Some(user) = view.device(device)?.map(|device| device.value.user)
            && self.own.insert(user.clone())
        {
            for desk in view.device_ids_of(&user)? {
                if let Some(guest) = view.guest_at(&desk)? {
                    self.mark(guest);
                }
            }
            self.users.insert(user.clone());
            self.stale.insert(Part::User(user));
        }
        Ok(())
    }

    /// Adds every user whom a call to one of `names` can reach, through forwards, groups and feature codes.
    pub fn look_up(&mut self, view: &MapView<'_>, mut names: Vec<String>) -> Result<(), StoreError> {
        let mut visited = BTreeSet::new();
        while let Some(name) = names.pop() {
            if !visited.insert(name.clone()) {
                continue;
            }
            match resolve(view, &name)? {
                Some(Dialled::Device(id)) => names.extend(view.device(&id)?.map(|found| found.value.user.to_string())),
                Some(Dialled::User(id)) => {
                    let to = view.user(&id)?.map(|user| forwards(user.value.forwards));
                    names.extend(to.iter().flatten().map(Destination::text));
                    // A desk is part of its owner, and acts for its guest.
                    names.extend(
                        view.desk_of(&id)?
                            .map(|desk| view.device(&desk))
                            .transpose()?
                            .flatten()
                            .map(|desk| desk.value.user.to_string()),
                    );
                    for device in view.device_ids_of(&id)? {
                        names.extend(view.guest_at(&device)?.map(String::from));
                    }
                    if self.users.insert(id.clone()) {
                        self.stale.insert(Part::User(id));
                    }
                }
                None => names.extend(self.names_behind(view, &name)?),
            }
        }
        Ok(())
    }

    /// Where a feature code, a destination or the number of a record may lead.
    fn names_behind(&self, view: &MapView<'_>, name: &str) -> Result<Vec<String>, StoreError> {
        match Code::parse(view, name)? {
            Some((code, _)) if code.service == Service::Pickup => {
                let groups = view
                    .records::<PickupGroup>()?
                    .into_iter()
                    .map(|(_, group)| group.value.member);
                let is_own = |id: &String| self.own.contains(&UserId::stored(id.clone()));
                return Ok(groups.filter(|members| members.iter().any(is_own)).flatten().collect());
            }
            Some((_, number)) => return Ok(vec![number.to_owned()]),
            None => {}
        }
        let record = match Destination::parse(name) {
            Destination::Mailbox(name) | Destination::Phone(name) | Destination::Phones(name) => return Ok(vec![name]),
            to => to.target(view)?,
        };
        let links = record
            .map(|record| view.links(&record))
            .transpose()?
            .unwrap_or_default();
        let referenced = links.references.into_iter().map(|to| match Owner::named(to.kind) {
            Some(_) => to.id,
            None => Destination::Record(to).text(),
        });
        Ok(referenced
            .chain(links.destinations.iter().map(Destination::text))
            .collect())
    }

    /// Records an event of the full map.
    pub fn changed(&mut self, change: Change) {
        if let Some(RecordChange { schema, record, .. }) = RecordChange::of(&change) {
            self.mark_holder(&record.key());
            match schema.owner {
                Some(Owner::User) => self.mark(UserId::stored(record.id)),
                Some(Owner::Device) => {
                    self.mark_holder(&record.id);
                    self.devices.extend(DeskLogin::reassigned_by(&change));
                }
                None if record.kind == VoiceMessage::NAME => self.messages.extend([record.id]),
                None if extract::is_shared(schema) => self.stale.extend([Part::Record(record.key()), Part::Settings]),
                None => {}
            }
            return;
        }
        match change {
            Change::UserPut { id } | Change::UserDeleted { id } => self.mark(id),
            Change::DevicePut { id } | Change::DeviceDeleted { id } => {
                self.mark_holder(id.as_str());
                self.devices.insert(id);
            }
            Change::Bound { binding } => self.mark_holder(binding.device.as_str()),
            Change::Unbound { binding, why } if self.sent.contains_key(binding.device.as_str().as_bytes()) => {
                self.mark_holder(binding.device.as_str());
                self.unbound.push((binding, why));
            }
            Change::NodePut { .. }
            | Change::NodeDeleted { .. }
            | Change::SessionOpened { .. }
            | Change::SessionEnded { .. } => self.stale.extend([Part::Nodes]),
            Change::SettingPut { .. } | Change::SettingDeleted { .. } => self.stale.extend([Part::Settings]),
            Change::Unbound { .. } | Change::TokenPut { .. } | Change::TokenDeleted { .. } => {}
        }
    }

    fn mark(&mut self, user: UserId) {
        if self.users.contains(&user) {
            self.stale.insert(Part::User(user));
        }
    }

    fn mark_holder(&mut self, key: &str) {
        self.stale
            .extend(self.sent.get(key.as_bytes()).cloned().map(Part::User));
    }

    /// Whether the edge is known to lack something.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// The update to `view`, which must open secrets and whose events must all have been [recorded](Self::changed).
    pub fn update(&mut self, view: &MapView<'_>, revision: Revision) -> Result<Update, StoreError> {
        for id in take(&mut self.devices) {
            // A device of an own user may have been given to another user.
            if self
                .sent
                .get(id.as_str().as_bytes())
                .is_some_and(|user| self.own.contains(user))
            {
                self.adopt(view, &id)?;
            }
            if let Some(device) = view.device(&id)? {
                self.mark(view.user_at(&device.value)?);
                self.mark(device.value.user);
            }
        }
        for id in take(&mut self.messages) {
            if let Some(message) = view.record::<VoiceMessage>(&id)? {
                self.mark(UserId::stored(message.value.user));
            }
        }
        // A changed user may forward to somebody new.
        let changed = self.stale.iter().filter_map(|part| match part {
            Part::User(id) => Some(id.to_string()),
            _ => None,
        });
        let changed = changed.collect();
        self.look_up(view, changed)?;

        let mut parts = BTreeMap::new();
        for part in take(&mut self.stale) {
            let rows = extract::rows(view, self.edge, &part, &self.own)?;
            if let Part::User(id) = &part {
                let held = rows
                    .keys()
                    .filter(|(table, _)| matches!(Table(*table), keys::DEVICES | keys::RECORDS));
                self.sent.extend(held.map(|(_, key)| (key.clone(), id.clone())));
            }
            parts.insert(part, rows);
        }
        Ok(Update {
            revision,
            complete: take(&mut self.complete),
            parts,
            unbound: take(&mut self.unbound),
        })
    }
}
