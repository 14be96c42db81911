//! Decisions for the telephone services: classes, feature codes, ring groups, queues, rooms and mailboxes.
//!
//! [`plan`] is [`route`](crate::route::route) with services. A service is a final stage of the plan; see
//! [`ServiceCall`].

use crate::ids::{DeviceId, NodeId, UserId};
use crate::route::Caller;

mod class;
mod code;
mod hosting;
mod loops;
mod mailbox;
mod pattern;
mod service;
mod settings;
mod text;

pub use crate::route::decide::plan;
pub use class::{
    DEFAULT_EMERGENCY_NUMBERS, DEFAULT_EMERGENCY_PROGRESS_TIMEOUT, EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT,
    Feature, Verdict, admit, class_of, emergency_numbers, permits,
};
pub(crate) use class::{may_forward, user_of};
pub(crate) use code::Code;
pub use hosting::{CAPABILITY, hosts, logged_in};
pub use loops::find_loop;
pub use mailbox::has_mailbox;
pub use pattern::{Pattern, Patterns};
pub use service::{Service, ServiceCall};
pub use settings::{ChangeError, change};
pub use text::{Undeliverable, route_text};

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
    /// The node is cut off; see [`route_alone`](crate::route::route_alone).
    pub isolated: bool,
    /// Whether the dialplan can run services. If not, the plan only rings.
    pub services: bool,
    /// The state that is not in the map, if it is known.
    pub live: Option<&'a dyn Live>,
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
            isolated: false,
            services: true,
            live: None,
        }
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
    /// The queue with this number did not serve the call.
    Overflow,
    /// An inbound route chose it for a call from a provider.
    Inbound,
}

/// State that changes with every call, and is therefore not in the map.
pub trait Live {
    /// The calls that the user has placed or answered, anywhere, without the one being decided.
    fn calls(&self, user: &UserId) -> usize;

    /// How many calls a round-robin group had before this one.
    fn turn(&self, group: &str) -> usize;
}
