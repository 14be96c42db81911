//! The state of one device: its contacts and its queue of tasks.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use fed_core::ids::{ContactUri, Revision};

use super::{
    bindings::DeviceBindings,
    echo::Echoes,
    io::{Arrival, Effect, When},
};
use crate::client::Fields;

/// Asterisk reports a removed contact as present when a listing that began earlier reaches it, which can take many
/// seconds. For this long after a removal, the contact is read before it is bound.
pub(super) const TOMBSTONE: Duration = Duration::from_mins(1);

/// No registration lasts longer without a refresh (the aor's `maximum_expiration`).
const MAX_EXPIRY: Duration = Duration::from_hours(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Present, and a task is about to bind it.
    Pending,
    /// Reported by an event, but it takes a check to bind it.
    Deferred {
        basis: Revision,
    },
    Bound,
    /// One check found it unwanted, but its event may still be on the way.
    Suspect {
        since: Instant,
    },
    /// Unwanted by the map and being deleted.
    Stale,
    Removed,
}

#[derive(Debug)]
pub(super) struct ContactState {
    pub(super) uri: ContactUri,
    pub(super) state: State,
    /// When `state` was last set. An older listing cannot overrule it.
    pub(super) updated: Instant,
    /// Counts the phone's events. A task from an earlier epoch cannot set `state` or start a deletion.
    pub(super) epoch: u64,
    /// The latest REGISTER, including refreshes.
    pub(super) registered: Option<Instant>,
    /// The start of the tombstone.
    pub(super) removed: Option<Instant>,
    pub(super) echoes: Echoes,
}

impl ContactState {
    pub(super) fn set(&mut self, state: State, now: Instant) {
        (self.state, self.updated) = (state, now);
        if state == State::Removed {
            (self.registered, self.removed) = (None, Some(now));
        }
    }
}

#[derive(Debug)]
pub(super) struct Task {
    pub(super) uri: ContactUri,
    pub(super) epoch: u64,
    pub(super) since: Instant,
    pub(super) stage: Stage,
}

/// The progress of a task. Stages in brackets are the exception.
///
/// ```text
/// registration:  [Confirm -> [Restore] ->] Bind -> ReadDetails -> BindDetails
/// eviction:      Evict -> [Contest ->] Backup -> Expire -> Purge or [Delete]
/// ```
#[derive(Clone, Debug)]
pub(super) enum Stage {
    /// Verify that the contact exists. If it does not, restore it from the backup, if any.
    Confirm(Arrival, Option<Fields>),
    Restore(Arrival, Fields),
    Bind(Arrival),
    ReadDetails,
    BindDetails(Details),
    /// Bind a contact from a listing. If the map refuses, it is evicted or else becomes a suspect.
    BindListed {
        basis: Option<Revision>,
        details: Details,
        evict: bool,
    },
    Unbind,
    /// Verify against an up-to-date replica that the contact is unbound.
    Evict,
    /// Ask whether the registration that superseded this one is in fact older.
    Contest(Arrival),
    Backup,
    /// The arrival dates a refresh that the deletion runs into.
    Expire(Arrival, Fields),
    Purge(Arrival),
    Delete(Arrival, Fields),
}

/// User agent and path.
pub(super) type Details = (Option<String>, Option<String>);

#[derive(Debug, Default)]
pub(crate) struct DeviceState {
    pub(super) contacts: Vec<ContactState>,
    pub(super) running: Option<Box<Task>>,
    pub(super) waiting: VecDeque<Task>,
    /// The revision of this node's last proposal for the device.
    pub(super) committed: Revision,
    /// A proposal has failed since the last check, and may still be committed.
    pub(super) in_doubt: bool,
    /// When the last listing was applied.
    pub(super) listed: Option<Instant>,
}

impl DeviceState {
    pub(crate) fn is_busy(&self) -> bool {
        self.running.is_some()
    }

    /// Whether a registration has yet to be bound.
    pub(crate) fn awaits_binding(&self) -> bool {
        let is_unbound = |contact: &ContactState| matches!(contact.state, State::Pending | State::Deferred { .. });
        self.contacts.iter().any(is_unbound)
    }

    /// Whether no task is running and every deletion has been reported.
    pub(crate) fn is_settled(&self) -> bool {
        !self.is_busy() && !self.awaits_removal()
    }

    pub(crate) fn awaits_removal(&self) -> bool {
        self.contacts.iter().any(|contact| contact.echoes.awaits_removal())
    }

