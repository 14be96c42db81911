//! Keeps the map's bindings and Asterisk's contacts in agreement.
//!
//! `state` is a pure state machine per device and makes every decision. `queue` holds those machines and schedules
//! their checks. `worker` feeds them events and performs their effects; `resync` runs the checks in batches.

mod backlog;
mod contact_list;
pub(super) mod drift;
mod peers;
mod queue;
pub(super) mod resync;
mod sources;
mod state;
mod takeover;
#[cfg(test)]
mod tests;
mod untracked;
pub(super) mod watermark;
mod worker;

pub(super) use contact_list::list_all;
pub use worker::Heard;
pub(super) use worker::Registrations;
