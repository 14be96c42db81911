//! The state machines of all devices and the queue of their checks. Pure: the time is an argument.
//!
//! A device has at most one queued check. Repeated requests keep the higher priority and the earlier time.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use fed_core::ids::{DeviceId, Revision};

use super::state::{DeviceState, SOON, When};

/// Priorities, as indexes into [`Queue::by_time`].
const URGENT: usize = 0;
const BACKGROUND: usize = 1;

/// Background checks per batch. Bounds how long an urgent check waits behind an import.
const BACKGROUND_BATCH: usize = 32;

/// More devices than this are listed in bulk, and a resync checks those of other nodes in a second batch.
pub(super) const MANY: usize = 200;

/// Devices to check together.
pub(super) struct Batch {
    pub(super) devices: BTreeSet<DeviceId>,
    /// Whether it is part of a full resync.
    pub(super) full: bool,
    /// Whether it begins one.
    pub(super) first: bool,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) devices: HashMap<DeviceId, DeviceState>,
    /// Whether the next batch is a full resync.
    pub(super) resync: bool,
    /// The devices that the first batch of a resync has left to the next.
    pub(super) remainder: BTreeSet<DeviceId>,
    by_device: HashMap<DeviceId, (usize, Instant)>,
    by_time: [BTreeSet<(Instant, DeviceId)>; 2],
    background_delay: Duration,
    batch_running: bool,
    follows_first: bool,
}

impl Queue {
    pub(super) fn new(background_delay: Duration) -> Self {
        Self {
            background_delay,
            ..Self::default()
        }
    }

    pub(super) fn schedule(&mut self, device: &DeviceId, when: When, now: Instant) {
        let mut slot = match when {
            When::Now => (URGENT, now),
            When::Soon => (URGENT, now + SOON),
            When::Later => (BACKGROUND, now + self.background_delay),
        };
        if let Some(&(priority, due)) = self.by_device.get(device) {
            self.by_time[priority].remove(&(due, device.clone()));
            slot = slot.min((priority, due));
        }
        self.by_device.insert(device.clone(), slot);
        self.by_time[slot.0].insert((slot.1, device.clone()));
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.by_time.iter().filter_map(|checks| Some(checks.first()?.0)).min()
    }

    /// Takes the checks that are due. The batch counts as running until the next call.
    pub(super) fn next_batch(&mut self, now: Instant) -> Option<Batch> {
        let first = std::mem::take(&mut self.resync);
        // What registered during the first batch does not wait for the remainder.
        let has_urgent = self.by_time[URGENT].first().is_some_and(|(due, _)| *due <= now);
        let mut devices = match std::mem::replace(&mut self.follows_first, first) && has_urgent && !first {
            true => BTreeSet::new(),
            false => std::mem::take(&mut self.remainder),
        };
        let full = first || !devices.is_empty();
        if first {
            let known = self
                .devices
                .iter()
                .filter(|(_, state)| !state.is_empty(Revision(u64::MAX)));
            devices = known.map(|(device, _)| device.clone()).collect();
        }
        for (checks, limit) in self.by_time.iter_mut().zip([usize::MAX, BACKGROUND_BATCH]) {
            let due = checks.iter().take(limit).take_while(|(due, _)| *due <= now).count();
            for (_, device) in std::iter::from_fn(|| checks.pop_first()).take(due) {
                self.by_device.remove(&device);
                devices.insert(device);
            }
        }
        self.batch_running = full || !devices.is_empty();
        self.batch_running.then_some(Batch { devices, full, first })
    }

    /// Puts back a batch that failed.
    pub(super) fn retry(&mut self, batch: &Batch, now: Instant) {
        self.resync |= batch.full;
        // A resync finds its devices again, and should begin with few.
        for device in batch.devices.iter().filter(|_| batch.first || !batch.full) {
            self.schedule(device, When::Now, now);
        }
    }

    /// The devices with a contact on a floating address.
    pub(super) fn floating_devices(&self) -> BTreeSet<DeviceId> {
        self.devices_with(DeviceState::has_floating_contact)
    }

    pub(super) fn failed_takeovers(&self) -> BTreeSet<DeviceId> {
        self.devices_with(|state| state.takeover_failed)
    }

    fn devices_with(&self, is_wanted: impl Fn(&DeviceState) -> bool) -> BTreeSet<DeviceId> {
        let found = self.devices.iter().filter(|(_, state)| is_wanted(state));
        found.map(|(device, _)| device.clone()).collect()
    }

    pub(super) fn is_resyncing(&self) -> bool {
        self.resync || !self.remainder.is_empty()
    }

    /// Whether every known registration is bound and every stale contact deleted.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_resyncing()
            && !self.batch_running
            && self.by_device.is_empty()
            && !self.devices.values().any(DeviceState::is_busy)
    }

    /// Drops expired state. Call it only between batches: a contact's entry is what marks a listing as outdated.
    pub(super) fn expire(&mut self, applied: Revision, now: Instant) {
        self.devices.retain(|_, state| {
            state.expire(now);
            !state.is_empty(applied)
        });
    }
}
