//! An embedded Raft cluster library: a replicated state machine on RocksDB, with reads, watch and sessions.
//!
//! Bring a [`Machine`]; this crate replicates it. Every node has the whole state on
//! its own disk, takes commands and reads, and answers them as if there were one copy.
//!
//! [`Cluster`] is the handle; [`Config`] says how a node runs; `DESIGN.md` in the crate's folder says why it
//! is built the way it is.

mod ask;
mod backup;
mod batch;
mod cluster;
mod config;
mod disk;
mod distance;
mod doorkeeper;
mod error;
#[cfg(test)]
#[path = "../../tests/fuzz/mod.rs"]
mod fuzzing;
mod health;
mod identity;
mod join;
mod lag;
mod lanes;
mod log;
mod members;
mod metrics;
mod node;
mod placement;
#[cfg(feature = "planted-bugs")]
pub mod planted;
mod platform;
mod propose;
mod raft;
mod raise;
mod reach;
mod read;
mod recover;
mod scribe;
pub mod security;
mod session;
mod shut_out;
#[cfg(feature = "simulation")]
pub mod simulation;
mod start;
mod state;
mod status;
mod timers;
mod tolerance;
mod transport;
mod upkeep;
mod watch;
#[cfg(feature = "simulation")]
mod witness;

/// The example in the README, compiled and run.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// What a machine is written against. The crate `fed-core` has them; a program needs no other crate than this one.
pub use fed_core::ids::{ClientId, NodeId, Revision, SessionId};
pub use fed_core::kv::{ReadStore, StoreError, Table, WriteStore};
pub use fed_core::machine::{Machine, Request};

pub use ask::{Answerer, AskError, Relay};
pub use backup::{Backup, BackupInfo, Restored, restore};
pub use batch::Proposed;
pub use cluster::Cluster;
pub use config::{Config, OnFailure};
pub use disk::Faults;
pub use doorkeeper::{Doorkeeper, Turned};
pub use error::{BackupError, ConfigError, KeepAliveError, MembersError, ProposeError, ReadError, StartError};
pub use identity::{ClusterId, Identity, inspect};
pub use join::Application;
pub use placement::ZoneOf;
pub use read::Consistency;
pub use recover::{GivenUp, Recovery, plan_recovery, recover};
pub use scribe::{Notice, Scribe};
pub use state::Snapshot;
pub use status::{Member, MembersChange, MembersOrder, Role, Status};
pub use tolerance::can_lose;
pub use watch::{Watch, WatchItem};
