//! Records of every kind, with their indexes of references and numbers.
//!
//! Replies are part of the state hash, so the texts in these refusals are frozen.

use super::{Applied, Applier, Stop};
use crate::command::{Expect, Refusal};
use crate::ids::{DeviceId, Number, UserId};
use crate::kinds::{self, InvalidField, Links, Owner, RecordCommand, RecordRef};
use crate::kv::StoreError;
use crate::map::{keys, rows};
use crate::records::Record;
use crate::stored::Count;

impl Applier<'_> {
    pub(super) fn apply_record(&mut self, command: &RecordCommand) -> Applied {
        let RecordCommand {
            schema,
            record,
            expect,
            json,
        } = command;
        let before = self.view().record_json(record)?;
        let revision = before.as_ref().map(|before| before.modified);
        let Some(json) = json else {
            expect.check_delete(record.object(), revision)?;
            self.check_unreferenced(std::slice::from_ref(record))?;
            self.write_record(command, before, &Links::default())?;
            return self.done();
        };
        expect.check(record.object(), revision)?;
        if before.as_ref().is_some_and(|before| before.value == *json) {
            return self.nothing_to_do();
        }
        let links = schema
            .links(json)
            .ok_or_else(|| record.invalid(InvalidField::new("body", "it is not a record of this kind")))?;
        let owner = schema.owner.map(|owner| owner.reference(&record.id));
        for target in owner.iter().chain(&links.references) {
            if !self.view().exists(target)? {
                return Err(Refusal::NotFound {
                    object: target.object(),
                }
                .into());
            }
        }
        for number in &links.numbers {
            self.claim_for_record(number, record)?;
        }
        for key in &links.keys {
            if let Some(holder) = self.view().record_of_key(key)?.filter(|holder| holder != record) {
                return Err(Refusal::InUse {
                    name: key.clone(),
                    by: holder.object(),
                }
                .into());
            }
        }
        self.write_record(command, before, &links)?;
        self.done()
    }

    /// Deletes the companions of users and devices that are about to be deleted. Refuses, before any write, if a
    /// record that stays references one of them.
    pub(super) fn release_owners(&mut self, owners: &[(Owner, &str)]) -> Result<(), Stop> {
        let mut deleted = Vec::new();
        let mut companions = Vec::new();
        for &(owner, id) in owners {
            deleted.push(owner.reference(id));
            for schema in kinds::all().iter().filter(|schema| schema.owner == Some(owner)) {
                let delete = schema.command(id, None, Expect::Any);
                if let Some(before) = self.view().record_json(&delete.record)? {
                    deleted.push(delete.record.clone());
                    companions.push((delete, before));
                }
            }
        }
        self.check_unreferenced(&deleted)?;
        for (delete, before) in companions {
            self.write_record(&delete, Some(before), &Links::default())?;
        }
        Ok(())
    }

    fn check_unreferenced(&self, deleted: &[RecordRef]) -> Result<(), Stop> {
        for target in deleted {
            if let Some(holder) = self.view().first_referrer(target, deleted)? {
                return Err(Refusal::InUse {
                    name: target.key(),
                    by: holder.object(),
                }
                .into());
            }
        }
        Ok(())
    }

    /// Refuses a number that leads to a record other than `claimant`.
    pub(super) fn check_record_number(&self, number: &Number, claimant: Option<&RecordRef>) -> Result<(), Stop> {
        match self.view().record_of_number(number)? {
            Some(holder) if Some(&holder) != claimant => Err(Refusal::InUse {
                name: number.to_string(),
                by: holder.object(),
            }
            .into()),
            _ => Ok(()),
        }
    }

    /// Refuses a number that leads elsewhere, as a number, a user id or a device id.
    fn claim_for_record(&self, number: &Number, record: &RecordRef) -> Result<(), Stop> {
        self.check_record_number(number, Some(record))?;
        let view = self.view();
        let by_id = view
            .user(&UserId::stored(number.to_string()))?
            .map(|user| user.value.id);
        let by_device = view
            .device(&DeviceId::stored(number.to_string()))?
            .map(|device| device.value.user);
        match view.number(number)?.or(by_id).or(by_device) {
            Some(user) => Err(Refusal::NumberTaken {
                number: number.to_string(),
                user,
            }
            .into()),
            None => Ok(()),
        }
    }

    /// Writes the row, the indexes, the count and the event of a command that passed its checks.
    fn write_record(
        &mut self,
        command: &RecordCommand,
        before: Option<Record<String>>,
        links: &Links,
    ) -> Result<(), StoreError> {
        let RecordCommand {
            schema, record, json, ..
        } = command;
        let key = keys::record(record);
        let unreadable = || StoreError::Inconsistent(format!("the body of {record} is not of its kind"));
        let old = match &before {
            Some(before) => schema.links(&before.value).ok_or_else(unreadable)?,
            None => Links::default(),
        };
        for target in old.references.difference(&links.references) {
            self.store.delete(keys::REFERENCES, keys::reference(target, record));
        }
        for target in links.references.difference(&old.references) {
            self.store
                .put(keys::REFERENCES, keys::reference(target, record), Vec::new());
        }
        for number in old.numbers.difference(&links.numbers) {
            self.store.delete(keys::RECORD_NUMBERS, keys::text(number));
        }
        for number in links.numbers.difference(&old.numbers) {
            rows::write(self.store, keys::RECORD_NUMBERS, keys::text(number), &record.key())?;
        }
        for unique in old.keys.difference(&links.keys) {
            self.store.delete(keys::RECORD_KEYS, keys::text(unique));
        }
        for unique in links.keys.difference(&old.keys) {
            rows::write(self.store, keys::RECORD_KEYS, keys::text(unique), &record.key())?;
        }
        if before.is_some() != json.is_some() {
            let count = self.view().record_count(schema)?;
            let count = if json.is_some() {
                count + 1
            } else {
                count.saturating_sub(1)
            };
            rows::write(self.store, keys::COUNTS, keys::text(&schema.name), &Count(count))?;
        }
        match json {
            Some(json) => {
                let row = self.record(before.map(|before| before.created), json.clone());
                rows::write(self.store, keys::RECORDS, key, &row)?;
            }
            None => self.store.delete(keys::RECORDS, key),
        }
        self.events.push(command.change().into());
        Ok(())
    }
}
