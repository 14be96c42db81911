//! Writes, reads, watches, sessions and backups.

use std::sync::Arc;
use std::time::Duration;

use fed_machine::ids::{Revision, SessionId};
use fed_machine::machine::{Machine, Request};

use crate::base::error::{BackupError, KeepAliveError, ProposeError, ReadError};
use crate::client::read::Consistency;
use crate::cluster::Cluster;
use crate::protocol::batch::Proposed;
use crate::storage::backup::Backup;
use crate::storage::state::Snapshot;
use crate::storage::watch::Watch;

/// # Writing
///
/// Any node accepts a command, and forwards it to the leader.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine<Command = String>>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// match node.propose("a command".to_owned()).await {
///     Ok(done) => println!("{:?} at revision {}", done.reply, done.revision),
///     Err(ProposeError::OutcomeUnknown { why }) => println!("it may have been applied: {why}"),
///     Err(error) => println!("it was not applied: {error}"),
/// }
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// Waits until the command is committed and applied. Every later linearizable read sees it. It is retried under one
    /// request id for [`propose_timeout`](crate::Config::propose_timeout), so it has at most one effect.
    ///
    /// # Errors
    /// Only after [`ProposeError::OutcomeUnknown`] may the command have been applied.
    pub async fn propose(&self, command: M::Command) -> Result<Proposed<M::Reply>, ProposeError> {
        let within = self.node.engine.config.propose_timeout;
        self.node.proposer.propose(command, within).await
    }

    /// Proposes commands in order, in as few log entries as possible. They are not a transaction.
    ///
    /// # Errors
    /// As for [`propose`](Self::propose). If only the first commands were applied, the outcome is reported as unknown.
    pub async fn propose_many(&self, commands: Vec<M::Command>) -> Result<Vec<Proposed<M::Reply>>, ProposeError> {
        let within = self.node.engine.config.propose_timeout;
        self.node.proposer.propose_many(commands, within).await
    }

    /// Proposes a command under the caller's own request id, retrying for up to `within`. Repeating the id, at any node,
    /// has no second effect and returns the first reply, marked as a [`duplicate`](Proposed::duplicate).
    ///
    /// The cluster remembers the last 4,096 sequence numbers of a client; an older one gets [`Machine::forgotten`]. It
    /// remembers 10,000 clients, and then evicts the earliest, whose retries would be applied again. Use one
    /// [`ClientId`](crate::ClientId) per process.
    ///
    /// # Errors
    /// As for [`propose`](Self::propose).
    pub async fn propose_request(
        &self,
        request: Request<M::Command>,
        within: Duration,
    ) -> Result<Proposed<M::Reply>, ProposeError> {
        self.node.proposer.propose_request(request, within).await
    }

    /// The configured [`propose_timeout`](crate::Config::propose_timeout).
    #[must_use]
    pub fn propose_timeout(&self) -> Duration {
        self.node.engine.config.propose_timeout
    }
}

/// # Reading
///
/// A read returns a [`Snapshot`] of the whole state, which implements [`ReadStore`](crate::ReadStore).
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// let state = node.read(Consistency::Linearizable, Duration::from_secs(2)).await?;
/// let value = state.get(Table(16), b"key")?;
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// The state with the given consistency, waiting for up to `within`.
    ///
    /// # Errors
    /// [`ReadError::NoQuorum`] or [`ReadError::CatchingUp`] for a linearizable read; [`ReadError::Behind`] if a revision is
    /// not reached.
    pub async fn read(&self, consistency: Consistency, within: Duration) -> Result<Snapshot, ReadError> {
        self.node.reads.read(consistency, within).await
    }

    /// The local replica, which may be stale. It never waits.
    #[must_use]
    pub fn local(&self) -> Snapshot {
        self.node.reads.local()
    }

    /// The revision of the local replica. Cheaper than [`local`](Self::local).
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.node.engine.state.revision()
    }

    /// The local replica, once it has applied every commit that the leader has announced here. It sends no request, so it
    /// is not linearizable.
    ///
    /// # Errors
    /// [`ReadError::NoQuorum`] if no commit was announced since the start; [`ReadError::CatchingUp`] after `within`.
    pub async fn caught_up(&self, within: Duration) -> Result<Snapshot, ReadError> {
        self.node.reads.caught_up(within).await
    }
}

