//! The state of one device: what is known about its contacts, and its running job.

use std::time::{Duration, Instant, SystemTime};

use fed_core::{
    features::floating::FloatingAddress,
    ids::{ContactUri, Revision},
};

use super::{
    bindings::DeviceBindings,
    io::{Arrival, Effect, Now, When},
    order::{Answers, Evidence, micros},
    removal::Removal,
};
use crate::{
    client::{ContactStatus, Fields},
    runtime::floating::Inheritance,
};

/// How long the events of a contact that is gone may be late.
const EVENTS_ARRIVE_WITHIN: Duration = Duration::from_mins(1);

/// No registration lasts longer without a refresh (the aor's `maximum_expiration`).
const MAX_EXPIRY: Duration = Duration::from_hours(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Neither in Asterisk nor in the map, or not read yet.
    Absent,
    /// Still in the map.
    Gone,
    Unbound(Claim),
    /// In every replica that has this revision, until it is superseded.
    Bound(Revision),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// A read has just confirmed its event. It supersedes the bindings that were known then, without asking.
    Fresh,
    /// It is bound if there is room, or if it is later than a rival.
    Standing,
    /// Its binding has disappeared, and the map has yet to report why.
    Missing,
    /// Since this time. It is deleted even if its successor has unregistered.
    Superseded(Instant),
}

/// What an event means, given the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// Asterisk has begun to track the contact: it is new, or its aor is.
    Creation,
    /// The status is repeated, which only a write causes.
    Refresh,
    /// A refresh or a qualify.
    Unknown,
    /// A qualify has changed the status, or the bridge has restored the contact.
    NoRegister,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Hint {
    pub(super) meaning: Meaning,
    pub(super) arrival: Arrival,
}

/// The last read of a contact that is present.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    pub(super) expiry: Option<u64>,
    /// When this expiry was first read.
    pub(super) since: Instant,
    /// Whether the read before that had another expiry, which proves a REGISTER.
    pub(super) is_renewal: bool,
    /// The event of the REGISTER that set it.
    pub(super) registered: Option<Instant>,
    /// When the contact did not exist yet.
    pub(super) absent: Option<Instant>,
    pub(super) inherited: Option<Inheritance>,
}

/// User agent and path.
pub(super) type Details = (Option<String>, Option<String>);

#[derive(Debug)]
pub(super) struct ContactState {
    pub(super) uri: ContactUri,
    pub(super) state: State,
    /// The last event, read or write. An older listing cannot overrule it.
    pub(super) updated: Instant,
    pub(super) last_event: Option<(ContactStatus, Option<SystemTime>, Meaning)>,
    /// The latest possible REGISTER since the last read began.
    pub(super) hint: Option<Hint>,
    pub(super) needs_read: bool,
    /// Whether the next creation is the bridge's own.
    pub(super) is_restored: bool,
    pub(super) stored: Option<Stored>,
    /// Its last REGISTER came after this revision.
    pub(super) after: Option<Revision>,
    /// Kept until it is bound.
    pub(super) details: Option<Box<Details>>,
    /// Until then it waits for an event that may be on its way.
    pub(super) held: Option<Instant>,
    /// The conflicts that its last REGISTER has won.
    pub(super) wins: u8,
    pub(super) removal: Option<Box<Removal>>,
    /// Whether the map has had it at this node since it was last absent.
    pub(super) was_bound: bool,
    /// The creation of the other node's binding from which it was inherited. Each is inherited once.
    pub(super) taken: Option<Revision>,
}

impl ContactState {
    /// The evidence about its last REGISTER, as of `at`. A refresh that was not read has kept the interval.
    pub(super) fn evidence(&self, at: Instant, now: Now) -> Evidence {
        let Some(stored) = self.stored else {
            return Evidence::default();
        };
        let refreshed = self.hint.filter(|hint| hint.meaning == Meaning::Refresh);
        let refreshed = refreshed.map(|hint| hint.arrival.at);
        if let Some(inherited) = stored.inherited {
            return Evidence {
                age_us: Some(micros(refreshed.unwrap_or(stored.since), at)),
                origin: refreshed.is_none().then_some(inherited.origin),
                ..Evidence::default()
            };
        }
        let extension = stored
            .registered
            .zip(refreshed)
            .map_or(0, |(from, to)| micros(from, to));
        let remaining_us = stored.expiry.and_then(|expiry| {
            let wall = now.wall.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_micros();
            let left = i128::from(expiry) * 1_000_000 - i128::try_from(wall).ok()?;
            i64::try_from(left + i128::from(extension + micros(at, now.instant))).ok()
        });
        Evidence {
            age_us: refreshed.or(stored.registered).map(|registered| micros(registered, at)),
            max_age_us: stored.absent.map(|absent| micros(absent, at)),
            remaining_us,
            origin: None,
        }
    }
}

/// The rivals' evidence, and the revision at which they were asked.
pub(super) type Inquiry = (Revision, Answers);

