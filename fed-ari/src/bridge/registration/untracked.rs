//! Derives contact events from listings, for the realtime devices that Asterisk has loaded but does not track yet.
//!
//! Tracking a device costs Asterisk several REGISTERs' worth, so in a storm it falls minutes behind.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    convert::Infallible,
    mem,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use fed_core::ids::{ContactUri, DeviceId};
use tokio::{task::coop::consume_budget, time::sleep};

use super::{
    Registrations, contact_list,
    state::{Arrival, Input},
};
use crate::classic::Driver;

const POLL: Duration = Duration::from_secs(1);

/// So many devices are tracked sooner than a poll would find them.
const FEW: usize = 32;

/// For each device, when its last listing began and what it found. `None` if the next listing is only a baseline.
#[derive(Default)]
pub(super) struct Untracked(HashMap<DeviceId, (Arrival, Option<Vec<ContactUri>>)>);

/// The difference between two listings of a device.
struct Difference {
    /// The new contacts registered after this.
    since: Arrival,
    added: Vec<ContactUri>,
    has_removal: bool,
}

impl Untracked {
    /// `None` if the device is tracked, or the listing is outdated or the baseline.
    fn listed(&mut self, device: &DeviceId, uris: Vec<ContactUri>, began: Arrival) -> Option<Difference> {
        let last = self.0.get_mut(device).filter(|(since, _)| since.at <= began.at)?;
        let (since, before) = mem::replace(last, (began, Some(uris.clone())));
        let before = before?;
        Some(Difference {
            since,
            added: uris.iter().filter(|uri| !before.contains(uri)).cloned().collect(),
            has_removal: before.iter().any(|uri| !uris.contains(uri)),
        })
    }

    /// Notes that the bridge has deleted a contact. Returns whether its event will be missing.
    pub(super) fn deleted(&mut self, device: &DeviceId, uri: &ContactUri, now: Instant) -> bool {
        let Some((since, uris)) = self.0.get_mut(device) else {
            return false;
        };
        since.at = now;
        uris.iter_mut().for_each(|uris| uris.retain(|other| other != uri));
        true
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
        let (began, is_observed) = (
            self.now(),
            matches!(self.untracked.lock().0.get(device), Some((_, Some(_)))),
        );
        match self.client.contact_uris(device.as_str()).await {
            Ok(Some(uris)) if is_observed => self.observe(device, &uris, began),
            _ => self.check_now(device),
        }
        self.stop_observing(device);
    }

    pub(crate) fn stop_observing(&self, device: &DeviceId) {
        self.untracked.lock().0.remove(device);
    }

    /// Takes a listing of a device's contacts. Does nothing if Asterisk tracks the device.
    pub(super) fn observe<'a>(
        self: &Arc<Self>,
        device: &DeviceId,
        uris: impl IntoIterator<Item = &'a String>,
        began: Arrival,
    ) {
        let uris = uris.into_iter().filter(|uri| Driver::of_contact(uri).is_none());
        let uris = Vec::from_iter(uris.filter_map(|uri| ContactUri::new(uri.as_str()).ok()));
        let Some(difference) = self.untracked.lock().listed(device, uris, began) else {
            return;
        };
        for uri in difference.added {
            let registered = self
                .queue()
                .devices
                .get(device)
                .and_then(|state| state.registered(&uri));
            if registered < Some(difference.since.at) {
                self.feed(device, Input::ContactUp(uri, difference.since));
            }
        }
        if difference.has_removal {
            self.check_now(device);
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
                let mut found = BTreeMap::from_iter(aors.difference(&doubtful).map(|aor| (aor, Vec::new())));
                for contact in &contacts {
                    found.entry(&contact.aor).or_default().push(&contact.uri);
                }
                for (aor, uris) in found {
                    if let Ok(device) = aor.parse() {
                        self.observe(&device, uris, began);
                    }
                    consume_budget().await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use fed_core::ids::Revision;

    use super::*;

    #[test]
    fn a_contact_is_reported_once_for_each_appearance_and_dated_by_the_previous_listing() {
        let (ann, start) = (DeviceId::new("ann").expect("valid"), Instant::now());
        let [a, b] = ["sip:a@h", "sip:b@h"].map(|uri| ContactUri::new(uri).expect("valid"));
        let time = |n| Arrival {
            basis: Revision(n),
            at: start + Duration::from_secs(n),
        };
        let list = |untracked: &mut Untracked, uri: &ContactUri, n| {
            let found = untracked.listed(&ann, vec![uri.clone()], time(n))?;
            Some((found.added.len(), found.since.basis.0, found.has_removal))
        };
        let mut untracked = Untracked::default();
        assert_eq!(list(&mut untracked, &a, 1), None, "tracked");
        assert!(!untracked.deleted(&ann, &a, start));
        untracked.0.insert(ann.clone(), (time(0), None));
        assert_eq!(list(&mut untracked, &b, 1), None, "the baseline");
        assert_eq!(list(&mut untracked, &a, 2), Some((1, 1, true)));
        assert_eq!(list(&mut untracked, &a, 3), Some((0, 2, false)));
        assert_eq!(list(&mut untracked, &b, 5), Some((1, 3, true)));
        assert_eq!(list(&mut untracked, &a, 4), None, "overtaken");
        assert!(untracked.deleted(&ann, &b, time(7).at));
        assert_eq!(list(&mut untracked, &b, 6), None, "older than the deletion");
        assert_eq!(list(&mut untracked, &b, 8), Some((1, 5, false)));
    }
}