/// # Watching
///
/// To keep a cache, fill it from a snapshot and watch from that revision.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// let state = node.local();
/// let mut watch = node.watch(state.revision());
/// while let Some(item) = watch.next().await {
///     match item {
///         WatchItem::Events { revision, events } => println!("{revision}: {events:?}"),
///         WatchItem::Compacted { .. } => println!("too far behind: start again from a snapshot"),
///         WatchItem::Progress(_) | WatchItem::Stopped { .. } => {}
///     }
/// }
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// The events after a revision, in order, without gaps or duplicates. Resume from [`Watch::position`] at any node.
    ///
    /// A node keeps recent events in memory, from its own start on and up to [`watch_events`](crate::Config::watch_events)
    /// and [`watch_bytes`](crate::Config::watch_bytes). An earlier revision gets
    /// [`WatchItem::Compacted`](crate::WatchItem::Compacted).
    #[must_use]
    pub fn watch(&self, after: Revision) -> Watch<M::Event> {
        Watch::new(self.node.engine.state.hub.clone(), after, None)
    }

    /// [`watch`](Self::watch) for the events that pass `filter`, without progress items. Other events do not wake it, so
    /// read it only with [`Watch::next`]. The filter runs inside apply, and must not block or panic.
    #[doc(hidden)]
    #[must_use]
    pub fn watch_only(
        &self,
        after: Revision,
        filter: impl Fn(&M::Event) -> bool + Send + Sync + 'static,
    ) -> Watch<M::Event> {
        Watch::new(self.node.engine.state.hub.clone(), after, Some(Arc::new(filter)))
    }
}

/// # Sessions
///
/// A session is a lease. The machine opens it with a command of its own, and lists it in [`Machine::open_sessions`].
/// Without keep-alives, the leader proposes [`Machine::end_session`].
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>, session: SessionId) -> Result<(), Box<dyn std::error::Error>> {
/// let holder = tokio::spawn(node.clone().hold_session(session));
/// // Lets the session expire.
/// holder.abort();
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// Renews the session at the leader, and returns its time to live.
    ///
    /// # Errors
    /// [`KeepAliveError::Ended`] if it has ended; after [`KeepAliveError::NoLeader`] it may still be open.
    pub async fn keep_alive(&self, session: SessionId) -> Result<Duration, KeepAliveError> {
        self.node.sessions.keep_alive(session).await
    }

    /// Sends keep-alives until the session ends or the node stops, and returns which it was.
    pub async fn hold_session(self, session: SessionId) -> KeepAliveError {
        loop {
            let pause = match self.keep_alive(session).await {
                Ok(ttl) => ttl / 3,
                Err(KeepAliveError::NoLeader(_)) => Duration::from_millis(50),
                Err(error) => return error,
            };
            tokio::time::sleep(pause).await;
        }
    }
}

/// # Backups
///
/// [`restore`](crate::restore) creates a new cluster from a backup.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// node.read(Consistency::Linearizable, Duration::from_secs(2)).await?;
/// let backup = node.backup("/var/lib/app-backup".as_ref()).await?;
/// println!("copy these files: {:?}", backup.info().files);
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// Writes the local replica durably to `folder`, which must not exist while its parent does. On the data folder's file
    /// system it consists of hard links. Writes continue meanwhile. After a linearizable read, it includes everything
    /// acknowledged before.
    ///
    /// # Errors
    /// [`BackupError`]; the folder's content is then unusable.
    pub async fn backup(&self, folder: &std::path::Path) -> Result<Backup, BackupError> {
        let engine = &self.node.engine;
        if engine.life.is_closing() {
            return Err(BackupError::Stopped(engine.life.reason()));
        }
        crate::storage::backup::create(engine.state.clone(), folder).await
    }
}
