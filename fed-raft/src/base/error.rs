//! What can go wrong, for whom, and what to do about it.

use std::path::PathBuf;
use std::time::Duration;

use fed_machine::ids::{NodeId, Revision, SessionId};
use fed_machine::kv::StoreError;

use crate::security::NodeName;

/// An invalid field of [`Config`](crate::Config).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the setting {field} is invalid: {rule}")]
pub struct ConfigError {
    /// The field.
    pub field: &'static str,
    /// The constraint that it violates.
    pub rule: &'static str,
}

/// A failure to create or open a data directory, or to start a node.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The directory is empty: call `init` or `join` first.
    #[error("{} is not initialized: create a cluster with `init`, or join one with `join`", .0.display())]
    Empty(PathBuf),
    /// The folder holds a node already.
    #[error("{} already belongs to node {node}: start it, or choose an empty folder", .path.display())]
    Occupied {
        /// The folder.
        path: PathBuf,
        /// Whose it is.
        node: NodeId,
    },
    /// The directory belongs to another node than [`Config::expect_node`](crate::Config::expect_node).
    #[error("{} belongs to node {found}, this is node {expected}: check the data folder", .path.display())]
    OtherNode {
        /// The folder.
        path: PathBuf,
        /// Who should own it.
        expected: NodeId,
        /// Who owns it.
        found: NodeId,
    },
    /// Parts of the folder come from different nodes, clusters or incarnations.
    #[error("{} mixes data from different nodes ({part} belongs to another): restore the whole folder, or empty it \
        and join again", .path.display())]
    Mixed {
        /// The folder.
        path: PathBuf,
        /// Which part does not belong.
        part: &'static str,
    },
    /// The identity exists, but the log or state is missing. The node must join again under a new id.
    #[error("{} belongs to node {node} but its {part} is missing: a node without its data cannot reuse its id \
        (acknowledged changes could be lost). Remove node {node} from the cluster, then join with an empty folder", .path.display())]
    Wiped {
        /// The folder.
        path: PathBuf,
        /// The id in it.
        node: NodeId,
        /// What is missing.
        part: &'static str,
    },
    /// The directory is open in another process, or through a handle, `Snapshot` or `Watch` of a stopped node.
    #[error("{} is in use by another process, or by a `Cluster` handle or `Snapshot` in this one: stop or drop it first", .0.display())]
    InUse(PathBuf),
    /// Written by a newer program.
    #[error("{} is in format {found}; this program reads up to {known}: use version {needs} or later", .path.display())]
    NewerFormat {
        /// The folder.
        path: PathBuf,
        /// The format found.
        found: u32,
        /// The newest format known here.
        known: u32,
        /// The program version that can read it.
        needs: String,
    },
    /// The state has a higher feature level than this program supports.
    #[error("{} uses feature level {found}; this version supports up to {known}: use the version that wrote it, or a later one", .path.display())]
    NewerLevel {
        /// The folder of the state.
        path: PathBuf,
        /// The feature level found.
        found: u32,
        /// The highest one known here.
        known: u32,
    },
    /// A file is corrupt in a way that a crash cannot cause.
    #[error("{}: {what}. Either remove the node from the cluster and let it join again with an empty folder, or, where it is the only one left, restore the state from a backup into a new cluster; an older copy of this folder must not be put back", .path.display())]
    Damaged {
        /// The file or folder.
        path: PathBuf,
        /// What was found.
        what: String,
    },
    /// The peer listener could not bind its address.
    #[error("cannot serve peers on {address}: {source}; choose another address or stop the process that uses it")]
    Listen {
        /// The address.
        address: String,
        /// Why.
        source: std::io::Error,
    },
    /// A file or folder could not be used.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The certificate names another node or cluster.
    #[error("the certificate belongs to {found}, this is {expected}: use the certificate issued for this folder")]
    OtherName {
        /// Whose it should be.
        expected: NodeName,
        /// Whose it is.
        found: NodeName,
    },
    /// The join request failed.
    #[error("joining through {seed} failed: {why}")]
    Join {
        /// The address asked.
        seed: String,
        /// Why.
        why: String,
        /// Whether the cluster rejected it, so that a retry is pointless.
        refused: bool,
    },
    /// An interrupted [`recover`](crate::recover) must be completed first.
    #[error("{}: a recovery was interrupted: run it again to resume", .0.display())]
    Unfinished(PathBuf),
    /// The node has never received a log entry.
    #[error("{} contains no replicated data, so there is nothing to recover. Choose the folder of another survivor", .0.display())]
    NothingToRecover(PathBuf),
    /// The consensus core did not start.
    #[error("the node could not start: {0}")]
    Core(String),
}

