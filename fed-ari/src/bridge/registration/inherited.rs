//! Tells the first qualify of a contact that is older than the link from a refresh.
//!
//! Asterisk reports both as `Reachable`. After a restart it qualifies every stored contact, and a phone that has moved to
//! another server still answers. Only a REGISTER changes the expiry.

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

pub(crate) struct Inherited {
    /// The expiry of each contact, by id, until its first event.
    expiries: HashMap<String, u64>,
    reads: JoinSet<()>,
    turns: Arc<Semaphore>,
}

impl Inherited {
    /// Call it before the event socket opens. Without AMI it finds nothing.
    pub(crate) async fn list(client: &AriClient) -> Self {
        let items = timeout(TIMEOUT, list_all(client))
            .await
            .ok()
            .flatten()
            .into_iter()
            .flatten();
        Self {
            expiries: items
                .filter_map(|item| Some((item.id, item.contact?.expires_unix_s?)))
                .collect(),
            reads: JoinSet::new(),
            turns: Arc::new(Semaphore::new(READS_AT_ONCE)),
        }
    }

    /// Takes every `ContactStatusChange` that may be a registration or a removal, and passes on those that are.
    pub(crate) fn contact_changed(
        &mut self,
        registrations: &Arc<Registrations>,
        (aor, uri): (&str, &str),
        status: ContactStatus,
        timestamp: Option<SystemTime>,
    ) {
        while self.reads.try_join_next().is_some() {}
        if status != ContactStatus::Unknown
            && let Some(expiry) = self.expiries.remove(&contact_id(aor, uri))
            && status == ContactStatus::Reachable
            && !is_stand_in(uri)
            && let (Ok(device), Ok(uri)) = (DeviceId::new(aor), ContactUri::new(uri))
            // A deletion counts its events in order.
            && !registrations.queue().devices.get(&device).is_some_and(DeviceState::awaits_removal)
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
                }
            });
        } else {
            registrations.contact_changed(aor, uri, status, timestamp);
        }
    }
}
