//! The released paths of the decisions for calls to and from providers.

pub use crate::call::actor::authorize;
pub use crate::call::{Destination, LocalTime};
pub use crate::features::inbound::Inbound;
pub use crate::features::outbound::{Attempt, Outbound, emergency_routes};
pub use crate::features::trunk::{Servers, objection, outbound_patterns, outbound_regex};
