//! Ends the registrations of the phones that were locked out while this node had no link to Asterisk.

use std::{convert::Infallible, future::pending};

use fed_core::{
    features::phone::Phone,
    ids::{DeviceId, Revision},
    kv::StoreError,
    map::MapView,
};

use super::follow::Supervisor;
use crate::{bridge::blocking, runtime::Fault};

/// A lock-out changes both the phone and its device.
fn locked_out(view: &MapView<'_>, since: Revision) -> Result<Vec<DeviceId>, StoreError> {
    let mut devices = Vec::new();
    for (_, phone) in view.records::<Phone>()? {
        let is_locked = phone.value.password.is_some_and(|of| of.starts_with(Phone::LOCKED));
        if let (true, Ok(id)) = (is_locked && phone.modified > since, DeviceId::new(phone.value.device))
            && view.device(&id)?.is_some_and(|device| device.modified > since)
        {
            devices.push(id);
        }
    }
    Ok(devices)
}

impl Supervisor {
    /// `watermark` is the one with which the link began.
    pub(super) async fn apply_lock_outs(&self, watermark: Option<Revision>) -> Infallible {
        if let Some(since) = watermark
            && let Err(error) = self.unregister_locked_out(since).await
        {
            tracing::warn!(%error, "failed to end the registrations of locked-out phones");
        }
        pending().await
    }

    async fn unregister_locked_out(&self, since: Revision) -> Result<(), Fault> {
        // The resync opens the session with a current replica. The old passwords must no longer work.
        self.status
            .subscribe()
            .wait_for(|status| status.session.is_some())
            .await?;
        let revision = self.port.applied();
        self.written
            .subscribe()
            .wait_for(|written| *written >= Some(revision))
            .await?;
        let snapshot = self.port.local();
        for device in blocking::run(move || locked_out(&snapshot.view(), since)).await? {
            self.client.unregister(&device).await?;
        }
        Ok(())
    }
}
