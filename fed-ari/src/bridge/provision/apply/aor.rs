//! Changes a device's aor and keeps its registrations.
//!
//! A PUT turns the aor's registrations into static contacts, and a DELETE drops them. So they are saved, removed for the
//! duration of the write and restored with their expiry. The phone notices nothing, and its binding stays: the
//! registration machine waits meanwhile, and then finds the same registration.

use std::sync::Arc;

use fed_core::ids::DeviceId;

use super::write::until_gone;
use crate::{
    client::{AriClient, AriError, Fields, ObjectType, Turn, patiently},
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
    /// Merges if possible: creating an aor makes Asterisk scan every endpoint.
    pub(super) async fn run(self, merge: Option<Fields>, create: Fields) -> Result<Fields, AriError> {
        let mut turn = self.client.turn(&self.device).await;
        if let Some(merge) = merge {
            let saved = self.save().await?;
            let written = self.merge(&saved, &merge).await;
            self.restore(saved, written.as_ref().ok(), &mut turn).await?;
            let written = written?;
            // Otherwise a phone registered during the merge and may have become a static contact.
            if written.joined("contact").is_empty() {
                return Ok(written);
            }
        }
        let saved = self.save().await?;
        let written = self.recreate(&saved, &create).await;
        self.restore(saved, written.as_ref().ok(), &mut turn).await?;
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

    async fn restore(
        &self,
        saved: Vec<(String, Fields)>,
        written: Option<&Fields>,
        turn: &mut Turn,
    ) -> Result<(), AriError> {
        let aor = self.device.as_str();
        let mut result = Ok(());
        for (uri, mut fields) in saved {
            let has_refreshed = matches!(self.client.contact_fields(aor, &uri).await, Ok(Some(_)));
            if has_refreshed {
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
            turn.restored.push(uri);
        }
        result
    }
}
