//! Record kinds: typed records that share one applier, one API and one set of commands.
//!
//! To add a kind, implement [`Kind`] and declare it in its folder of [`crate::features`]. Storage, compare-and-set, references,
//! numbers, routing, sealing, events, audit, roles, the API and the command line follow from that.
//!
//! A record's body is JSON. It is validated and normalized before it is proposed, and stored verbatim, so replicas of
//! different versions store the same bytes. Fields at their default are omitted: a record needs a field's feature
//! level only when it uses that field.

use std::fmt;
use std::sync::LazyLock;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::{Check, Destination, Entry, Objection, Warnings};
use crate::command::{Object, Refusal};
use crate::ids::{Number, UserId};
use crate::records::Role;

mod assignment;
mod command;
pub(crate) mod deadline;
mod device_options;
mod domain;
pub(crate) mod field;
mod iax2_secret;
mod profile;
pub(crate) mod rules;
mod schema;
mod secrets;
#[cfg(test)]
pub(crate) mod tests;

pub use assignment::Assignment;
pub(crate) use command::level_of;
pub use command::{RecordChange, RecordCommand};
pub use device_options::DeviceOptions;
pub use domain::Domain;
pub use field::{Body, Field, FieldType, Input, InvalidField, Need, SetBy};
pub use iax2_secret::Iax2Secret;
pub use profile::Profile;
pub use schema::{Links, Schema};
pub use secrets::REDACTED;

pub use crate::features::class::Class;
pub use crate::features::codes::{FeatureCodes, UserOptions};
pub use crate::features::group::Group;
pub use crate::features::inbound::InboundRoute;
pub use crate::features::music::Music;
pub use crate::features::outbound::OutboundRoute;
pub use crate::features::parking::ParkingLot;
pub use crate::features::pickup::PickupGroup;
pub use crate::features::queue::Queue;
pub use crate::features::room::Room;
pub use crate::features::schedule::Schedule;
pub use crate::features::sound::Sound;
pub use crate::features::trunk::{Provider, Trunk};
pub use crate::features::voicemail::{Greeting, Mailbox, SmtpServer, VoiceMessage, VoicemailReceipts};

static REGISTRY: LazyLock<Vec<Schema>> = LazyLock::new(crate::features::registry);

/// Every kind.
#[must_use]
pub fn all() -> &'static [Schema] {
    &REGISTRY
}

/// The kind with this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Schema> {
    all().iter().find(|schema| schema.name == name)
}

/// A kind of record: a struct with `#[serde(default, deny_unknown_fields)]`.
///
/// Its name, its defaults, and what [`Kind::references`] and [`Kind::numbers`] return for a stored body are frozen.
pub trait Kind: Serialize + DeserializeOwned + Default + 'static {
    /// Identifies the kind in the store, the log and the API, and is its noun on the command line.
    const NAME: &'static str;
    /// What its records are, in one line.
    const HELP: &'static str;
    /// The roles that may read and write it.
    const ACCESS: Access;
    /// One entry for each field of the struct.
    const FIELDS: &'static [Field];
    /// A valid, normalized body that sets every field.
    const EXAMPLE: &'static str;
    /// Makes it a companion: each record extends the user or device with the same id, and is deleted with it.
    const OWNER: Option<Owner> = None;
    /// Lets a node write it in its own name, for what users do from their phones.
    const NODE_WRITABLE: bool = false;
    /// Marks the nodes' own bookkeeping: they write it without audit entries, and the help omits its commands.
    const INTERNAL: bool = false;
    /// How a call enters one of its records.
    const ENTRY: Option<Entry> = None;

    /// The id that `text` stands for, if the kind's ids have several spellings.
    #[must_use]
    fn canonical_id(_text: &str) -> Option<String> {
        None
    }

    /// Checks a record before it is proposed. Never called during apply, so rules may change between versions.
    /// Secret fields may be sealed here: their rule is given to [`Field::secret`].
    ///
    /// # Errors
    /// The first invalid field.
    fn validate(&self) -> Result<(), InvalidField>;

    /// What must exist, and cannot be deleted, while this record exists.
    fn references(&self) -> Vec<RecordRef> {
        Vec::new()
    }

    /// The numbers that lead to this record and to nothing else.
    fn numbers(&self) -> Vec<Number> {
        Vec::new()
    }

    /// Texts that no other record may have, and by whose prefixes this one is found. Frozen like its numbers. Each
    /// contains a `|`, and names the conflict in a refusal without it.
    fn keys(&self) -> Vec<String> {
        Vec::new()
    }

    /// Where this record can send a call. The checks for dead ends, loops and deletions follow from it.
    fn destinations(&self) -> Vec<Destination> {
        Vec::new()
    }

    /// Why the record is refused in view of the rest of the map. Like [`Kind::validate`], never called during apply.
    ///
    /// # Errors
    /// If the store fails.
    fn objection(&self, _check: &Check<'_>) -> Objection {
        Ok(None)
    }

    /// Why the record cannot work as the map is now. Unlike an objection, a later change of something else can fix it.
    ///
    /// # Errors
    /// If the store fails.
    fn warnings(&self, _check: &Check<'_>) -> Warnings {
        Ok(Vec::new())
    }

    /// The feature level that its values need beyond that of its fields.
    fn level(&self) -> u32 {
        0
    }
}

/// The least roles for a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Access {
    /// For get, list and watch, without secret fields.
    pub read: Role,
    /// For put and delete.
    pub write: Role,
}

/// The built-in objects that a record can extend or reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Owner {
    /// A user.
    User,
    /// A device.
    Device,
}

impl Owner {
    /// Its name in a [`RecordRef`].
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Device => "device",
        }
    }

    /// A reference to the user or device with this id.
    #[must_use]
    pub fn reference(self, id: &str) -> RecordRef {
        RecordRef::new(self.name(), id)
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        [Self::User, Self::Device]
            .into_iter()
            .find(|owner| owner.name() == name)
    }
}

/// Names a record, a user or a device.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct RecordRef {
    /// A [`Kind::NAME`] or an [`Owner::name`].
    pub kind: &'static str,
    /// The id within that kind.
    pub id: String,
}

const KEY_PREFIX: &str = "record/";
pub(crate) const ID_RULE: &str = "use 1 to 40 of A-Z a-z 0-9 . _ - beginning with a letter or a digit";

pub(crate) fn is_id(text: &str) -> bool {
    UserId::try_from(text.to_owned()).is_ok()
}

impl RecordRef {
    pub(crate) fn new(kind: &'static str, id: &str) -> Self {
        Self {
            kind,
            id: id.to_owned(),
        }
    }

    /// `record/<kind>/<id>`: its key in tables, commands, events and refusals. Frozen.
    pub(crate) fn key(&self) -> String {
        format!("{KEY_PREFIX}{}/{}", self.kind, self.id)
    }

    pub(crate) fn from_key(key: &str) -> Option<Self> {
        let (kind, id) = key.strip_prefix(KEY_PREFIX)?.split_once('/')?;
        let kind = named(kind)
            .map(|schema| schema.name)
            .or(Owner::named(kind).map(Owner::name))?;
        Some(Self::new(kind, id))
    }

    pub(crate) fn object(&self) -> Object {
        Object::Setting(self.key())
    }

    pub(crate) fn invalid(&self, InvalidField { field, why }: InvalidField) -> Refusal {
        Refusal::Invalid {
            object: self.object(),
            field,
            why,
        }
    }
}

impl fmt::Display for RecordRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, field::printable(&self.id))
    }
}