/// ```text
/// registration:  Read -> Bind
/// conflict:      Sync -> Ask -> Read -> Bind, or Expire -> Purge or Delete
/// takeover:      Survey -> Place -> Bind, or Retire -> Unbind
/// ```
#[derive(Debug)]
pub(super) enum Stage {
    Read(Option<Hint>, Option<Inquiry>),
    /// With a basis, it supersedes bindings at other nodes. Without, it is refused if it would have to.
    Bind(Option<Revision>),
    Unbind,
    Sync,
    Ask(Revision),
    /// The arrival dates a refresh that the deletion runs into.
    Expire(Arrival),
    Purge(Arrival),
    Delete(Arrival, Fields),
    /// Write back a contact whose REGISTER the deletion has discarded.
    Restore(Arrival, Fields),
    Survey,
    /// With the creation of the other node's binding.
    Place(Revision, Fields),
    /// Take the other node's binding of a contact that has ended here.
    Retire,
}

#[derive(Debug, Default)]
pub(crate) struct DeviceState {
    pub(super) contacts: Vec<ContactState>,
    pub(super) running: Option<Box<(ContactUri, Stage)>>,
    /// Other writers that wait, and whether one has its turn.
    pub(super) reservations: usize,
    pub(super) is_granted: bool,
    /// A job has failed, and neither an event nor a check has followed.
    pub(super) is_paused: bool,
    /// The revision of this node's last proposal for the device.
    pub(super) committed: Revision,
    /// A proposal has failed since the last check, and may still be committed.
    pub(super) in_doubt: bool,
    /// A request of a takeover has failed, and has not been asked for again.
    pub(crate) takeover_failed: bool,
}

impl DeviceState {
    pub(crate) fn is_busy(&self) -> bool {
        self.running.is_some() || self.is_granted
    }

    /// Whether the state can be dropped, given the local replica's revision.
    pub(crate) fn is_empty(&self, applied: Revision) -> bool {
        self.contacts.is_empty() && !self.is_busy() && !self.is_ahead_of(applied)
    }

    /// Whether a replica at `applied` may lack one of this node's own proposals.
    pub(super) fn is_ahead_of(&self, applied: Revision) -> bool {
        self.in_doubt || self.committed > applied
    }

    pub(crate) fn has_contacts(&self) -> bool {
        !self.contacts.is_empty()
    }

    pub(crate) fn has_floating_contact(&self) -> bool {
        let is_floating = |contact: &ContactState| FloatingAddress::of_contact(contact.uri.as_str()).is_some();
        self.contacts.iter().any(is_floating)
    }

    pub(super) fn find(&self, uri: &ContactUri) -> Option<&ContactState> {
        self.contacts.iter().find(|contact| contact.uri == *uri)
    }

    /// What this node tells a peer about a contact.
    pub(crate) fn evidence(&self, uri: &ContactUri, now: Now) -> Evidence {
        self.find(uri)
            .map(|contact| contact.evidence(now.instant, now))
            .unwrap_or_default()
    }

    /// Events have been lost with their socket, so nothing that was derived from events holds.
    pub(crate) fn disconnected(&mut self) {
        for contact in &mut self.contacts {
            (contact.last_event, contact.hint, contact.stored) = (None, None, None);
            (contact.is_restored, contact.removal, contact.taken) = (false, None, None);
        }
    }

    /// Drops the contacts about which nothing has been seen for too long.
    pub(crate) fn expire(&mut self, now: Instant) {
        if !self.is_busy() {
            self.contacts.retain(|contact| match contact.state {
                _ if contact.taken.is_some() => true,
                State::Absent if !contact.needs_read => now < contact.updated + EVENTS_ARRIVE_WITHIN,
                _ => now < contact.updated + MAX_EXPIRY,
            });
            self.contacts.shrink_to_fit();
        }
    }
}

/// One transition in progress.
pub(super) struct Step<'a> {
    pub(super) device: &'a mut DeviceState,
    pub(super) map: &'a DeviceBindings,
    pub(super) now: Now,
    pub(super) effects: Vec<Effect>,
}

impl Step<'_> {
    /// The state of a contact, created on first use.
    pub(super) fn contact(&mut self, uri: &ContactUri) -> &mut ContactState {
        let contacts = &mut self.device.contacts;
        let index = contacts.iter().position(|contact| contact.uri == *uri);
        let index = index.unwrap_or(contacts.len());
        if index == contacts.len() {
            contacts.reserve_exact(1);
            contacts.push(ContactState {
                uri: uri.clone(),
                state: State::Absent,
                updated: self.now.instant,
                last_event: None,
                hint: None,
                needs_read: false,
                is_restored: false,
                stored: None,
                after: None,
                details: None,
                held: None,
                wins: 0,
                removal: None,
                was_bound: false,
                taken: None,
            });
        }
        &mut contacts[index]
    }

    pub(super) fn check(&mut self, when: When) {
        self.effects.push(Effect::Check(when));
    }

    /// Leaves the rest to a check.
    pub(super) fn pause<T>(&mut self, when: When) -> Option<T> {
        self.device.is_paused = true;
        self.check(when);
        None
    }

    pub(super) fn replica_lags(&self) -> bool {
        self.device.is_ahead_of(self.map.revision)
    }
}