    /// Stops an eviction of the contact before its first write, as a REGISTER does. Returns whether there was one.
    pub(crate) fn interrupt_eviction(&mut self, uri: &ContactUri) -> bool {
        let is_evicted = |contact: &&mut ContactState| contact.uri == *uri && contact.state == State::Stale;
        let contact = self.contacts.iter_mut().find(is_evicted);
        contact.map(|contact| contact.epoch += 1).is_some()
    }

    /// Whether the state can be dropped, given the local replica's revision.
    pub(crate) fn is_empty(&self, applied: Revision) -> bool {
        self.contacts.is_empty() && !self.is_ahead_of(applied)
    }

    /// Whether a replica at `applied` may lack one of this node's own proposals.
    pub(super) fn is_ahead_of(&self, applied: Revision) -> bool {
        self.in_doubt || self.committed > applied
    }

    pub(super) fn was_listed_after(&self, at: Instant) -> bool {
        self.listed.is_some_and(|listed| at < listed)
    }

    pub(crate) fn has_contacts(&self) -> bool {
        !self.contacts.is_empty()
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.contacts
            .iter()
            .any(|contact| matches!(contact.state, State::Deferred { .. }))
    }

    /// Whether a check has to order one of the contacts against the registrations at other nodes.
    pub(crate) fn needs_ages(&self, map: &DeviceBindings) -> bool {
        let is_displaced =
            |contact: &ContactState| contact.state == State::Bound && map.binding(&contact.uri).is_none();
        self.has_deferred() || self.contacts.iter().any(is_displaced)
    }

    pub(crate) fn registered(&self, uri: &ContactUri) -> Option<Instant> {
        self.contacts.iter().find(|contact| contact.uri == *uri)?.registered
    }

    /// The event socket is gone, and with it the events that were still expected.
    pub(crate) fn disconnected(&mut self) {
        for contact in &mut self.contacts {
            contact.echoes = Echoes::default();
        }
    }

    /// Drops expired entries. Returns whether an expected event was lost, which calls for a check.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let mut lost = false;
        if !self.is_busy() {
            self.contacts.retain_mut(|contact| {
                lost |= contact.echoes.expire(now);
                let lifetime = match contact.state {
                    State::Deferred { .. } => return true,
                    State::Removed => TOMBSTONE,
                    _ => MAX_EXPIRY,
                };
                contact.echoes.awaits_removal() || now < contact.updated + lifetime
            });
            self.contacts.shrink_to_fit();
        }
        lost
    }
}

/// One transition in progress.
pub(super) struct Step<'a> {
    pub(super) device: &'a mut DeviceState,
    pub(super) map: &'a DeviceBindings,
    pub(super) now: Instant,
    pub(super) effects: Vec<Effect>,
}

impl Step<'_> {
    /// The state of a contact, created on first use.
    pub(super) fn contact(&mut self, uri: &ContactUri) -> &mut ContactState {
        let contacts = &mut self.device.contacts;
        let index = contacts
            .iter()
            .position(|contact| contact.uri == *uri)
            .unwrap_or(contacts.len());
        if index == contacts.len() {
            contacts.reserve_exact(1);
            contacts.push(ContactState {
                uri: uri.clone(),
                state: State::Pending,
                updated: self.now,
                epoch: 0,
                registered: None,
                removed: None,
                echoes: Echoes::default(),
            });
        }
        &mut contacts[index]
    }

    pub(super) fn enqueue(&mut self, uri: &ContactUri, stage: Stage) {
        let epoch = self.contact(uri).epoch;
        self.device.waiting.push_back(Task {
            uri: uri.clone(),
            epoch,
            since: self.now,
            stage,
        });
    }

    pub(super) fn check(&mut self, when: When) {
        self.effects.push(Effect::Check(when));
    }

    /// Whether the phone has caused no event for the contact since the task was queued.
    pub(super) fn is_current(&mut self, task: &Task) -> bool {
        self.contact(&task.uri).epoch == task.epoch
    }

    /// Sets the state of a task's contact, unless a newer event has.
    pub(super) fn set(&mut self, task: &Task, state: State) {
        if self.is_current(task) {
            let now = self.now;
            self.contact(&task.uri).set(state, now);
        }
    }

    pub(super) fn replica_lags(&self) -> bool {
        self.device.is_ahead_of(self.map.revision)
    }
}
