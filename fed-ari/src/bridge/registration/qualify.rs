//! Keeps the result of a qualify (`qualify_frequency`) from being taken for a REGISTER.
//!
//! Asterisk reports both as `Reachable`, and a phone that has moved to another server still answers a qualify.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use fed_core::ids::{ContactUri, DeviceId};
use tokio::{sync::Semaphore, task::JoinSet, time::timeout};

use super::{
    Registrations, list_all,
    state::{Arrival, DeviceState, Input},
    worker::event_time,
};
use crate::{
    client::{AriClient, Contact, ContactStatus, contact_id, has_run_out, patiently},
    names::is_stand_in,
};

/// The link waits this long for the listing.
const TIMEOUT: Duration = Duration::from_secs(5);
const READS_AT_ONCE: usize = 4;

/// Why a contact's next `Reachable` may be a qualify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// It has failed a qualify, or has had none. A refresh would repeat that status.
    Unqualified,
    /// It is older than the link, and a restarted Asterisk qualifies all contacts. Only a REGISTER changes the expiry.
    Inherited { expiry: u64 },
}

/// By contact id.
struct Doubts(HashMap<String, Doubt>);

impl Doubts {
    /// Records an event, and returns the doubt that applies to it.
    fn observe(&mut self, id: String, status: ContactStatus) -> Option<Doubt> {
        match status {
            ContactStatus::Reachable => return self.0.remove(&id),
            ContactStatus::Unreachable | ContactStatus::NonQualified => drop(self.0.insert(id, Doubt::Unqualified)),
            ContactStatus::Removed | ContactStatus::Created => drop(self.0.remove(&id)),
            ContactStatus::Unknown => {}
        }
        None
    }
}

pub(crate) struct QualifyFilter {
    doubts: Doubts,
    reads: JoinSet<()>,
    turns: Arc<Semaphore>,
}

impl QualifyFilter {
    /// Call it before the event socket opens. Without AMI it finds no inherited contacts.
    pub(crate) async fn new(client: &AriClient) -> Self {
        let items = timeout(TIMEOUT, list_all(client))
            .await
            .ok()
            .flatten()
            .into_iter()
            .flatten();
        let inherited = items.filter_map(|item| {
            let expiry = item.contact?.expires_unix_s?;
            Some((item.id, Doubt::Inherited { expiry }))
        });
        Self {
            doubts: Doubts(inherited.collect()),
            reads: JoinSet::new(),
            turns: Arc::new(Semaphore::new(READS_AT_ONCE)),
        }
    }

    /// Passes on a `ContactStatusChange`, unless it only reports a successful qualify.
    pub(crate) fn contact_changed(
        &mut self,
        registrations: &Arc<Registrations>,
        (aor, uri): (&str, &str),
        status: ContactStatus,
        timestamp: Option<SystemTime>,
    ) {
        while self.reads.try_join_next().is_some() {}
        let doubt = self.doubts.observe(contact_id(aor, uri), status);
        if let Some(Doubt::Inherited { expiry }) = doubt
            && !is_stand_in(uri)
            && let (Ok(device), Ok(uri)) = (DeviceId::new(aor), ContactUri::new(uri))
            && let Some(was_evicting) = prepare_read(registrations.queue().devices.get_mut(&device), &uri)
        {
            let arrival = Arrival {
                at: event_time(timestamp),
                ..registrations.now()
            };
            let (registrations, turns) = (Arc::clone(registrations), Arc::clone(&self.turns));
            self.reads.spawn(async move {
                let _turn = turns.acquire().await;
                let read = patiently(|| registrations.client.contact_fields(device.as_str(), uri.as_str())).await;
                if let Ok(Some(fields)) = read
                    && !has_run_out(&fields)
                    && Contact::from_fields(device.as_str(), uri.as_str(), &fields).expires_unix_s != Some(expiry)
                {
                    registrations.feed(&device, Input::ContactUp(uri, arrival));
                } else if was_evicting {
                    registrations.superseded(&device, &uri);
                }
            });
        } else if doubt != Some(Doubt::Unqualified) {
            registrations.contact_changed(aor, uri, status, timestamp);
        }
    }
}

/// Keeps an eviction from deleting the contact before its expiry has been read, and returns whether it has stopped one.
/// `None` if a deletion has begun, which counts its events in order.
fn prepare_read(device: Option<&mut DeviceState>, uri: &ContactUri) -> Option<bool> {
    match device {
        Some(device) if device.awaits_removal() => None,
        Some(device) => Some(device.interrupt_eviction(uri)),
        None => Some(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ContactStatus::{Created, NonQualified, Reachable, Removed, Unknown, Unreachable};

    #[test]
    fn an_answer_after_silence_is_no_registration() {
        let inherited = Doubt::Inherited { expiry: 1 };
        let mut doubts = Doubts(["c", "d"].map(|id| (id.to_owned(), inherited)).into());
        for (id, status, doubt) in [
            ("a", Created, None),
            ("a", Reachable, None),
            ("a", Unreachable, None),
            ("b", Reachable, None),
            ("a", Reachable, Some(Doubt::Unqualified)),
            // From here on it may be a refresh.
            ("a", Reachable, None),
            ("a", Unreachable, None),
            ("a", Removed, None),
            ("a", Reachable, None),
            // A refresh after a restart of Asterisk, and then the first qualify.
            ("c", NonQualified, None),
            ("c", Reachable, Some(Doubt::Unqualified)),
            // The same without a refresh.
            ("d", Unknown, None),
            ("d", Reachable, Some(inherited)),
            ("d", Reachable, None),
        ] {
            assert_eq!(doubts.observe(id.to_owned(), status), doubt, "{id} {status:?}");
        }
    }
}
