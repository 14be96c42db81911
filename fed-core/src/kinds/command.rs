//! Commands and events for records, and their encoding as [`Command`] and [`Change`].
//!
//! Those enums are public and exhaustive, so they cannot gain variants. Records use their setting variants instead,
//! under keys `record/<kind>/<id>`; a setting's key cannot contain `/`. A deletion is a put with an empty value, not
//! a [`Command::DeleteSetting`]: nodes below feature level 5 propose that command with any key a client names, and
//! replaying it must keep its result.

use std::fmt;

use super::schema::to_json;
use super::{Body, FeatureCodes, KEY_PREFIX, Kind, Links, RecordRef, Schema, named};
use crate::command::{Command, Expect, Refusal};
use crate::event::Change;

/// Creates, replaces or deletes one record. Convert it into a [`Command`] to propose it, alone or in a batch.
#[derive(Clone)]
#[non_exhaustive]
pub struct RecordCommand {
    /// The record's kind.
    pub schema: &'static Schema,
    /// The record.
    pub record: RecordRef,
    /// What must be in the map before.
    pub expect: Expect,
    /// `None` deletes the record.
    pub(crate) json: Option<String>,
}

impl RecordCommand {
    /// Creates a record or replaces it whole.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] with the id or the first field that is not valid.
    pub fn put<K: Kind>(id: &str, record: &K, expect: Expect) -> Result<Self, Refusal> {
        Schema::of::<K>().put(id, &to_json(record), expect)
    }

    /// Deletes a record, unless another one references it.
    #[must_use]
    pub fn delete<K: Kind>(id: &str, expect: Expect) -> Self {
        Schema::of::<K>().command(id, None, expect)
    }

    /// The record command that `command` encodes, if any.
    #[must_use]
    pub fn of(command: &Command) -> Option<Self> {
        let Command::PutSetting { key, value, expect } = command else {
            return None;
        };
        let record = RecordRef::from_key(key)?;
        let json = Some(value.as_str().to_owned()).filter(|json| !json.is_empty());
        Some(named(record.kind)?.command(&record.id, json, *expect))
    }

    /// The record that it puts, if that is a `K`.
    #[must_use]
    pub fn value<K: Kind>(&self) -> Option<K> {
        let json = self.json.as_deref().filter(|_| self.record.kind == K::NAME)?;
        serde_json::from_str(json).ok()
    }

    /// The event that it causes if it changes the map.
    #[must_use]
    pub fn change(&self) -> RecordChange {
        RecordChange {
            schema: self.schema,
            record: self.record.clone(),
            deleted: self.json.is_none(),
        }
    }

    /// For a record that does not exist yet: adds the defaults that were introduced after its kind, up to `level`.
    pub fn complete_new(&mut self, level: u32) {
        if self.value::<FeatureCodes>() == Some(FeatureCodes::default()) {
            self.json = (level > 7)
                .then(|| to_json(&FeatureCodes::of_level(level)))
                .or(self.json.take());
        }
    }

    /// Empty for a deletion.
    pub(crate) fn links(&self) -> Links {
        let links = self.json.as_deref().and_then(|json| self.schema.links(json));
        links.unwrap_or_default()
    }

    /// Validates a command that another member built.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        self.schema.reference(&self.record.id)?;
        if let Some(json) = &self.json {
            self.schema.normalize(json).map_err(|why| self.record.invalid(why))?;
        }
        Ok(())
    }

    pub(super) fn body(&self) -> Option<Body> {
        serde_json::from_str(self.json.as_deref()?).ok()
    }
}

impl Schema {
    /// [`RecordCommand::put`] for a JSON body. Omitted fields get their defaults.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] with the id or the first field that is unknown or not valid.
    pub fn put(&'static self, id: &str, json: &str, expect: Expect) -> Result<RecordCommand, Refusal> {
        let record = self.reference(id)?;
        let body = self.normalize(json).map_err(|why| record.invalid(why))?;
        self.check_secrets(&body).map_err(|why| record.invalid(why))?;
        Ok(self.command(&record.id, Some(to_json(&body)), expect))
    }

    /// [`RecordCommand::delete`] for this kind.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] if no record can have that id.
    pub fn delete(&'static self, id: &str, expect: Expect) -> Result<RecordCommand, Refusal> {
        Ok(self.command(&self.reference(id)?.id, None, expect))
    }

    pub(crate) fn command(&'static self, id: &str, json: Option<String>, expect: Expect) -> RecordCommand {
        RecordCommand {
            schema: self,
            record: RecordRef::new(self.name, id),
            expect,
            json,
        }
    }
}

impl From<RecordCommand> for Command {
    fn from(command: RecordCommand) -> Self {
        Self::PutSetting {
            key: command.record.key(),
            value: command.json.unwrap_or_default().into(),
            expect: command.expect,
        }
    }
}

/// Omits the body, which may hold secrets.
impl fmt::Debug for RecordCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ({:?})", self.change().name(), self.record.id, self.expect)
    }
}

/// The feature level of a record command; `None` for other commands.
///
/// An unknown kind or field needs a level that no cluster has. This keeps it out of the log, where a later version
/// would replay it with a different result.
pub(crate) fn level_of(command: &Command) -> Option<u32> {
    if !matches!(command, Command::PutSetting { key, .. } if key.starts_with(KEY_PREFIX)) {
        return None;
    }
    Some(RecordCommand::of(command).map_or(u32::MAX, |command| {
        let used = command.body().unwrap_or_default().into_keys();
        used.map(|name| command.schema.field(&name).map_or(u32::MAX, |field| field.level))
            .fold(command.schema.level().max(command.links().level), u32::max)
    }))
}

/// A record was created, changed or deleted.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RecordChange {
    /// The record's kind.
    pub schema: &'static Schema,
    /// The record.
    pub record: RecordRef,
    /// Whether it was deleted.
    pub deleted: bool,
}

impl RecordChange {
    /// The record change that `change` encodes, if any.
    #[must_use]
    pub fn of(change: &Change) -> Option<Self> {
        let (key, deleted) = match change {
            Change::SettingPut { key } => (key, false),
            Change::SettingDeleted { key } => (key, true),
            _ => return None,
        };
        let record = RecordRef::from_key(key)?;
        Some(Self {
            schema: named(record.kind)?,
            record,
            deleted,
        })
    }

    /// Its name in watches and the audit log, such as `profile_put`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.schema.event(self.deleted)
    }
}

impl From<RecordChange> for Change {
    fn from(change: RecordChange) -> Self {
        let key = change.record.key();
        if change.deleted {
            Self::SettingDeleted { key }
        } else {
            Self::SettingPut { key }
        }
    }
}
