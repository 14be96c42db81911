//! Reads of the records of [`crate::kinds`].

use std::ops::{Bound, ControlFlow};

use serde::de::DeserializeOwned;

use super::MapView;
use crate::ids::{DeviceId, Number};
use crate::kinds::{self, Body, DeviceOptions, Kind, Links, Owner, Profile, RecordRef, Schema};
use crate::kv::{ReadStore, StoreError, Table, scan_prefix};
use crate::map::{keys, rows};
use crate::records::Record;
use crate::stored::Count;

impl MapView<'_> {
    /// A record, with its secrets opened.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails, or the key of this view does not open a secret.
    pub fn record<K: Kind>(&self, id: &str) -> Result<Option<Record<K>>, StoreError> {
        self.record_body(Schema::of::<K>(), id)?
            .map(|body| self.typed(id, body))
            .transpose()
    }

    fn typed<K: Kind>(&self, id: &str, body: Record<Body>) -> Result<Record<K>, StoreError> {
        let schema = Schema::of::<K>();
        let Record {
            created,
            modified,
            mut value,
        } = body;
        self.open_secrets(schema, id, &mut value)?;
        let value = serde_json::from_value(value.into_iter().collect()).map_err(|_| unreadable(schema, id))?;
        Ok(Record {
            created,
            modified,
            value,
        })
    }

    /// A record as it is stored: secrets are sealed, and fields at their default are omitted.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn record_body(&self, schema: &Schema, id: &str) -> Result<Option<Record<Body>>, StoreError> {
        let row = self.record_json(&RecordRef::new(schema.name, id))?;
        row.map(|row| parse(schema, id, &row)).transpose()
    }

    /// At most `limit` records as they are stored, with their ids, in id order after `after` (empty: from the first).
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn record_bodies(
        &self,
        schema: &Schema,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, Record<Body>)>, StoreError> {
        let [prefix, start] = ["", after].map(|id| keys::record(&RecordRef::new(schema.name, id)));
        let mut page = Vec::new();
        self.store.scan(
            keys::RECORDS,
            Bound::Excluded(&start),
            Bound::Unbounded,
            &mut |key, bytes| {
                let Some(id) = key.strip_prefix(prefix.as_slice()).filter(|_| page.len() < limit) else {
                    return ControlFlow::Break(());
                };
                let id = String::from_utf8_lossy(id).into_owned();
                let record = rows::decode(keys::RECORDS, key, bytes).and_then(|row| parse(schema, &id, &row));
                page.push(record.map(|record| (id, record)));
                ControlFlow::Continue(())
            },
        )?;
        page.into_iter().collect()
    }

    /// Opens the secrets in the stored body of the record `id`.
    ///
    /// # Errors
    /// [`StoreError::Sealed`] when the key of this view does not open one.
    pub fn open_secrets(&self, schema: &Schema, id: &str, body: &mut Body) -> Result<(), StoreError> {
        schema.open(id, body, self.key)
    }

    /// The number of records of a kind. One read.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn record_count(&self, schema: &Schema) -> Result<u64, StoreError> {
        let count: Option<Count> = rows::read(self.store, keys::COUNTS, schema.name.as_bytes())?;
        Ok(count.map_or(0, |count| count.0))
    }

    /// The record that a number leads to.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn record_of_number(&self, number: &Number) -> Result<Option<RecordRef>, StoreError> {
        let key: Option<String> = rows::read(self.store, keys::RECORD_NUMBERS, number.as_str().as_bytes())?;
        key.map(|key| indexed(keys::RECORD_NUMBERS, key.as_bytes())).transpose()
    }

    /// The record that has this [key](Kind::keys).
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn record_of_key(&self, key: &str) -> Result<Option<RecordRef>, StoreError> {
        let holder: Option<String> = rows::read(self.store, keys::RECORD_KEYS, key.as_bytes())?;
        holder
            .map(|holder| indexed(keys::RECORD_KEYS, holder.as_bytes()))
            .transpose()
    }

    /// The first `limit` [keys](Kind::keys) that begin with `prefix`, and their records.
    pub(crate) fn record_keys(&self, prefix: &str, limit: usize) -> Result<Vec<(String, RecordRef)>, StoreError> {
        let mut found = Vec::new();
        scan_prefix(self.store, keys::RECORD_KEYS, prefix.as_bytes(), &mut |key, bytes| {
            let holder = rows::decode::<String>(keys::RECORD_KEYS, key, bytes)
                .and_then(|holder| indexed(keys::RECORD_KEYS, holder.as_bytes()));
            found.push(holder.map(|holder| (String::from_utf8_lossy(key).into_owned(), holder)));
            if found.len() < limit {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        found.into_iter().collect()
    }

    /// A record with its secrets as they are stored, for a view that may lack the key.
    pub(crate) fn sealed_record<K: Kind>(&self, id: &str) -> Result<Option<Record<K>>, StoreError> {
        let row = self.record_json(&RecordRef::new(K::NAME, id))?;
        row.map(|row| parse(Schema::of::<K>(), id, &row)).transpose()
    }

    /// The options of a device; the defaults if it has none.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn device_options(&self, device: &DeviceId) -> Result<DeviceOptions, StoreError> {
        self.record_or_default(device.as_str())
    }

    /// The profile that applies to a device with these options; an empty one if none does.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn profile_of(&self, options: &DeviceOptions) -> Result<Profile, StoreError> {
        self.record_or_default(options.profile_name())
    }

    /// Every record of a kind with its id, in id order and with its secrets opened.
    ///
    /// # Errors
    /// As [`MapView::record`].
    pub fn records<K: Kind>(&self) -> Result<Vec<(String, Record<K>)>, StoreError> {
        let bodies = self.record_bodies(Schema::of::<K>(), "", usize::MAX)?.into_iter();
        bodies
            .map(|(id, body)| self.typed(&id, body).map(|record| (id, record)))
            .collect()
    }

    /// Every number that leads to a record.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn record_numbers(&self) -> Result<Vec<Number>, StoreError> {
        let mut numbers = Vec::new();
        self.store.scan(
            keys::RECORD_NUMBERS,
            Bound::Unbounded,
            Bound::Unbounded,
            &mut |key, _| {
                numbers.push(Number::stored(String::from_utf8_lossy(key).into_owned()));
                ControlFlow::Continue(())
            },
        )?;
        Ok(numbers)
    }

    pub(crate) fn store(&self) -> &dyn ReadStore {
        self.store
    }

    pub(crate) fn record_or_default<K: Kind>(&self, id: &str) -> Result<K, StoreError> {
        Ok(self.record::<K>(id)?.map(|record| record.value).unwrap_or_default())
    }

    /// Empty if the record does not exist.
    pub(crate) fn links(&self, record: &RecordRef) -> Result<Links, StoreError> {
        let stored = self.record_json(record)?.zip(kinds::named(record.kind));
        Ok(stored
            .and_then(|(row, schema)| schema.links(&row.value))
            .unwrap_or_default())
    }

    /// Whether a user has a number that begins with `prefix` and is longer.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn has_longer_number(&self, prefix: &str) -> Result<bool, StoreError> {
        let mut found = false;
        scan_prefix(self.store, keys::NUMBERS, prefix.as_bytes(), &mut |key, _| {
            found = key.len() > prefix.len();
            if found {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        Ok(found)
    }

    pub(crate) fn record_json(&self, record: &RecordRef) -> Result<Option<Record<String>>, StoreError> {
        rows::read(self.store, keys::RECORDS, &keys::record(record))
    }

    /// Whether the user, device or record exists.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn exists(&self, target: &RecordRef) -> Result<bool, StoreError> {
        let (table, key) = match Owner::named(target.kind) {
            Some(Owner::User) => (keys::USERS, keys::text(&target.id)),
            Some(Owner::Device) => (keys::DEVICES, keys::text(&target.id)),
            None => (keys::RECORDS, keys::record(target)),
        };
        Ok(self.store.get(table, &key)?.is_some())
    }

    /// The id of another record of the kind that differs only in case.
    ///
    /// Follows only the spellings with which a stored id begins, so it costs about two seeks per letter.
    pub(crate) fn case_twin(&self, record: &RecordRef) -> Result<Option<String>, StoreError> {
        let mut spellings = vec![String::new()];
        for c in record.id.chars() {
            if !c.is_ascii_alphabetic() {
                spellings.iter_mut().for_each(|spelling| spelling.push(c));
                continue;
            }
            for shorter in std::mem::take(&mut spellings) {
                for letter in [c.to_ascii_uppercase(), c.to_ascii_lowercase()] {
                    let spelling = format!("{shorter}{letter}");
                    let prefix = keys::record(&RecordRef::new(record.kind, &spelling));
                    scan_prefix(self.store, keys::RECORDS, &prefix, &mut |_, _| {
                        spellings.push(spelling.clone());
                        ControlFlow::Break(())
                    })?;
                }
            }
        }
        for id in spellings {
            if id != record.id && self.exists(&RecordRef::new(record.kind, &id))? {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// The first record that references `target` and is not among `ignored`.
    pub(in crate::map) fn first_referrer(
        &self,
        target: &RecordRef,
        ignored: &[RecordRef],
    ) -> Result<Option<RecordRef>, StoreError> {
        let prefix = keys::references_to(target);
        let mut found = None;
        scan_prefix(self.store, keys::REFERENCES, &prefix, &mut |key, _| {
            match indexed(keys::REFERENCES, &key[prefix.len()..]) {
                Ok(holder) if ignored.contains(&holder) => return ControlFlow::Continue(()),
                holder => found = Some(holder),
            }
            ControlFlow::Break(())
        })?;
        found.transpose()
    }
}

/// The record whose key an index holds.
fn indexed(index: Table, key: &[u8]) -> Result<RecordRef, StoreError> {
    let record = std::str::from_utf8(key).ok().and_then(RecordRef::from_key);
    record.ok_or_else(|| rows::inconsistent(index, key))
}

fn parse<T: DeserializeOwned>(schema: &Schema, id: &str, row: &Record<String>) -> Result<Record<T>, StoreError> {
    let value = serde_json::from_str(&row.value).map_err(|_| unreadable(schema, id))?;
    Ok(Record {
        created: row.created,
        modified: row.modified,
        value,
    })
}

fn unreadable(schema: &Schema, id: &str) -> StoreError {
    StoreError::Inconsistent(format!("the body of {} {id} is not of its kind", schema.name))
}
