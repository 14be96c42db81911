//! Secret fields: sealed before proposal, bound to their record and field, and redacted in replies.

use serde_json::Value;

use super::schema::to_json;
use super::{Body, InvalidField, RecordCommand, RecordRef, Schema};
use crate::command::{Expect, Refusal};
use crate::kv::StoreError;
use crate::records::Record;
use crate::sealing::{Place, SealError, SealKey, is_sealed, open, sealed_with};

/// Replaces a secret in replies. In a put, it keeps the stored secret.
pub const REDACTED: &str = "***";

/// The associated data of a sealed field. Frozen.
fn place(record: &RecordRef, field: &str) -> String {
    format!("{}/{field}", record.key())
}

impl Schema {
    /// Whether any field is secret.
    #[must_use]
    pub fn has_secrets(&self) -> bool {
        self.fields.iter().any(|field| field.is_secret())
    }

    /// The secret fields that are set in `body`.
    fn secrets<'b>(&self, body: &'b mut Body) -> impl Iterator<Item = (&'static str, &'b mut String)> {
        body.iter_mut()
            .filter_map(|(name, value)| match (self.field(name), value) {
                (Some(field), Value::String(text)) if field.is_secret() && !text.is_empty() => Some((field.name, text)),
                _ => None,
            })
    }

    pub(super) fn check_secrets(&self, body: &Body) -> Result<(), InvalidField> {
        for field in self.fields {
            let checked = match (field.secret, body.get(field.name).and_then(Value::as_str)) {
                (Some(_), Some(text)) if is_sealed(text) => Err("give the secret in clear text; only nodes seal"),
                (Some(rule), Some(text)) if text != REDACTED => rule(text),
                _ => Ok(()),
            };
            checked.map_err(|why| InvalidField::new(field.name, why))?;
        }
        Ok(())
    }

    /// Replaces each secret in `body` with [`REDACTED`].
    pub fn redact(&self, body: &mut Body) {
        self.secrets(body).for_each(|(_, text)| REDACTED.clone_into(text));
    }

    pub(crate) fn open(&self, id: &str, body: &mut Body, key: Option<&SealKey>) -> Result<(), StoreError> {
        let record = RecordRef::new(self.name, id);
        for (field, text) in self.secrets(body) {
            *text = open(key, Place::Setting(&place(&record, field)), text)
                .and_then(|bytes| String::from_utf8(bytes).map_err(|_| SealError::Damaged))
                .map_err(|why| StoreError::Sealed {
                    what: record.to_string(),
                    why,
                })?;
        }
        Ok(())
    }

    /// The command that seals a stored record's secrets with `key`; `None` if they already are.
    ///
    /// # Errors
    /// [`StoreError::Sealed`] if `key` does not open one of them.
    pub fn reseal(
        &'static self,
        id: &str,
        stored: Record<Body>,
        key: &SealKey,
        nonce: impl FnMut() -> [u8; 24],
    ) -> Result<Option<RecordCommand>, StoreError> {
        let mut body = stored.value;
        if self
            .secrets(&mut body)
            .all(|(_, text)| sealed_with(text) == Some(key.id()))
        {
            return Ok(None);
        }
        self.open(id, &mut body, Some(key))?;
        let mut command = self.command(id, Some(to_json(&body)), Expect::Revision(stored.modified));
        command.seal(key, nonce);
        Ok(Some(command))
    }
}

impl RecordCommand {
    /// Whether it holds a secret that is not sealed.
    #[must_use]
    pub fn carries_secret(&self) -> bool {
        let mut body = self.body().unwrap_or_default();
        self.schema.secrets(&mut body).any(|(_, text)| !is_sealed(text))
    }

    /// Seals its secrets. `nonce` returns fresh random bytes on each call.
    pub fn seal(&mut self, key: &SealKey, mut nonce: impl FnMut() -> [u8; 24]) {
        let Some(mut body) = self.body() else { return };
        for (field, text) in self.schema.secrets(&mut body).filter(|(_, text)| !is_sealed(text)) {
            *text = key.seal(Place::Setting(&place(&self.record, field)), text.as_bytes(), nonce());
        }
        self.json = Some(to_json(&body));
    }

    /// Replaces each [`REDACTED`] with the stored secret. The command then expects the stored revision, so that it
    /// cannot undo a concurrent change of that secret.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] if there is no secret to keep.
    pub fn keep_secrets(&mut self, stored: Option<&Record<Body>>) -> Result<(), Refusal> {
        let Some(mut body) = self.body() else { return Ok(()) };
        for (field, text) in self
            .schema
            .secrets(&mut body)
            .filter(|(_, text)| text.as_str() == REDACTED)
        {
            let (secret, revision) = stored
                .and_then(|stored| Some((stored.value.get(field)?.as_str()?, stored.modified)))
                .ok_or_else(|| {
                    self.record
                        .invalid(InvalidField::new(field, "there is no stored secret to keep"))
                })?;
            secret.clone_into(text);
            if self.expect == Expect::Any {
                self.expect = Expect::Revision(revision);
            }
        }
        self.json = Some(to_json(&body));
        Ok(())
    }
}
