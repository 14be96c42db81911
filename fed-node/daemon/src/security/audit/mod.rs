//! Audit entries for events that are not changes of the map.

pub(super) mod membership;
pub(super) mod notes;
pub mod refusals;
