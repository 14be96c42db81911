//! A kind without its Rust type, for code that handles every kind.

use std::collections::{BTreeMap, BTreeSet};

use super::field::suggestion;
use super::{Access, Body, Field, ID_RULE, InvalidField, Kind, Owner, RecordRef, is_id};
use crate::call::{Check, Destination, Entry, Objection, Warnings};
use crate::command::Refusal;
use crate::features::AtEdges;
use crate::ids::Number;

/// Largest body, in bytes.
const MAX_BODY: usize = 12 << 10;

/// The description of a kind; see [`Kind`] for the fields.
#[derive(Debug)]
#[non_exhaustive]
pub struct Schema {
    /// [`Kind::NAME`].
    pub name: &'static str,
    /// [`Kind::HELP`].
    pub help: &'static str,
    /// [`Kind::ACCESS`].
    pub access: Access,
    /// [`Kind::FIELDS`].
    pub fields: &'static [Field],
    /// [`Kind::EXAMPLE`].
    pub example: &'static str,
    /// [`Kind::OWNER`].
    pub owner: Option<Owner>,
    /// [`Kind::INTERNAL`].
    pub internal: bool,
    /// The default of every field.
    pub defaults: Body,
    pub(crate) node_writable: bool,
    pub(crate) at_edges: AtEdges,
    pub(crate) entry: Option<Entry>,
    pub(crate) objection: fn(&str, &Check<'_>) -> Objection,
    pub(crate) warn: fn(&str, &Check<'_>) -> Warnings,
    canonical_id: fn(&str) -> Option<String>,
    put_event: String,
    deleted_event: String,
    validate: fn(&str) -> Result<(), InvalidField>,
    links: fn(&str) -> Option<Links>,
}

/// How a record is connected to others.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Links {
    /// [`Kind::references`], and what its destinations keep from being deleted.
    pub references: BTreeSet<RecordRef>,
    /// [`Kind::numbers`].
    pub numbers: BTreeSet<Number>,
    /// [`Kind::keys`].
    pub keys: BTreeSet<String>,
    /// [`Kind::destinations`]. They are not indexed: records may name each other in any order.
    pub destinations: Vec<Destination>,
    pub(crate) level: u32,
}

impl Schema {
    pub(crate) fn new<K: Kind>(at_edges: AtEdges) -> Self {
        let stem = K::NAME.replace('-', "_");
        Self {
            name: K::NAME,
            help: K::HELP,
            access: K::ACCESS,
            fields: K::FIELDS,
            example: K::EXAMPLE,
            owner: K::OWNER,
            internal: K::INTERNAL,
            node_writable: K::NODE_WRITABLE,
            at_edges,
            entry: K::ENTRY,
            objection: |json, check| serde_json::from_str(json).map_or(Ok(None), |record: K| record.objection(check)),
            warn: |json, check| serde_json::from_str(json).map_or(Ok(Vec::new()), |record: K| record.warnings(check)),
            defaults: serde_json::from_str(&to_json(&K::default())).expect("a kind is a struct"),
            canonical_id: K::canonical_id,
            put_event: format!("{stem}_put"),
            deleted_event: format!("{stem}_deleted"),
            validate: |json| {
                let record: K = serde_json::from_str(json).map_err(|why| InvalidField::new("body", why.to_string()))?;
                record.validate()
            },
            links: |json| {
                let record: K = serde_json::from_str(json).ok()?;
                let destinations = record.destinations();
                let named = destinations.iter().filter_map(Destination::reference);
                Some(Links {
                    references: record.references().into_iter().chain(named).collect(),
                    numbers: record.numbers().into_iter().collect(),
                    keys: record.keys().into_iter().collect(),
                    level: destinations
                        .iter()
                        .map(Destination::level)
                        .fold(record.level(), u32::max),
                    destinations,
                })
            },
        }
    }

    /// The schema of `K`.
    ///
    /// # Panics
    /// If `K` is not in the registry.
    #[must_use]
    pub fn of<K: Kind>() -> &'static Self {
        super::named(K::NAME).expect("every kind is in the registry")
    }

    /// The feature level that introduced the kind.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.fields.iter().map(|field| field.level).min().unwrap_or(u32::MAX)
    }

    /// Whether calls can enter its records.
    #[must_use]
    pub fn takes_calls(&self) -> bool {
        self.entry.is_some()
    }

    /// The field with this name.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.name == name)
    }

    /// A reference to the record with this id, in its canonical spelling.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] if no record can have that id.
    pub fn reference(&self, id: &str) -> Result<RecordRef, Refusal> {
        let record = RecordRef::new(self.name, (self.canonical_id)(id).as_deref().unwrap_or(id));
        if is_id(&record.id) {
            Ok(record)
        } else {
            Err(record.invalid(InvalidField::new("id", ID_RULE)))
        }
    }

    pub(super) fn event(&self, deleted: bool) -> &str {
        if deleted { &self.deleted_event } else { &self.put_event }
    }

    /// The numbers that a record with this body holds, and that no user or device can have.
    #[must_use]
    pub fn numbers(&self, body: &Body) -> Vec<String> {
        self.links_of(body).numbers.into_iter().map(String::from).collect()
    }

    /// The links of a record with this body; none if it has a field of the wrong type.
    #[must_use]
    pub fn links_of(&self, body: &Body) -> Links {
        let set: BTreeMap<_, _> = body.iter().filter(|(_, value)| !value.is_null()).collect();
        self.links(&to_json(&set)).unwrap_or_default()
    }

    /// `None` if `json` is not a record of this kind.
    pub(crate) fn links(&self, json: &str) -> Option<Links> {
        (self.links)(json)
    }

    /// Validates a body and drops the fields that are null or at their default.
    pub(super) fn normalize(&self, json: &str) -> Result<Body, InvalidField> {
        if json.len() > MAX_BODY {
            return Err(InvalidField::new("body", format!("use at most {MAX_BODY} bytes")));
        }
        // The parser's own message can quote the input, which may be a secret.
        let mut body: Body = serde_json::from_str(json).map_err(|error| {
            let why = format!(
                "use a JSON object (error at line {}, column {})",
                error.line(),
                error.column()
            );
            InvalidField::new("body", why)
        })?;
        for (name, value) in &body {
            let field = self.field(name).ok_or_else(|| {
                let hint = suggestion(name, self.fields.iter().map(|field| field.name));
                InvalidField::new(name, format!("there is no such field{hint}"))
            })?;
            if !value.is_null() {
                field.ty.check(value).map_err(|rule| InvalidField::new(name, rule))?;
            }
        }
        body.retain(|name, value| !value.is_null() && self.defaults.get(name) != Some(&*value));
        (self.validate)(&to_json(&body))?;
        Ok(body)
    }
}

pub(super) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("every field type is representable in JSON")
}
