//! Turns at writing a device's contacts.
//!
//! Asterisk reports every write like a REGISTER. So whatever writes a contact besides the bridge's registration machine
//! first gets a turn from it.

use std::sync::{Arc, Weak};

use fed_core::ids::DeviceId;
use tokio::sync::oneshot;

use super::AriClient;

/// Decides when a device's contacts may be written.
pub(crate) trait ContactOwner: Send + Sync {
    fn reserve(self: Arc<Self>, device: &DeviceId, granted: oneshot::Sender<Turn>);
    fn release(self: Arc<Self>, device: &DeviceId, restored: &[String]);
}

/// Lasts until it is dropped.
pub(crate) struct Turn {
    pub(crate) owner: Option<Arc<dyn ContactOwner>>,
    pub(crate) device: DeviceId,
    /// The contacts that the writer has removed and created again.
    pub(crate) restored: Vec<String>,
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(owner) = self.owner.take() {
            owner.release(&self.device, &self.restored);
        }
    }
}

impl AriClient {
    pub(crate) fn set_contact_owner(&self, owner: Weak<dyn ContactOwner>) {
        *self.inner.contact_owner.lock() = Some(owner);
    }

    /// Waits for the device's running job. Without a bridge it returns at once.
    pub(crate) async fn turn(&self, device: &DeviceId) -> Turn {
        let (granted, turn) = oneshot::channel();
        let owner = self.inner.contact_owner.lock().as_ref().and_then(Weak::upgrade);
        match owner {
            Some(owner) => owner.reserve(device, granted),
            None => drop(granted),
        }
        turn.await.unwrap_or_else(|_| Turn {
            owner: None,
            device: device.clone(),
            restored: Vec::new(),
        })
    }
}
