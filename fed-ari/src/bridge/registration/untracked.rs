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

/// For each device, when its last listing began and what it found. `None` if the next listing is only a baseline.
#[derive(Default)]
pub(super) struct Untracked(HashMap<DeviceId, (Arrival, Option<Vec<String>>)>);

impl Untracked {
    /// If the contacts differ from those of the previous listing, when that began. `None` also if the
    /// device is tracked, or the listing is outdated or the baseline.
    pub(super) fn listed(&mut self, device: &DeviceId, contacts: &[Contact], began: Arrival) -> Option<Arrival> {
        let last = self.0.get_mut(device).filter(|(since, _)| since.at <= began.at)?;
        let mut uris = Vec::from_iter(contacts.iter().map(|contact| contact.uri.clone()));
        uris.retain(|uri| Driver::of_contact(uri).is_none());
        uris.sort_unstable();
        let (since, before) = mem::replace(last, (began, Some(uris.clone())));
        (before? != uris).then_some(since)
    }

    /// Notes that the bridge has deleted a contact.
    pub(super) fn deleted(&mut self, device: &DeviceId, uri: &ContactUri, now: Instant) {
        if let Some((since, uris)) = self.0.get_mut(device) {
            since.at = now;
            uris.iter_mut()
                .for_each(|uris| uris.retain(|other| other != uri.as_str()));
        }
    }
}

impl Registrations {
    pub(super) fn now(&self) -> Arrival {
        let (basis, at) = (self.port.applied(), Instant::now());
        Arrival { basis, at }
    }

    /// Asterisk has just loaded this device, which therefore has no contacts yet.
    pub(crate) fn loaded(&self, device: DeviceId) {
        self.untracked.lock().0.insert(device, (self.now(), Some(Vec::new())));
    }

    /// Asterisk loaded this device before the link began. The resync decides about the contacts that it has.
    pub(crate) fn found_untracked(&self, device: DeviceId) {
        self.untracked.lock().0.entry(device).or_insert((self.now(), None));
    }

    /// Asterisk raises events for this device from now on. Catches up with what happened before.
    pub(crate) async fn tracked(self: &Arc<Self>, device: &DeviceId) {
        let began = self.now();
        let is_observed = matches!(self.untracked.lock().0.get(device), Some((_, Some(_))));
        match self.client.live_contacts([device.to_string()]).await {
            Ok(found) if is_observed && found.unread.is_empty() => self.observe(device, found.contacts, began),
            _ => self.check_now(device),
        }
        self.stop_observing(device);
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
        untracked.0.insert(ann.clone(), (time(0), None));
        assert_eq!(list(&mut untracked, b, 1), None, "the baseline");
        assert_eq!(list(&mut untracked, a, 2), Some(1));
        assert_eq!(list(&mut untracked, a, 3), None, "unchanged");
        assert_eq!(list(&mut untracked, b, 5), Some(3));
        assert_eq!(list(&mut untracked, a, 4), None, "overtaken");
        untracked.deleted(&ann, &ContactUri::new(b).expect("valid"), time(7).at);
        assert_eq!(list(&mut untracked, b, 6), None, "older than the deletion");
        assert_eq!(list(&mut untracked, b, 8), Some(5));
    }
}
