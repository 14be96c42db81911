//! An embeddable Raft cluster: a replicated state machine on RocksDB, with linearizable reads, watches and sessions.
//!
//! Implement [`Machine`], create a data directory with [`Cluster::init`] or [`Cluster::join`], and call
//! [`Cluster::start`]. Every node holds a full replica and accepts reads and writes. The page of [`Cluster`] groups its
//! methods by task, with an example for each.
//!
//! | Task | Items |
//! | --- | --- |
//! | Define the state machine | [`Machine`], [`ReadStore`], [`WriteStore`], [`Table`] |
//! | Start and stop | [`Config`], [`Hooks`], [`OnFailure`], [`StartError`] |
//! | Write | [`Cluster::propose`], [`Request`], [`Proposed`], [`ProposeError`] |
//! | Read and watch | [`Cluster::read`], [`Consistency`], [`Snapshot`], [`Watch`] |
//! | Detect dead clients | [`Cluster::hold_session`], [`SessionId`] |
//! | Change the membership | [`MembersChange`], [`Doorkeeper`] (join policy), [`Scribe`] (audit hook) |
//! | Monitor | [`Cluster::status`], [`Cluster::metrics`] |
//! | Back up | [`Cluster::backup`], [`Backup`], [`restore`] |
//! | Repair a stopped node | [`set_peer_addresses`], [`divergence`], [`read_stopped`], [`recover`] |
//! | Encrypt and authenticate | [`security`] |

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

// A program with its own state machine needs no dependency on `fed-core`.
pub use fed_machine::ids::{ClientId, NodeId, Revision, SessionId};
pub use fed_machine::kv::{ReadStore, StoreError, Table, WriteStore};
pub use fed_machine::machine::{Machine, Request};

pub use base::config::{Config, OnFailure};
pub use base::error::{BackupError, ConfigError, KeepAliveError, MembersError, ProposeError, ReadError, StartError};
pub use base::faults::Faults;
pub use base::lifecycle::BeforeExit;
pub use client::ask::{Answerer, AskError, Relay};
pub use client::read::Consistency;
pub use cluster::Cluster;
pub use cluster::hooks::Hooks;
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
pub use storage::offline::{divergence, read_stopped, set_peer_addresses};
pub use storage::recover::{GivenUp, Recovery, plan_recovery, recover};
pub use storage::state::Snapshot;
pub use storage::watch::{Watch, WatchItem};
