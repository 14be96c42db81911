//! Polls the contacts of the realtime devices that Asterisk has loaded but does not track yet.
//!
//! Tracking a device costs Asterisk several REGISTERs' worth, so in a storm it falls minutes behind.

use std::{
    collections::{BTreeSet, HashMap},
    convert::Infallible,
    mem,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use fed_core::ids::{ContactUri, DeviceId};
use tokio::{task::coop::consume_budget, time::sleep};

use super::{
    Registrations, contact_list,
    state::{Arrival, Input, Listing},
};
use crate::{classic::Driver, client::Contact};

const POLL: Duration = Duration::from_secs(1);

/// So many devices are tracked sooner than a poll would find them.
const FEW: usize = 32;

/// Removed contacts that are remembered for each device.
const REMEMBERED: usize = 8;

struct Observed {
    /// When the last listing began.
    since: Arrival,
    /// What it found. `None` if the next listing is only a baseline.
    uris: Option<Vec<String>>,
    /// The contacts that have been removed and have not returned, oldest first.
    removed: Vec<String>,
}

impl Observed {
    fn new(since: Arrival, uris: Option<Vec<String>>) -> Self {
        let removed = Vec::new();
        Self { since, uris, removed }
    }

    fn note_removed(&mut self, uri: &str) {
        self.removed.retain(|other| other != uri);
        self.removed.push(uri.to_owned());
        self.removed.drain(..self.removed.len().saturating_sub(REMEMBERED));
    }
}

#[derive(Default)]
pub(super) struct Untracked(HashMap<DeviceId, Observed>);

impl Untracked {
    /// If the contacts differ from those of the previous listing, when that began. `None` also if the
    /// device is tracked, or the listing is outdated or the baseline.
    pub(super) fn listed(&mut self, device: &DeviceId, contacts: &[Contact], began: Arrival) -> Option<Arrival> {
        let last = self.0.get_mut(device).filter(|last| last.since.at <= began.at)?;
        let mut uris = Vec::from_iter(contacts.iter().map(|contact| contact.uri.clone()));
        uris.retain(|uri| Driver::of_contact(uri).is_none());
        uris.sort_unstable();
        let (since, before) = (mem::replace(&mut last.since, began), last.uris.replace(uris.clone()));
        last.removed.retain(|uri| !uris.contains(uri));
        for uri in before.iter().flatten().filter(|uri| !uris.contains(uri)) {
            last.note_removed(uri);
        }
        (before? != uris).then_some(since)
    }

    /// Notes that the bridge has deleted a contact.
    pub(super) fn deleted(&mut self, device: &DeviceId, uri: &ContactUri, now: Instant) {
        let uri = uri.as_str();
        if let Some(last) = self.0.get_mut(device) {
            last.since.at = now;
            last.uris.iter_mut().for_each(|uris| uris.retain(|other| other != uri));
            if Driver::of_contact(uri).is_none() {
                last.note_removed(uri);
            }
        }
    }

    /// Whether a listing that began then can be compared with the previous one.
    fn can_compare(&self, device: &DeviceId, began: Arrival) -> bool {
        let last = self.0.get(device);
        last.is_some_and(|last| last.uris.is_some() && last.since.at <= began.at)
    }

    fn take_removed(&mut self, device: &DeviceId) -> Vec<String> {
        let last = self.0.get_mut(device);
        last.map(|last| mem::take(&mut last.removed)).unwrap_or_default()
    }
}

impl Registrations {
    pub(super) fn now(&self) -> Arrival {
        let (basis, at) = (self.port.applied(), Instant::now());
        Arrival { basis, at }
    }

    /// Asterisk has just loaded this device, which therefore has no contacts yet.
    pub(crate) fn loaded(&self, device: DeviceId) {
        let observed = Observed::new(self.now(), Some(Vec::new()));
        self.untracked.lock().0.insert(device, observed);
    }

    /// Asterisk loaded this device before the link began. The resync decides about the contacts that it has.
    pub(crate) fn found_untracked(&self, device: DeviceId) {
        let observed = Observed::new(self.now(), None);
        self.untracked.lock().0.entry(device).or_insert(observed);
    }

    /// Asterisk raises events for this device from now on. Catches up with what happened before.
    ///
    /// Asterisk has kept the status of each contact that was removed meanwhile, and would therefore not report that
    /// contact's return. Removing it once more deletes the status.
    pub(crate) async fn tracked(self: &Arc<Self>, device: &DeviceId) {
        self.catch_up(device).await;
        let removed = self.untracked.lock().take_removed(device);
        for uri in &removed {
            if let Err(error) = self.client.recreate_expired(device.as_str(), uri).await {
                tracing::warn!(%device, contact = uri, %error, "failed to clear the status of a removed contact");
            }
        }
        if !removed.is_empty() {
            self.catch_up(device).await;
        }
        self.stop_observing(device);
    }

    /// Lists a device's contacts, which also removes the expired ones.
    async fn catch_up(self: &Arc<Self>, device: &DeviceId) {
        let began = self.now();
        let found = self.client.live_contacts([device.to_string()]).await;
        let can_compare = self.untracked.lock().can_compare(device, began);
        match found {
            Ok(found) if can_compare && found.unread.is_empty() => self.observe(device, found.contacts, began),
            _ => self.check_now(device),
        }
    }

    pub(crate) fn stop_observing(&self, device: &DeviceId) {
        self.untracked.lock().0.remove(device);
    }

    /// Takes a listing of a device's contacts. Does nothing if Asterisk tracks the device.
    fn observe(self: &Arc<Self>, device: &DeviceId, contacts: Vec<Contact>, began: Arrival) {
        let after = self.untracked.lock().listed(device, &contacts, began);
        if after.is_some() {
            let listing = Listing {
                contacts,
                started: began.at,
                after,
                is_check: false,
            };
            self.feed(device, Input::Listed(listing));
        }
    }

    /// Polls Asterisk's contacts whenever many devices are untracked. Without AMI they wait until they are tracked.
    pub(crate) async fn poll_untracked(self: &Arc<Self>) -> Infallible {
        loop {
            sleep(POLL).await;
            let aors = BTreeSet::from_iter(self.untracked.lock().0.keys().map(ToString::to_string));
            let began = self.now();
            if aors.len() > FEW
                && let Some(all) = contact_list::list_all(&self.client).await
            {
                let (contacts, doubtful) = contact_list::select(all, &aors, SystemTime::now());
                for (device, contacts) in contact_list::by_device(&(&aors - &doubtful), contacts) {
                    self.observe(&device, contacts, began);
                    consume_budget().await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Fields;

    #[test]
    fn a_change_is_reported_once_and_dated_by_the_previous_listing() {
        let (ann, start) = (DeviceId::new("ann").expect("valid"), Instant::now());
        let (a, b) = ("sip:a@h", "sip:b@h");
        let time = |n| Arrival {
            basis: fed_core::ids::Revision(n),
            at: start + Duration::from_secs(n),
        };
        let list = |untracked: &mut Untracked, uri, n| {
            let contact = Contact::from_fields("ann", uri, &Fields(Vec::new()));
            Some(untracked.listed(&ann, &[contact], time(n))?.basis.0)
        };
        let mut untracked = Untracked::default();
        assert_eq!(list(&mut untracked, a, 1), None, "tracked");
        untracked.0.insert(ann.clone(), Observed::new(time(0), None));
        assert!(!untracked.can_compare(&ann, time(1)));
        assert_eq!(list(&mut untracked, b, 1), None, "the baseline");
        assert_eq!(list(&mut untracked, a, 2), Some(1));
        assert_eq!(list(&mut untracked, a, 3), None, "unchanged");
        assert_eq!(list(&mut untracked, b, 5), Some(3));
        assert_eq!(list(&mut untracked, a, 4), None, "overtaken");
        untracked.deleted(&ann, &ContactUri::new(b).expect("valid"), time(7).at);
        assert_eq!(list(&mut untracked, b, 6), None, "older than the deletion");
        assert!(!untracked.can_compare(&ann, time(6)) && untracked.can_compare(&ann, time(8)));
        assert_eq!(list(&mut untracked, b, 8), Some(5));
    }

    #[test]
    fn the_latest_removed_contacts_are_remembered_until_they_return() {
        let (ann, uri) = (DeviceId::new("ann").expect("valid"), |n| format!("sip:{n}@h"));
        let (basis, at) = (fed_core::ids::Revision(1), Instant::now());
        let mut untracked = Untracked([(ann.clone(), Observed::new(Arrival { basis, at }, None))].into());
        for n in (0..=10).chain([5]) {
            let contact = Contact::from_fields("ann", &uri(n), &Fields(Vec::new()));
            untracked.listed(&ann, &[contact], Arrival { basis, at });
        }
        assert_eq!(untracked.take_removed(&ann), [2, 3, 4, 6, 7, 8, 9, 10].map(uri));
        untracked.deleted(&ann, &ContactUri::new(uri(5)).expect("valid"), at);
        assert_eq!(untracked.take_removed(&ann), [uri(5)]);
    }
}
