//! Decides when to take a snapshot and to purge the log.

use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Engine;

/// Where the last snapshot was asked for.
pub(crate) struct Logged {
    bytes: u64,
    /// What was logged after the last snapshot by earlier processes.
    inherited: u64,
    purged_at: Option<Instant>,
}

impl<M: Machine> Engine<M> {
    pub(crate) fn logged_at_start(&self) -> Logged {
        let snapshot = self
            .state
            .last_snapshot()
            .map_or(0, |snapshot| snapshot.manifest.index());
        Logged {
            bytes: self.log.appended_bytes(),
            inherited: self.log.bytes_between(snapshot + 1, self.log.newest()),
            purged_at: None,
        }
    }

    pub(crate) async fn keep_log_short(&self, logged: &mut Logged) {
        let bytes = self.log.appended_bytes();
        if logged.inherited + bytes - logged.bytes >= self.config.snapshot_bytes || self.many_entries() {
            (logged.bytes, logged.inherited) = (bytes, 0);
            // When openraft has stopped, the next look sees it.
            drop(self.raft.trigger().snapshot().await);
        }
        let due = logged.purged_at.is_none_or(|at| at.elapsed() > Duration::from_secs(5));
        if due {
            logged.purged_at = Some(Instant::now());
            self.purge_by_bytes().await;
        }
    }

    fn many_entries(&self) -> bool {
        let most = self.config.snapshot_entries;
        let metrics = self.raft.metrics();
        let snapshot = metrics.borrow_watched().snapshot.map_or(0, |id| id.index);
        most > 0 && self.state.view().index().saturating_sub(snapshot) >= most
    }

    /// openraft keeps a number of entries after a snapshot; when they are big, they are still too many.
    async fn purge_by_bytes(&self) {
        let (purged, snapshot) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<crate::protocol::LogId>| id.map_or(0, |id| id.index);
            (index(metrics.purged), index(metrics.snapshot))
        };
        let mut upto = purged;
        let mut kept = self.log.bytes_between(purged + 1, snapshot);
        while kept > self.config.keep_bytes && upto < snapshot {
            upto += (snapshot - upto).div_ceil(4);
            kept = self.log.bytes_between(upto + 1, snapshot);
        }
        if upto > purged {
            // When openraft has stopped, the next look sees it.
            drop(self.raft.trigger().purge_log(upto).await);
        }
    }
}
