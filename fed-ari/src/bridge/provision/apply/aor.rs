//! Changes a device's aor and keeps its registrations.
//!
//! A PUT turns the aor's registrations into static contacts, and a DELETE drops them. So they are saved, removed for the
//! duration of the write and restored with their expiry. The phone notices nothing. The bridge sees the contact go and
//! return, and binds it again.

use std::sync::Arc;

use fed_core::ids::DeviceId;

use super::write::until_gone;
use crate::{
    client::{AriClient, AriError, Fields, ObjectType, patiently},
    port::MapPort,
};

/// The aor attributes that the registrar copies into a new contact.
const INHERITED: [&str; 5] = [
    "authenticate_qualify",
    "outbound_proxy",
    "qualify_2xx_only",
    "qualify_frequency",
    "qualify_timeout",
];

/// One update of a device's aor.
pub(super) struct AorUpdate {
    pub(super) client: AriClient,
    pub(super) port: Arc<dyn MapPort>,
    pub(super) device: DeviceId,
}

impl AorUpdate {
    /// True if one of these contacts may be stale: the device is bound at another node, and the contact is not bound
    /// here. Restoring it would look like a new registration and take the binding from the other node.
    pub(super) fn is_contested(&self, uris: &[String]) -> bool {
        let Ok(bindings) = self.port.local().view().live_bindings_of(&self.device) else {
            return true;
        };
        let (here, elsewhere): (Vec<_>, Vec<_>) = bindings.iter().partition(|b| b.value.node == self.port.here());
        let is_bound = |uri: &String| here.iter().any(|binding| binding.value.contact.as_str() == uri);
        !elsewhere.is_empty() && !uris.iter().all(is_bound)
    }

    /// Merges if possible: creating an aor makes Asterisk scan every endpoint.
    pub(super) async fn run(self, merge: Option<Fields>, create: Fields) -> Result<Fields, AriError> {
        if let Some(merge) = merge {
            let saved = self.save().await?;
            let written = self.merge(&saved, &merge).await;
            self.restore(saved, written.as_ref().ok()).await?;
            let written = written?;
            // Otherwise a phone registered during the merge and may have become a static contact.
            if written.joined("contact").is_empty() {
                return Ok(written);
            }
        }
        let saved = self.save().await?;
        let written = self.recreate(&saved, &create).await;
        self.restore(saved, written.as_ref().ok()).await?;
        written
    }

    async fn save(&self) -> Result<Vec<(String, Fields)>, AriError> {
        let aor = self.device.as_str();
        let mut saved = Vec::new();
        for uri in self.uris().await? {
            let fields = patiently(|| self.client.contact_fields(aor, &uri)).await?;
            saved.extend(fields.map(|fields| (uri, fields)));
        }
        Ok(saved)
    }

    /// The aor's contacts. Those of an unreadable aor are taken from the map.
    pub(super) async fn uris(&self) -> Result<Vec<String>, AriError> {
        match patiently(|| self.client.contact_uris(self.device.as_str())).await {
            Err(error) if error.concerns_one_object() => {
                let bindings = self.port.local().view().bindings_of(&self.device).unwrap_or_default();
                let here = bindings.iter().filter(|binding| binding.value.node == self.port.here());
                Ok(here.map(|binding| binding.value.contact.to_string()).collect())
            }
            uris => Ok(uris?.unwrap_or_default()),
        }
    }

    async fn merge(&self, saved: &[(String, Fields)], fields: &Fields) -> Result<Fields, AriError> {
        let aor = self.device.as_str();
        for (uri, _) in saved {
            patiently(|| self.client.delete_contact(aor, uri)).await?;
        }
        patiently(|| self.client.put_object(ObjectType::Aor, aor, &fields.0)).await
    }

    async fn recreate(&self, saved: &[(String, Fields)], fields: &Fields) -> Result<Fields, AriError> {
        let aor = self.device.as_str();
        patiently(|| self.client.delete_object(ObjectType::Aor, aor)).await?;
        // Asterisk drops the contacts in the background, and would drop restored ones too.
        for (uri, _) in saved {
            until_gone(|| self.client.contact_fields(aor, uri)).await;
        }
        patiently(|| self.client.put_object(ObjectType::Aor, aor, &fields.0)).await
    }

    async fn restore(&self, saved: Vec<(String, Fields)>, written: Option<&Fields>) -> Result<(), AriError> {
        let aor = self.device.as_str();
        let mut result = Ok(());
        for (uri, mut fields) in saved {
            let has_refreshed = matches!(self.client.contact_fields(aor, &uri).await, Ok(Some(_)));
            if has_refreshed || self.has_moved() {
                continue;
            }
            for (name, value) in &mut fields.0 {
                if INHERITED.contains(&name.as_str())
                    && let Some(new) = written.and_then(|aor| aor.get(name))
                {
                    new.clone_into(value);
                }
            }
            result = result.and(patiently(|| self.client.put_contact_back(aor, &uri, &fields)).await);
        }
        result
    }

    /// True if registrations at other nodes use up the device's `max_contacts`.
    fn has_moved(&self) -> bool {
        let snapshot = self.port.local();
        let view = snapshot.view();
        let bindings = view.live_bindings_of(&self.device).unwrap_or_default();
        let elsewhere = bindings.iter().filter(|b| b.value.node != self.port.here()).count();
        matches!(view.device(&self.device), Ok(Some(device)) if elsewhere >= device.value.max_contacts as usize)
    }
}
