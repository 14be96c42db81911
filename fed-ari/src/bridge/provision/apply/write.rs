//! Writes or deletes one object. A failure concerns that object only.

use std::{sync::Arc, time::Duration};

use fed_core::ids::DeviceId;

use super::{Applier, aor::AorUpdate, known::Deviation};
use crate::{
    bridge::BridgeFault,
    client::{AriError, Fields, ObjectType, patiently},
    plan::{Action, differing, payload},
    render::{Key, Object},
};

/// How long Asterisk may take to finish a deletion in the background, and how often that is checked.
const DELETION_TIMEOUT: Duration = Duration::from_secs(5);
const DELETION_POLL: Duration = Duration::from_millis(2);

/// The result of one action.
pub(super) enum Done {
    Written,
    Deleted,
    NotOurs,
    Postponed(Key),
    Failed(BridgeFault),
}

impl Applier {
    /// Performs an action. `before` is the object as it was read, if it exists.
    pub(super) async fn perform(&self, action: Action, before: Option<&Fields>) -> Done {
        let key = action.key();
        self.known.lock().forget_object(&key);
        if before.is_some_and(Fields::is_unreadable) {
            tracing::warn!(object = %key.0, id = key.1, "Asterisk cannot return this object; replacing or deleting it");
        }
        // Older versions keep the objects of pjsip_wizard.conf in the store that ARI writes to.
        let from_wizard = before.is_some_and(|fields| fields.get("@pjsip_wizard").is_some());
        let result = match &action {
            Action::Delete(_) if from_wizard => Ok(Done::NotOurs),
            Action::Delete(_) => match patiently(|| self.client.delete_object(key.0, &key.1)).await {
                // Defined in Asterisk's own files.
                Err(AriError::Refused { status: 403, .. }) => Ok(Done::NotOurs),
                deleted => deleted.map(|_| Done::Deleted),
            },
            Action::Put(object) | Action::Replace(object) if from_wizard => Ok(name_taken(object)),
            Action::Put(object) | Action::Replace(object) => self.write(object, before).await,
        };
        result.unwrap_or_else(|error| {
            tracing::warn!(object = %key.0, id = key.1, %error, "failed to write an object");
            Done::Failed(BridgeFault::of_write(&key, &error))
        })
    }

    async fn write(&self, object: &Object, before: Option<&Fields>) -> Result<Done, AriError> {
        let probed = match payload::needs_probe(object, before) {
            true => self.probes.of(&self.client, object).await?,
            false => Arc::default(),
        };
        if let Some(option) = probed.rejected.iter().find(|name| payload::is_security_option(name)) {
            self.known.lock().deviate(object, Deviation::blocked(object, option));
            let why = format!("this Asterisk rejects the security option {option} of its profile");
            return Ok(Done::Failed(fault(object, why)));
        }
        let create = payload::to_create(object, &probed);
        let Some(before) = before else {
            let written = self.put(object, &create).await?;
            return Ok(self.verify(object, &written));
        };
        let merge = payload::to_merge(object, &probed, before);
        if object.kind == ObjectType::Aor
            && let Ok(device) = DeviceId::new(object.id.as_str())
        {
            return self.update_aor(object, device, merge, create).await;
        }
        if let Some(merge) = merge {
            match self.put(object, &merge).await {
                // Asterisk could not copy the old object.
                Err(AriError::Refused { status: 500, .. }) => {}
                // The probe accepted the options, so Asterisk rejects them only in combination with the old ones.
                Err(AriError::Refused { status: 400, .. }) if payload::needs_probe(object, Some(before)) => {}
                written => return Ok(self.verify(object, &written?)),
            }
        }
        let written = self.recreate(object, &create, before).await?;
        Ok(self.verify(object, &written))
    }

    async fn update_aor(
        &self,
        object: &Object,
        device: DeviceId,
        merge: Option<Fields>,
        create: Fields,
    ) -> Result<Done, AriError> {
        let update = AorUpdate {
            client: self.client.clone(),
            port: Arc::clone(&self.port),
            device,
        };
        let uris = update.uris().await?;
        if !uris.is_empty() && self.known.lock().read_only.contains(&object.key()) {
            return Ok(name_taken(object));
        }
        // In a task of its own, so that the registrations are restored even if the link ends meanwhile.
        let Ok(written) = tokio::spawn(update.run(merge, create)).await else {
            return Ok(Done::Postponed(object.key()));
        };
        if matches!(written, Err(AriError::Refused { status: 403, .. })) {
            self.known.lock().read_only.insert(object.key());
        }
        Ok(self.verify(object, &written?))
    }

    async fn recreate(&self, object: &Object, fields: &Fields, before: &Fields) -> Result<Fields, AriError> {
        let is_endpoint = object.kind == ObjectType::Endpoint;
        if is_endpoint {
            // An endpoint cannot be restored from its read-back, so the new one must be known to be accepted.
            self.probes.of(&self.client, object).await?;
        }
        patiently(|| self.client.delete_object(object.kind, &object.id)).await?;
        if is_endpoint {
            // Asterisk discards the endpoint's state in the background. A successor created before that would lose its
            // state too, and raise no more contact events.
            until_gone(|| self.client.endpoint("PJSIP", &object.id)).await;
        }
        let written = self.put(object, fields).await;
        if written.is_err() && !is_endpoint && !before.is_unreadable() {
            let mut previous = before.clone();
            previous.0.retain(|(name, _)| object.get(name).is_some());
            if let Err(error) = self.put(object, &previous).await {
                tracing::warn!(object = %object.kind, id = object.id, %error, "failed to restore the previous object");
            }
        }
        written
    }

    async fn put(&self, object: &Object, fields: &Fields) -> Result<Fields, AriError> {
        patiently(|| self.client.put_object(object.kind, &object.id, &fields.0)).await
    }

    /// Checks the read-back of a write. A mismatch is reported but not retried, since the result would be the same.
    /// The exception is an identify, whose host name may resolve later.
    fn verify(&self, object: &Object, written: &Fields) -> Done {
        let mut known = self.known.lock();
        let Some(attribute) = differing(object, written, &self.target.capabilities) else {
            known.remember(object, written);
            return Done::Written;
        };
        let wanted = object.get(attribute).unwrap_or_default();
        let why = match object.kind {
            ObjectType::Auth => format!("{attribute} reads back differently"),
            _ => format!(
                "{attribute} reads back as {:?} instead of {wanted:?}",
                written.joined(attribute)
            ),
        };
        let fault = fault(object, why);
        if object.kind == ObjectType::Identify {
            return Done::Failed(fault);
        }
        known.remember(object, written);
        known.deviate(object, Deviation { attribute, fault });
        Done::Written
    }
}

/// Waits until `read` finds nothing. Gives up after [`DELETION_TIMEOUT`]: the object has to be written again either way.
pub(super) async fn until_gone<T, F: Future<Output = Result<Option<T>, AriError>>>(read: impl Fn() -> F) {
    let gone = async {
        while !matches!(read().await, Ok(None)) {
            tokio::time::sleep(DELETION_POLL).await;
        }
    };
    if tokio::time::timeout(DELETION_TIMEOUT, gone).await.is_err() {
        tracing::warn!("Asterisk did not finish a deletion within {DELETION_TIMEOUT:?}");
    }
}

fn fault(object: &Object, why: String) -> BridgeFault {
    BridgeFault::Object {
        object: object.kind.as_str(),
        id: object.id.clone(),
        why,
    }
}

fn name_taken(object: &Object) -> Done {
    Done::Failed(BridgeFault::NameTaken {
        object: object.kind.as_str(),
        id: object.id.clone(),
    })
}
