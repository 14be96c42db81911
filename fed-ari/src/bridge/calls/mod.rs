//! Cancels and reroutes calls that were sent where they cannot be answered.

pub(super) mod legs;
pub(super) mod moved;
pub(super) mod node_down;
pub(super) mod unresponsive;
