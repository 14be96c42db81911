//! Copies rows for an edge node. This is the only place where secrets are opened for one.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::features::AtEdges;
use crate::ids::{NodeId, UserId};
use crate::kinds::{self, Kind, Owner, RecordRef, Schema, VoiceMessage};
use crate::kv::{StoreError, Table, scan_prefix};
use crate::map::partial::{Part, Rows};
use crate::map::{MapView, keys};
use crate::records::{Record, setting};
use crate::stored::Stored;

/// Whether every edge gets all records of the kind.
pub(super) fn is_shared(schema: &Schema) -> bool {
    matches!(schema.at_edges, AtEdges::All | AtEdges::AllWithSecrets)
}

/// The rows of a part; none if it does not exist. The edge gets the digests of the users in `own`.
pub(super) fn rows(view: &MapView<'_>, edge: NodeId, part: &Part, own: &BTreeSet<UserId>) -> Result<Rows, StoreError> {
    let mut extract = Extract {
        view,
        rows: Rows::new(),
    };
    match part {
        Part::Nodes => extract.tables(&[keys::NODES, keys::NODE_NAMES, keys::SESSIONS, keys::SESSION_OF_NODE]),
        Part::Settings => extract.settings(),
        Part::Record(key) => RecordRef::from_key(key).map_or(Ok(()), |record| extract.record(&record)),
        Part::User(id) => extract.user(id, edge, own),
    }?;
    Ok(extract.rows)
}

struct Extract<'a> {
    view: &'a MapView<'a>,
    rows: Rows,
}

impl Extract<'_> {
    fn copy(&mut self, table: Table, key: Vec<u8>) -> Result<(), StoreError> {
        let value = self.view.store().get(table, &key)?;
        self.rows.extend(value.map(|value| ((table.0, key), value)));
        Ok(())
    }

    fn put(&mut self, table: Table, key: Vec<u8>, value: &impl Stored) -> Result<(), StoreError> {
        self.rows
            .insert((table.0, key), value.encode().map_err(StoreError::Encode)?);
        Ok(())
    }

    fn tables(&mut self, tables: &[Table]) -> Result<(), StoreError> {
        for &table in tables {
            scan_prefix(self.view.store(), table, &[], &mut |key, value| {
                self.rows.insert((table.0, key.to_vec()), value.to_vec());
                ControlFlow::Continue(())
            })?;
        }
        Ok(())
    }

    fn settings(&mut self) -> Result<(), StoreError> {
        for key in self.view.setting_keys()? {
            let Some(mut record) = self.view.setting(&key)? else {
                continue;
            };
            if key == setting::CAPABILITY_KEY
                && let Some(secret) = self.view.capability_key()?
            {
                record.value = data_encoding::HEXLOWER.encode(&secret).into();
            }
            let is_private = key.starts_with("x-") || setting::KEPT_BY_THE_LEADER.contains(&key.as_str());
            if !is_private && !record.value.is_sealed() {
                self.put(keys::SETTINGS, key.into_bytes(), &record)?;
            }
        }
        let mut shared = kinds::all().iter().filter(|schema| is_shared(schema));
        shared.try_for_each(|schema| self.copy(keys::COUNTS, keys::text(&schema.name)))
    }

    fn record(&mut self, record: &RecordRef) -> Result<(), StoreError> {
        let Some(schema) = kinds::named(record.kind) else {
            return Ok(());
        };
        let Some(Record {
            created,
            modified,
            value: mut body,
        }) = self.view.record_body(schema, &record.id)?
        else {
            return Ok(());
        };
        match schema.at_edges {
            AtEdges::AllWithSecrets => self.view.open_secrets(schema, &record.id, &mut body)?,
            _ => schema.redact(&mut body),
        }
        let value = serde_json::Value::from_iter(body).to_string();
        let links = schema.links(&value).unwrap_or_default();
        for number in &links.numbers {
            self.copy(keys::RECORD_NUMBERS, keys::text(number))?;
        }
        for key in &links.keys {
            self.copy(keys::RECORD_KEYS, keys::text(key))?;
        }
        self.put(
            keys::RECORDS,
            keys::record(record),
            &Record {
                created,
                modified,
                value,
            },
        )
    }

    fn companions(&mut self, owner: Owner, id: &str) -> Result<(), StoreError> {
        let mut kinds = kinds::all()
            .iter()
            .filter(|schema| schema.owner == Some(owner) && schema.at_edges != AtEdges::Nothing);
        kinds.try_for_each(|schema| self.record(&RecordRef::new(schema.name, id)))
    }

    fn user(&mut self, id: &UserId, edge: NodeId, own: &BTreeSet<UserId>) -> Result<(), StoreError> {
        let Some(user) = self.view.user(id)? else { return Ok(()) };
        self.put(keys::USERS, keys::text(id), &user)?;
        for number in &user.value.numbers {
            self.put(keys::NUMBERS, keys::text(number), id)?;
        }
        self.companions(Owner::User, id.as_str())?;
        for mut record in self.view.devices_of(id)? {
            record.value.credentials.md5_ha1 = if own.contains(id) {
                self.view.ha1(&record.value)?
            } else {
                String::new()
            };
            let device = &record.value.id;
            self.put(keys::DEVICES, keys::text(device), &record)?;
            self.copy(keys::DEVICES_OF_USER, keys::device_of_user(id, device))?;
            self.copy(keys::BINDINGS, keys::text(device))?;
            self.copy(keys::BINDINGS_AT_NODE, keys::binding_at_node(edge, device))?;
            self.companions(Owner::Device, device.as_str())?;
        }
        // For the message lamp, also of a desk at which the user is a guest.
        let desk = self.view.desk_of(id)?.map(|desk| self.view.device(&desk)).transpose()?;
        if own.contains(id) || desk.flatten().is_some_and(|desk| own.contains(&desk.value.user)) {
            for (message, _) in VoiceMessage::of_user(self.view, id)? {
                self.record(&RecordRef::new(VoiceMessage::NAME, &message))?;
            }
        }
        Ok(())
    }
}
