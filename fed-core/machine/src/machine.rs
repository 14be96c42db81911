//! A replicated state machine in general: what a machine is, and the applier that runs its commands.
//!
//! Nothing here names a user or a device. The applier gives each request one effect however often it is
//! retried, a revision to each command that changes something, and keeps a hash of the whole state that is the
//! same on every replica that applied the same log, whatever the sizes of the batches.

use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ids::{ClientId, NodeId, Revision, SessionId};
use crate::kv::{ReadStore, StoreError, WriteStore};

mod apply;
mod ledger;
mod requests;

pub use apply::{apply_batch, apply_hashed};
pub use ledger::{recomputed_state_hash, replies_hash, revision, state_hash};
pub use requests::{CLIENTS, LastRequest, WINDOW};

/// The replicated state machine: how a command changes tables of bytes.
///
/// Only [`apply`](Self::apply) and [`forgotten`](Self::forgotten) are required. The other methods add sessions, rolling
/// upgrades and member permissions.
///
/// Commands and replies are stored with bincode, so their types may only gain enum variants at the end. bincode is not
/// self-describing: it cannot represent `serde_json::Value`, `#[serde(flatten)]`, `skip_serializing_if`, or untagged and
/// internally tagged enums. Such a command is refused before it reaches the log. Such a reply reaches only a proposer
/// at the leader.
pub trait Machine: Send + Sync + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned + Clone + Send + Sync + Debug + 'static;
    /// The result of a command. A refusal is a reply, not an error.
    type Reply: Serialize + DeserializeOwned + Clone + Send + Sync + Debug + 'static;
    /// A change, as watchers receive it.
    type Event: Serialize + DeserializeOwned + Clone + Send + Sync + Debug + 'static;

    /// Applies `command` to `store`. It must be deterministic: no clock, randomness or hash map order. A replica whose
    /// tables differ from the majority's is stopped.
    ///
    /// `revision` is the state's revision after this command, if it writes anything. Only tables from 16 on may be
    /// written. The events of a command that writes nothing are dropped.
    ///
    /// # Errors
    /// Only pass on the store's errors, and refuse an invalid command with a reply. An error or a panic stops every
    /// node, again at each start, until they run a program that can apply the command.
    fn apply(
        &self,
        revision: Revision,
        command: Self::Command,
        store: &mut dyn WriteStore,
        events: &mut Vec<Self::Event>,
    ) -> Result<Self::Reply, StoreError>;

    /// The reply to a retried request whose first reply is no longer available: its client has sent [`WINDOW`] later
    /// requests, or the reply could not be stored. The command is not applied again.
    fn forgotten(&self) -> Self::Reply;

    /// Whether the command cannot grow the state, and is therefore accepted on a nearly full disk. Default: `false`.
    fn shrinks(&self, _command: &Self::Command) -> bool {
        false
    }

    /// The feature level that `command` needs. Give a new kind of command a higher one: it is refused until every
    /// member supports that level. Default: 1.
    fn level_of(&self, _command: &Self::Command) -> u32 {
        1
    }

    /// The highest feature level that this program understands.
    fn newest_level(&self) -> u32 {
        1
    }

    /// Whether the state must be migrated, by ordinary commands, before the feature level may rise above `level`. The
    /// leader keeps the level until this is false, so a crash or a restore cannot skip a migration. By default, never.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    fn needs_migration(&self, _level: u32, _store: &dyn ReadStore) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Authorizes a command that the member `from` forwards to the leader, given the leader's feature level and state.
    /// By default, all are allowed.
    ///
    /// # Errors
    /// The reason, which the proposer receives.
    fn may_propose(
        &self,
        _from: NodeId,
        _level: u32,
        _store: &dyn ReadStore,
        _command: &Self::Command,
    ) -> Result<(), String> {
        Ok(())
    }

    /// Authorizes a keep-alive that the member `from` sends to the leader. By default, all are allowed.
    ///
    /// # Errors
    /// The reason, which that member receives.
    fn may_keep(&self, _from: NodeId, _session: SessionId, _store: &dyn ReadStore) -> Result<(), String> {
        Ok(())
    }

    /// The sessions open in `store`, which the leader expires without keep-alives. By default there are none.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    fn open_sessions(&self, _store: &dyn ReadStore) -> Result<Vec<SessionId>, StoreError> {
        Ok(Vec::new())
    }

    /// Whether `session` is open. Called for each keep-alive; the default reads all open sessions.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    fn is_open(&self, session: SessionId, store: &dyn ReadStore) -> Result<bool, StoreError> {
        Ok(self.open_sessions(store)?.contains(&session))
    }

    /// The command that ends an expired session. It must be harmless if the session has already ended.
    ///
    /// # Panics
    /// The default does. It is only called for a session that [`open_sessions`](Self::open_sessions) returns, so
    /// implement both or neither.
    fn end_session(&self, session: SessionId) -> Self::Command {
        panic!("session {session} has expired, but this Machine implements open_sessions without end_session")
    }
}

/// A command with its request id, under which it can be retried without a second effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request<C> {
    /// The client: one random id per process.
    pub client: ClientId,
    /// The number of this request among the client's: increasing, the same in every retry.
    pub sequence: u64,
    /// The command.
    pub command: C,
}

/// What became of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome<R, E> {
    /// The machine's reply.
    pub reply: R,
    /// The revision of the map after this command; the events carry it. For a duplicate, that of the first time.
    pub revision: Revision,
    /// What changed; empty for a duplicate and for a command that wrote nothing.
    pub events: Vec<E>,
    /// Whether the request had been applied before: the reply is the one given then.
    pub duplicate: bool,
}

/// What became of the requests of a batch, in their order.
pub type Outcomes<M> = Vec<Outcome<<M as Machine>::Reply, <M as Machine>::Event>>;
