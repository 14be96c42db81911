//! Where a record can send a call: the one type behind forwards, overflows, inbound routes, schedules and menu keys.

use std::fmt;

use super::{Entry, Reach};
use crate::features::outbound::Outbound;
use crate::features::sound::Sound;
use crate::features::voicemail::has_mailbox;
use crate::ids::{Number, UserId};
use crate::kinds::{self, Kind, Owner, RecordRef, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::resolve;

/// The feature level that introduced `announcement:`, `KIND:ID`, and overflows that are not numbers.
pub(super) const LEVEL: u32 = 8;

/// The text of [`Destination::Closed`]. No record stores it.
const CLOSED: &str = "closed:";

/// Where a call is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Destination {
    /// The number or name of a user, a device, or a record such as a queue.
    Internal(String),
    /// `mailbox:USER`.
    Mailbox(String),
    /// `forward:NUMBER`, by the outbound routes.
    Forward(String),
    /// The stock announcement outside the opening hours.
    Closed,
    /// A number in a forward or an overflow: internal, or else external.
    Number(String),
    /// `announcement:SOUND`, which then ends the call.
    Announcement(String),
    /// `KIND:ID`, such as `queue:support`.
    Record(RecordRef),
    /// `phone:DEVICE`, despite forwards and do-not-disturb. No record stores it.
    Phone(String),
    /// `phones:USER`: the same for all devices of a user. `phones:USER:DEVICE` leaves that one out.
    Phones(String),
}

impl Destination {
    /// Reads the text that a record stores, or that [`Destination::text`] returns.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        match text.split_once(':') {
            _ if text == CLOSED => Self::Closed,
            Some(("mailbox", user)) => Self::Mailbox(user.to_owned()),
            Some(("forward", number)) => Self::Forward(number.to_owned()),
            Some(("announcement", sound)) => Self::Announcement(sound.to_owned()),
            Some(("phone", device)) => Self::Phone(device.to_owned()),
            Some(("phones", user)) => Self::Phones(user.to_owned()),
            Some((kind, id)) if let Some(schema) = Self::kinds().find(|name| *name == kind) => {
                Self::Record(RecordRef::new(schema, id))
            }
            _ => Self::Internal(text.to_owned()),
        }
    }

    /// As [`Destination::parse`], but a plain number may also be external.
    pub(crate) fn of_overflow(text: &str) -> Self {
        match Self::parse(text) {
            Self::Internal(number) => Self::Number(number),
            other => other,
        }
    }

    /// The text that names it.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::Internal(name) | Self::Number(name) => name.clone(),
            Self::Mailbox(user) => format!("mailbox:{user}"),
            Self::Forward(number) => format!("forward:{number}"),
            Self::Closed => CLOSED.to_owned(),
            Self::Announcement(sound) => format!("announcement:{sound}"),
            Self::Record(record) => format!("{}:{}", record.kind, record.id),
            Self::Phone(device) => format!("phone:{device}"),
            Self::Phones(user) => format!("phones:{user}"),
        }
    }

    /// The kinds that can be destinations.
    fn kinds() -> impl Iterator<Item = &'static str> {
        let is_open = |entry: Entry| entry.reach != Reach::Internal;
        let schemas = kinds::all()
            .iter()
            .filter(move |schema| schema.entry.is_some_and(is_open));
        schemas.map(|schema| schema.name)
    }

    /// The validation rule for a field that holds a destination.
    pub(crate) fn check(text: &str) -> Result<(), String> {
        match Self::parse(text) {
            Self::Mailbox(id) | Self::Announcement(id) | Self::Record(RecordRef { id, .. }) => rules::id(&id),
            Self::Forward(number) => rules::external_number(&number),
            _ => rules::number(text).map_err(|_| {
                let records: String = Self::kinds().map(|kind| format!("{kind}:NAME, ")).collect();
                format!("use a user, a number, {records}announcement:SOUND, mailbox:USER or forward:NUMBER")
            }),
        }
    }

    /// What the map keeps from being deleted for it. Frozen.
    pub(crate) fn reference(&self) -> Option<RecordRef> {
        match self {
            Self::Mailbox(user) => Some(Owner::User.reference(user)),
            Self::Announcement(sound) => Some(RecordRef::new(Sound::NAME, sound)),
            _ => None,
        }
    }

    pub(crate) fn level(&self) -> u32 {
        if matches!(self, Self::Announcement(_) | Self::Record(_)) {
            LEVEL
        } else {
            0
        }
    }

    pub(crate) fn overflow_level(text: Option<&str>) -> u32 {
        if text.is_some_and(|text| text.contains(':')) {
            LEVEL
        } else {
            0
        }
    }

    /// The user or record that it names. A device counts as neither.
    pub(crate) fn target(&self, view: &MapView<'_>) -> Result<Option<RecordRef>, StoreError> {
        match self {
            Self::Record(record) => Ok(Some(record.clone())),
            Self::Internal(name) | Self::Number(name) => match resolve(view, name)? {
                Some(crate::route::Dialled::User(id)) => Ok(Some(Owner::User.reference(id.as_str()))),
                _ => view.record_of_number(&Number::stored(name.clone())),
            },
            _ => Ok(None),
        }
    }

    /// Why a call cannot go there, with the remedy. Feature codes and parking slots are no destinations.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn fault(&self, view: &MapView<'_>) -> Result<Option<String>, StoreError> {
        let (exists, remedy) = match self {
            // The administrator's dialplan may know the number.
            Self::Closed | Self::Number(_) => return Ok(None),
            // The planner finds nobody registered.
            Self::Phone(_) | Self::Phones(_) => return Ok(None),
            Self::Internal(name) => {
                let holder = view.record_of_number(&Number::stored(name.clone()))?;
                let is_open = holder.is_some_and(|to| Self::kinds().any(|kind| kind == to.kind));
                let remedy = "use a user or the number of a user, group, queue, room or menu, or else forward:NUMBER";
                (is_open || resolve(view, name)?.is_some(), remedy)
            }
            Self::Mailbox(id) => {
                let user = view.user(&UserId::stored(id.clone()))?;
                let exists = user.map_or(Ok(false), |user| has_mailbox(view, &user.value))?;
                (exists, "see `fed-node voicemail add`")
            }
            Self::Forward(number) => (Outbound::find(view, number)?.is_some(), "add an outbound route for it"),
            Self::Announcement(sound) => return Sound::fault(view, sound),
            Self::Record(record) => (view.exists(record)?, "it does not exist"),
        };
        Ok((!exists).then(|| format!("{self} cannot be reached: {remedy}")))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Internal(name) | Self::Number(name) => f.write_str(name),
            Self::Mailbox(user) => write!(f, "the mailbox of {user}"),
            Self::Forward(number) => write!(f, "the external number {number}"),
            Self::Closed => f.write_str("an announcement"),
            Self::Announcement(sound) => write!(f, "the announcement {sound}"),
            Self::Record(record) => record.fmt(f),
            Self::Phone(device) => write!(f, "the device {device}"),
            Self::Phones(user) => write!(f, "the devices of {user}"),
        }
    }
}
