//! The SQLite file from which Asterisk loads devices on demand. fed-node is its only writer.
//!
//! `bridge/provision/realtime` fills it, and `stanzas/realtime.rs` points Asterisk at it.

mod store;
pub(crate) mod tables;
#[cfg(test)]
mod tests;

pub use store::{DatabaseError, Store};
pub(crate) use tables::Row;

/// An endpoint and aor that exist only in the file. An Asterisk that has them is in realtime mode.
pub(crate) const CANARY: &str = "fed-realtime";
