//! The log: entries and the vote, in a database, synced by one thread.
//!
//! - What is acknowledged is on disk: an append's callback and a vote's return come after `fsync`.
//! - All writes go through one write-ahead log in the order they were made, so a synced write implies the ones
//!   before it.
//! - A torn tail is dropped at the start; damage anywhere else refuses the start.
//! - The newest entries are also in memory, so replication and apply do not read the disk.

mod committed;
mod db;
mod fit;
mod recover;
mod store;
mod sync;
mod tail;

pub(crate) use db::failed;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};

use crate::base::error::StartError;
use crate::base::faults::Faults;
use crate::base::metrics::Metrics;
use crate::platform::{Database, DatabaseError, Db};
use crate::protocol::{LogId, Vote};
use crate::storage::identity::Identity;
use sync::{Job, Syncer};
use tail::Tail;

/// Told when the log can no longer be written, with the reason.
pub(crate) type OnFailure = Arc<dyn Fn(String) + Send + Sync>;

/// A handle on the log; clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    inner: Arc<Inner>,
}

struct Inner {
    #[cfg(feature = "simulation")]
    node: u64,
    db: Arc<Db>,
    /// Held for writing while entries change, so that it agrees with the database.
    tail: RwLock<Tail>,
    marks: Mutex<Marks>,
    syncer: Syncer,
    appended: AtomicU64,
    /// See [`LogStore::newest`].
    newest: AtomicU64,
    on_failure: OnFailure,
}

/// What the log knows besides its entries.
#[derive(Debug, Clone, Copy, Default)]
struct Marks {
    vote: Option<Vote>,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// The greatest log id that was ever truncated.
    truncated: Option<LogId>,
    committed: Option<LogId>,
    /// Whether `committed` is newer than in the database: it is written along with the next entries.
    committed_waits: bool,
    /// What the state had when this log was opened; `committed` may be older after a crash.
    applied: Option<LogId>,
}

impl Marks {
    /// Before it installs a conflicting snapshot, openraft truncates every entry that it does not know to be
    /// committed, including some that are. They count until the log reaches a greater log id, which follows them all.
    fn newest(&self) -> u64 {
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        index(self.last).max(index(self.last.max(self.truncated)))
    }

    /// The last entry that can never go: somebody was told of what is in it.
    fn settled(&self) -> Option<LogId> {
        self.committed.max(self.applied).max(self.purged)
    }
}

impl LogStore {
    /// Makes the log of a new node.
    pub(crate) fn create(folder: &Path, identity: &Identity) -> Result<(), StartError> {
        db::create(folder, identity)
    }

    /// Opens the log of `identity`, which must be there.
    pub(crate) fn open(
        folder: &Path,
        identity: &Identity,
        faults: Faults,
        on_failure: OnFailure,
        metrics: &Metrics,
    ) -> Result<Self, StartError> {
        let db = Arc::new(db::open(folder, identity)?);
        let marks = db::load_marks(&db, folder)?;
        let seconds = metrics.fsync.clone();
        let syncer = Syncer::start(db.clone(), identity, faults, on_failure.clone(), seconds)
            .map_err(|e| crate::storage::identity::at(folder, e))?;
        let inner = Inner {
            #[cfg(feature = "simulation")]
            node: identity.node.0,
            db,
            tail: RwLock::new(Tail::default()),
            marks: Mutex::new(marks),
            syncer,
            appended: AtomicU64::new(0),
            newest: AtomicU64::new(marks.newest()),
            on_failure,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// An upper bound on the index of every committed entry that this node has acknowledged; 0 for an empty log.
    pub(crate) fn newest(&self) -> u64 {
        self.inner.newest.load(Ordering::Acquire)
    }

    /// Bytes of entries appended since the start.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.inner.appended.load(Ordering::Relaxed)
    }

    /// The bytes of the entries with indexes in `from..=to`: exactly for those in memory, roughly for older ones.
    pub(crate) fn bytes_between(&self, from: u64, to: u64) -> u64 {
        let tail = self.inner.tail.read();
        let in_memory = tail.first().map_or(u64::MAX, |first| first.max(from));
        let sizes = tail.range(in_memory..to.saturating_add(1)).into_iter().flatten();
        let newer: usize = sizes.map(|(_, size)| size).sum();
        drop(tail);
        let older = match in_memory.min(to.saturating_add(1)) {
            end if end > from => db::bytes_between(&self.inner.db, from, end - 1),
            _ => 0,
        };
        older + newer as u64
    }

    /// Why the database takes no more writes, if it does not.
    pub(crate) fn failure(&self) -> Option<DatabaseError> {
        self.inner.db.failure()
    }

    /// Reads the whole log, or until `over`: the damage in it. Blocks for as long as that takes.
    pub(crate) fn check(&self, over: &dyn Fn() -> bool) -> Option<String> {
        match self.inner.db.check(over) {
            Err(DatabaseError::Damaged(what)) => Some(format!("the log is damaged: {what}")),
            _ => None,
        }
    }

    /// Has the end of this log not wait for the disk, which may hang.
    pub(crate) fn leave_the_disk_alone(&self) {
        self.inner.syncer.leave();
    }

    /// Makes everything written so far durable.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (done, wait) = tokio::sync::oneshot::channel();
        self.inner.syncer.send(Job::Wait(done))?;
        wait.await.map_err(io::Error::other)?
    }
}