/// Why a backup could not be made, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A file of the backup is missing or fails its checksum.
    #[error("{}: the backup is damaged: {what}; use another one", .path.display())]
    Damaged {
        /// The folder of the backup.
        path: PathBuf,
        /// What was found.
        what: String,
    },
    /// The folder for the new cluster, or a file.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The state in it cannot be read.
    #[error("the state of the backup cannot be read: {0}; use another one")]
    Store(#[from] StoreError),
    /// This node is stopping or has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}

/// A proposal that returned no reply. Only after `OutcomeUnknown` can the command have been applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The command may have been applied, or may be applied later. Repeat the same request id to find out.
    #[error("the outcome is unknown: {why}; it may have been applied, check before retrying")]
    OutcomeUnknown {
        /// What happened last.
        why: String,
    },
    /// Certainly not applied: no leader was found in time.
    #[error("no leader was found in time, nothing was changed; is a majority of the nodes up and reachable?")]
    NoLeader,
    /// Certainly not applied: the proposal queue is full.
    #[error("too many requests are waiting, nothing was changed; try again after {} ms", .retry_after.as_millis())]
    Overloaded {
        /// When to try again.
        retry_after: Duration,
    },
    /// Certainly not applied: free space is below [`Config::min_free_bytes`](crate::Config::min_free_bytes), and the
    /// command does not shrink the state.
    #[error("only {free} bytes are free for {}, and writes need {needed}; nothing was changed. Free some space \
        there, or delete unused records", .path.display())]
    LowSpace {
        /// The data folder, of this node or of the leader.
        path: PathBuf,
        /// Bytes free in its file system.
        free: u64,
        /// Bytes that must be.
        needed: u64,
    },
    /// Certainly not applied: larger than a log entry may be.
    #[error("the command takes {bytes} bytes, at most {limit} are allowed; nothing was changed")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// Certainly not applied: the command's feature level is above the cluster's. That rises automatically once all
    /// members support it.
    #[error(
        "the command needs feature level {needed}, the cluster is at {current}; nothing was changed. Upgrade all \
         nodes: the level then rises automatically"
    )]
    FeatureLevel {
        /// The level it needs.
        needed: u32,
        /// The cluster's level, as this node knows it.
        current: u32,
    },
    /// Certainly not applied: the command does not survive encoding and decoding, or the leader rejected it.
    #[error("the command was refused, nothing was changed: {0}")]
    Refused(String),
    /// Certainly not applied: this node is stopping or has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}

/// A read that could not reach the requested consistency.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No quorum confirmed the read in time. [`Consistency::Local`](crate::Consistency::Local) still works.
    #[error("no majority confirmed the read in time; a local read still works, but may be stale")]
    NoQuorum,
    /// A quorum confirmed the read, but this replica did not apply the required entries in time.
    /// [`Consistency::Local`](crate::Consistency::Local) still works.
    #[error("this node did not catch up in time; a local read still works, but is stale")]
    CatchingUp,
    /// Too many reads are pending.
    #[error("too many reads are waiting here; try again after {} ms", .retry_after.as_millis())]
    Overloaded {
        /// When to try again.
        retry_after: Duration,
    },
    /// The revision was not reached here in time.
    #[error("revision {wanted} was not reached here in time, this node is at {reached}")]
    Behind {
        /// The revision asked for.
        wanted: Revision,
        /// Where this node is.
        reached: Revision,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// This node is stopping or has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}

/// A failed keep-alive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeepAliveError {
    /// It has ended; open a new one.
    #[error("session {0} has ended; open a new one")]
    Ended(SessionId),
    /// No leader answered. The session may still be open: try again.
    #[error("no leader answered the keep-alive: {0}")]
    NoLeader(String),
    /// This node is stopping or has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}

/// A failed membership change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// The change was refused; the text says why and what to do.
    #[error("{0}")]
    Refused(String),
    /// No leader was found in time.
    #[error("no leader was found in time; is a majority of the nodes up and reachable?")]
    NoLeader,
    /// The change may have been committed, or may be committed later. Check
    /// [`Status::members`](crate::Status::members).
    #[error("the outcome is unknown: {0}; check the members before retrying")]
    OutcomeUnknown(String),
    /// This node is stopping or has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
}
