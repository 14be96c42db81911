//! Between the nodes: gRPC as `peer.proto` says.
//!
//! Each pair of nodes has four connections in each direction, so that nothing waits behind something else: log
//! entries, heartbeats and votes, snapshots, and what clients asked for.

mod append;
mod caller;
mod channels;
mod commits;
mod confirmed;
mod network;
mod report;
mod send;
mod server;

pub(crate) use caller::{Badge, PROTOCOL, REMOVED, check_vote};
pub(crate) use channels::{Channels, Client, Lane, describe_failure, dial, never_sent};
pub(crate) use confirmed::LOST;
pub(crate) use network::Network;
pub(crate) use report::{Conclusion, Report};
pub(crate) use server::{core_stopped, serve};

/// No other message is larger. Log entries are at most 1 MiB, and a message carries about 2 MiB of them.
const LARGEST_MESSAGE: usize = 8 << 20;
/// The limit for the leader's answer to a forwarded batch, whose size is up to the state machine.
pub(crate) const LARGEST_REPLIES: usize = 256 << 20;
