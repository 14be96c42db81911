//! What every call feature builds on: destinations, the typed [`Plan`] and its planner, who may place a call, and the
//! checks of records that name each other.
//!
//! The dialplan, the redirect server, Kamailio and `route --explain` each render the same [`Plan`].

pub(crate) mod actor;
mod check;
mod destination;
mod flow;
pub(crate) mod hosting;
pub(crate) mod hours;
pub(crate) mod loops;
pub(crate) mod national;
pub(crate) mod pattern;
mod plan;
pub(crate) mod planner;
pub(crate) mod service;
pub(crate) mod stages;

pub use actor::Diversions;
pub use check::{Check, Checker, Objection, RESERVED_NAMES, Warnings};
pub use destination::Destination;
pub use flow::Flow;
pub use hours::{Clock, LocalTime};
pub use plan::{Action, Plan, Step};
pub use planner::Entry;
pub(crate) use planner::{Decided, Follows, Planner, Reach};

use crate::ids::{DeviceId, NodeId, UserId};
use crate::route::Caller;

/// A call to decide.
#[derive(Clone)]
#[non_exhaustive]
pub struct Call<'a> {
    /// The node that decides.
    pub here: NodeId,
    /// The calling party.
    pub caller: &'a Caller,
    /// The number or name.
    pub dialled: &'a str,
    /// How the call came to that number.
    pub origin: Origin,
    /// The device that dialled, forwarded or transferred. Its user's class applies.
    pub actor: Option<DeviceId>,
    /// The address from which the actor has called, if its registrations are at several sites.
    pub address: Option<std::net::IpAddr>,
    /// The node is cut off; see [`route_alone`](crate::route::route_alone).
    pub isolated: bool,
    /// Whether the dialplan can run services. If not, the plan only rings.
    pub services: bool,
    /// Whether a mailbox may take the unanswered call. Not if others ring for the same caller, as in a group.
    pub mailboxes: bool,
    /// The state that is not in the map, if it is known.
    pub live: Option<&'a dyn Live>,
    /// Whether the caller shows no number.
    pub withheld: bool,
    /// The caller's number as the provider sent it, if a trunk has rewritten it. Blocklists match both forms.
    pub received: Option<&'a str>,
    /// Whether the call is entering the federation, so that the blocklists apply.
    pub is_new: bool,
    /// Whether the plan is only shown. It then also explains what routing does not decide.
    pub is_dry_run: bool,
}

impl<'a> Call<'a> {
    /// A call that the caller dialled, at a node with a quorum and with services.
    #[must_use]
    pub fn new(here: NodeId, caller: &'a Caller, dialled: &'a str) -> Self {
        Self {
            here,
            caller,
            dialled,
            origin: Origin::Dialled,
            actor: caller.device.clone(),
            address: None,
            isolated: false,
            services: true,
            mailboxes: true,
            live: None,
            withheld: false,
            received: None,
            is_new: true,
            is_dry_run: false,
        }
    }

    pub(crate) fn local_time(&self, zone: &str) -> Option<LocalTime> {
        self.live?.local_time(zone)
    }
}

/// How a call came to its number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// The caller dialled it.
    #[default]
    Dialled,
    /// A phone forwarded the call.
    Forwarded,
    /// A phone transferred the call.
    Transferred,
    /// A queue calls a member, whose forwards and mailbox do not apply.
    Queue,
    /// A queue did not serve the call. [`Call::dialled`] is its number, or its text as a [`Destination`].
    Overflow,
    /// An inbound route or a menu chose it. [`Call::dialled`] is then the text of a [`Destination`].
    Inbound,
}

/// State that changes with every call, and is therefore not in the map.
pub trait Live {
    /// The calls that the user has placed or answered, anywhere, without the one being decided.
    fn calls(&self, user: &UserId) -> usize;

    /// How many calls a round-robin group had before this one.
    fn turn(&self, group: &str) -> usize;

    /// The time in an IANA time zone. Without it, opening hours count as open.
    fn local_time(&self, _zone: &str) -> Option<LocalTime> {
        None
    }

    /// The node that holds a floating address, which the map learns only as its bindings follow.
    fn holder(&self, _address: std::net::IpAddr) -> Option<NodeId> {
        None
    }
}
