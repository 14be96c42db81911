//! An embedded Raft cluster library: a replicated state machine on RocksDB, with reads, watch and sessions.
//!
//! Bring a [`Machine`]; this crate replicates it. Every node has the whole state on
//! its own disk, takes commands and reads, and answers them as if there were one copy.
//!
//! [`Cluster`] is the handle; [`Config`] says how a node runs; `DESIGN.md` in the crate's folder says why it
//! is built the way it is.

// The layers, lowest first. Each uses only those before it; `tests/cluster/layers.rs` checks that.
mod platform;

pub mod security;

mod base;

mod protocol;

mod storage;

mod transport;

mod consensus;

mod client;

mod membership;

mod cluster;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
#[path = "../../tests/fuzz/mod.rs"]
mod fuzzing;
#[cfg(feature = "planted-bugs")]
pub mod planted;
#[cfg(feature = "simulation")]
pub mod simulation;

/// The example in the README, compiled and run.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// What a machine is written against. The crate `fed-core` has them; a program needs no other crate than this one.
pub use fed_core::ids::{ClientId, NodeId, Revision, SessionId};
pub use fed_core::kv::{ReadStore, StoreError, Table, WriteStore};
pub use fed_core::machine::{Machine, Request};

pub use base::config::{Config, OnFailure};
pub use base::error::{BackupError, ConfigError, KeepAliveError, MembersError, ProposeError, ReadError, StartError};
pub use base::faults::Faults;
pub use client::ask::{Answerer, AskError, Relay};
pub use client::read::Consistency;
pub use cluster::Cluster;
pub use cluster::status::Status;
pub use consensus::members::{Member, Role};
pub use membership::audit::{Notice, Scribe};
pub use membership::join::Application;
pub use membership::join_policy::{Doorkeeper, Turned};
pub use membership::order::{MembersChange, MembersOrder};
pub use membership::placement::ZoneOf;
pub use membership::tolerance::can_lose;
pub use protocol::batch::Proposed;
pub use security::ClusterId;
pub use storage::backup::{Backup, BackupInfo, Restored, restore};
pub use storage::identity::{Identity, inspect};
pub use storage::recover::{GivenUp, Recovery, plan_recovery, recover};
pub use storage::state::Snapshot;
pub use storage::watch::{Watch, WatchItem};
