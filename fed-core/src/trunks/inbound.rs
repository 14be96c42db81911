//! Calls from providers. The caller chooses only the DID; every destination comes from a record.

use std::fmt;

use super::{Holiday, Hours, Index, LocalTime, Outbound, fill};
use crate::ids::{Number, UserId};
use crate::kinds::{Group, InboundRoute, Kind, Queue, Room};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::resolve;
use crate::services::has_mailbox;

/// Where an inbound route sends a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Destination {
    /// The number or name of a user, device, group, queue or room.
    Internal(String),
    /// `mailbox:USER`.
    Mailbox(String),
    /// `forward:NUMBER`, by the outbound routes.
    Forward(String),
    /// An announcement, outside the opening hours.
    Closed,
}

impl Destination {
    pub(crate) fn parse(text: &str) -> Self {
        match text.split_once(':') {
            Some(("mailbox", user)) => Self::Mailbox(user.to_owned()),
            Some(("forward", number)) => Self::Forward(number.to_owned()),
            _ => Self::Internal(text.to_owned()),
        }
    }

    /// Why a call cannot go there, with the remedy. Feature codes and parking slots are no destinations.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn fault(&self, view: &MapView<'_>) -> Result<Option<String>, StoreError> {
        let (exists, remedy) = match self {
            Self::Closed => return Ok(None),
            Self::Internal(name) => {
                let holder = view.record_of_number(&Number::stored(name.clone()))?;
                let is_service = holder.is_some_and(|to| [Group::NAME, Queue::NAME, Room::NAME].contains(&to.kind));
                let remedy = "use a user or the number of a user, group, queue or room, or else forward:NUMBER";
                (is_service || resolve(view, name)?.is_some(), remedy)
            }
            Self::Mailbox(id) => {
                let user = view.user(&UserId::stored(id.clone()))?;
                (
                    user.map_or(Ok(false), |user| has_mailbox(view, &user.value))?,
                    "see `fed-node voicemail add`",
                )
            }
            Self::Forward(number) => (Outbound::find(view, number)?.is_some(), "add an outbound route for it"),
        };
        Ok((!exists).then(|| format!("{self} cannot be reached: {remedy}")))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Internal(name) => f.write_str(name),
            Self::Mailbox(user) => write!(f, "the mailbox of {user}"),
            Self::Forward(number) => write!(f, "the external number {number}"),
            Self::Closed => f.write_str("an announcement"),
        }
    }
}

/// What an inbound route decides for a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inbound {
    /// The route's id.
    pub id: String,
    /// Whether the call is within the opening hours.
    pub open: bool,
    /// Where it goes, unless that has a [fault](Destination::fault).
    pub to: Destination,
}

impl Inbound {
    /// Decides a call to `did`. `clock` returns the time in a named zone; if it cannot, the route counts as open.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn find(
        view: &MapView<'_>,
        did: &str,
        clock: impl Fn(&str) -> Option<LocalTime>,
    ) -> Result<Option<Self>, StoreError> {
        let Some((_, id)) = Index::Inbound.find(view, did)? else {
            return Ok(None);
        };
        let route: InboundRoute = view.record_or_default(&id)?;
        let open = route
            .time_zone
            .as_deref()
            .and_then(clock)
            .is_none_or(|now| is_open(&route, now));
        let text = if open { Some(route.to) } else { route.closed_to };
        let to = text.map_or(Destination::Closed, |text| {
            Destination::parse(&fill(&text, did).unwrap_or(text))
        });
        Ok(Some(Self { id, open, to }))
    }
}

fn is_open(route: &InboundRoute, now: LocalTime) -> bool {
    let mut hours = route.hours.iter().filter_map(|text| Hours::parse(text));
    let mut holidays = route.holiday.iter().filter_map(|text| Holiday::parse(text));
    (route.hours.is_empty() || hours.any(|hours| hours.contains(now))) && !holidays.any(|day| day.contains(now))
}
