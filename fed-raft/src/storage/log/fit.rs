//! A log that a crash left behind the state.

use std::io;

use openraft::storage::RaftLogStorage;

use super::LogStore;
use crate::protocol::LogId;

impl LogStore {
    /// Makes the log fit a state that got further. True when entries up to `applied` are missing in it.
    ///
    /// The state is not synced, but what of it reaches the disk may get there before the log does: then the log ends
    /// earlier, or even has, at an index that is applied, what a leader before left there. That can never be committed,
    /// and goes.
    pub(crate) async fn fit(&mut self, applied: LogId) -> io::Result<bool> {
        let at = self.id_at(applied.index)?;
        if at.is_some_and(|id| id != applied) {
            let before = match applied.index.checked_sub(1) {
                Some(before) => self.id_at(before)?,
                None => None,
            };
            let purged = self.inner.marks.lock().purged;
            self.truncate_after(before.or(purged)).await?;
        }
        let mut marks = self.inner.marks.lock();
        marks.applied = Some(applied);
        Ok(marks.last.is_none_or(|last| last.index < applied.index))
    }

    /// Whether the vote is one that a node with this entry in its state can have: it votes, or takes a leader's vote for its own, before
    /// it takes anything of that term.
    pub(crate) fn has_voted_for(&self, applied: LogId) -> bool {
        let vote = self.inner.marks.lock().vote;
        vote.is_some_and(|vote| vote.leader_id().term >= applied.leader_id.term)
    }

    /// Whose entry is at the index, if one is there.
    fn id_at(&self, index: u64) -> io::Result<Option<LogId>> {
        let found = self.read(index..index.saturating_add(1), usize::MAX)?;
        Ok(found.first().map(|entry| entry.log_id))
    }
}

// The folders here are the machine's.
#[cfg(all(test, not(feature = "simulation")))]
mod tests {
    use std::sync::Arc;

    use fed_machine::ids::NodeId;
    use openraft::storage::IOFlushed;
    use parking_lot::Mutex;

    use super::*;
    use crate::base::faults::Faults;
    use crate::base::metrics::Metrics;
    use crate::protocol::{Entry, Payload, log_id};
    use crate::security::ClusterId;
    use crate::storage::identity::Identity;

    /// A log with entries of term 1 up to `last`.
    async fn log(last: u64) -> (tempfile::TempDir, LogStore) {
        let (folder, log, _) = watched_log(last).await;
        (folder, log)
    }

    fn identity() -> Identity {
        Identity {
            cluster: ClusterId(1),
            node: NodeId(1),
            incarnation: 1,
            founder: true,
            seeds: Vec::new(),
        }
    }

    type Failures = Arc<Mutex<Vec<String>>>;

    /// The same, with what it says when it can no longer go on.
    async fn watched_log(last: u64) -> (tempfile::TempDir, LogStore, Failures) {
        let folder = tempfile::tempdir().expect("a folder");
        let identity = identity();
        let path = folder.path().join("log");
        LogStore::create(&path, &identity).expect("made");
        let failures = Failures::default();
        let told = failures.clone();
        let on_failure = Arc::new(move |why: String| told.lock().push(why));
        let metrics = Arc::new(Metrics::new());
        let mut log = LogStore::open(&path, &identity, Faults::default(), on_failure, &metrics).expect("opens");
        let entries = (0..=last).map(|index| Entry {
            log_id: log_id(1, 1, index),
            payload: Payload::Blank,
        });
        log.append(entries, IOFlushed::noop()).await.expect("appended");
        (folder, log, failures)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_log_that_has_what_is_applied_is_left_alone() {
        let (_folder, mut log) = log(7).await;
        assert!(!log.fit(log_id(1, 1, 5)).await.expect("works"));
        assert_eq!(log.id_at(7).expect("readable"), Some(log_id(1, 1, 7)));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_log_that_ends_before_what_is_applied_needs_a_snapshot() {
        let (_folder, mut log) = log(7).await;
        assert!(log.fit(log_id(1, 1, 9)).await.expect("works"));
        assert_eq!(log.id_at(7).expect("readable"), Some(log_id(1, 1, 7)));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_an_earlier_leader_left_where_something_else_was_applied_goes() {
        let (_folder, mut log) = log(7).await;
        assert!(log.fit(log_id(2, 3, 5)).await.expect("works"));
        assert_eq!(log.id_at(5).expect("readable"), None);
        assert_eq!(log.id_at(4).expect("readable"), Some(log_id(1, 1, 4)));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_is_settled_is_never_taken_back_and_the_node_stops() {
        for (committed, applied) in [(Some(5), None), (None, Some(5)), (Some(2), Some(5))] {
            let (_folder, mut log, failures) = watched_log(7).await;
            log.save_committed(committed.map(|index| log_id(1, 1, index)))
                .await
                .expect("kept");
            if let Some(applied) = applied {
                log.fit(log_id(1, 1, applied)).await.expect("fits");
            }
            log.truncate_after(Some(log_id(1, 1, 5)))
                .await
                .expect("the rest may go");
            assert_eq!(failures.lock().len(), 0);
            let refused = log.truncate_after(Some(log_id(1, 1, 4))).await.expect_err("refused");
            assert!(refused.to_string().contains("has committed up to 5"), "{refused}");
            assert_eq!(*failures.lock(), [refused.to_string()]);
            assert_eq!(log.id_at(5).expect("readable"), Some(log_id(1, 1, 5)));
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn truncated_entries_count_for_majority_reads_after_a_restart_until_superseded() {
        let (folder, mut log) = log(7).await;
        log.truncate_after(Some(log_id(1, 1, 2))).await.expect("truncated");
        for (before, next, after) in [
            (7, log_id(1, 1, 3), 7),
            (7, log_id(2, 2, 4), 4),
            (4, log_id(2, 2, 5), 5),
        ] {
            log.flush().await.expect("synced");
            drop(log);
            let path = folder.path().join("log");
            log =
                LogStore::open(&path, &identity(), Faults::default(), Arc::new(drop), &Metrics::new()).expect("opens");
            assert_eq!(log.newest(), before, "before {next}");
            let entry = Entry {
                log_id: next,
                payload: Payload::Blank,
            };
            log.append([entry], IOFlushed::noop()).await.expect("appended");
            assert_eq!(log.newest(), after, "after {next}");
        }
    }
}
