//! The registrations that an external registrar has reported and that could not be bound, as without a quorum.
//!
//! `SyncBindings` lists them again, but not when they were made.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fed_ari::port::MapPort;
use fed_core::ids::{ContactUri, DeviceId, Revision};
use parking_lot::Mutex;

use crate::service::error::damaged;
use crate::service::{ServiceError, ServiceResult};

const TIMEOUT: Duration = Duration::from_secs(1);

/// The last such REGISTER of each device: its contact, its time, and the revision of the local replica then.
#[derive(Default)]
pub(crate) struct Pending(Mutex<HashMap<DeviceId, (ContactUri, Instant, Revision)>>);

impl Pending {
    pub(super) fn insert(&self, device: &DeviceId, contact: &ContactUri, revision: Revision) {
        self.0
            .lock()
            .insert(device.clone(), (contact.clone(), Instant::now(), revision));
    }

    pub(super) fn remove(&self, device: &DeviceId) {
        self.0.lock().remove(device);
    }

    /// The basis with which to bind a contact, if its REGISTER is later than that of a binding at another node.
    pub(super) async fn basis(
        &self,
        port: &dyn MapPort,
        device: &DeviceId,
        contact: &ContactUri,
    ) -> ServiceResult<Option<Revision>> {
        let Some((_, at, known)) = self.0.lock().get(device).filter(|last| last.0 == *contact).cloned() else {
            return Ok(None);
        };
        let snapshot = port.linearizable(TIMEOUT).await;
        let snapshot = snapshot.map_err(|error| ServiceError::unavailable(error.to_string()))?;
        let rivals = snapshot
            .view()
            .live_bindings_of(device)
            .map_err(|error| damaged(&error))?;
        for rival in rivals {
            let ages = port
                .heard(rival.value.node, &[(device.clone(), rival.value.contact)], TIMEOUT)
                .await;
            let age = ages.and_then(|mut ages| ages.pop()?);
            if age.map_or(rival.created <= known, |age| age > at.elapsed()) {
                return Ok(Some(snapshot.revision));
            }
        }
        Ok(None)
    }
}
