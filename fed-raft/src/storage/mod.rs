//! The data folder: its identity, the Raft log, the state with its events, backups and recovery.

pub(crate) mod backup;
pub(crate) mod identity;
pub(crate) mod log;
pub(crate) mod offline;
pub(crate) mod recover;
pub(crate) mod state;
#[cfg(test)]
mod suite;
pub(crate) mod watch;
