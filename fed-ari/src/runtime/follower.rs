//! Paces a task that keeps part of Asterisk in line with the map.

use std::{sync::Arc, time::Duration};

use fed_core::{event::Change, ids::Revision, kinds::RecordChange, services::HOST_RETURNS};
use tokio::time::timeout;

use super::Services;
use crate::{
    ami::Ami,
    port::{MapEvent, MapPort, MapWatch},
};

/// Create it before the first reconciliation, and call [`Follower::next`] after each.
pub(crate) struct Follower {
    port: Arc<dyn MapPort>,
    ami: Ami,
    watch: Box<dyn MapWatch>,
    /// The last reconciliation saw at least this revision.
    seen: Revision,
}

impl Follower {
    pub(crate) fn new(services: &Services, ami: &Ami) -> Self {
        let (port, seen) = (Arc::clone(&services.port), services.port.applied());
        Self {
            watch: port.watch(seen),
            port,
            ami: ami.clone(),
            seen,
        }
    }

    /// Waits for a change that `matters`, or for `recheck`. Returns false if the watch or the connection has ended.
    pub(crate) async fn next(&mut self, recheck: Option<Duration>, matters: impl Fn(&Change) -> bool) -> bool {
        let changed = async {
            while let MapEvent::Changes { revision, changes } = self.watch.next().await {
                if revision > self.seen && changes.iter().any(&matters) {
                    return true;
                }
            }
            false
        };
        let continues = tokio::select! {
            () = self.ami.closed() => false,
            changed = timeout(recheck.unwrap_or(Duration::MAX), changed) => changed.unwrap_or(true),
        };
        self.seen = self.port.applied();
        continues
    }

    /// Whether a record of one of these kinds changed.
    pub(crate) fn is_of(change: &Change, kinds: &[&str]) -> bool {
        RecordChange::of(change).is_some_and(|change| kinds.contains(&change.record.kind))
    }

    /// Whether the nodes that can host something may have changed.
    pub(crate) fn moves_hosts(change: &Change) -> bool {
        matches!(
            change,
            Change::SessionOpened { .. } | Change::SessionEnded { .. } | Change::NodePut { .. }
        ) || Self::is_of(change, &[HOST_RETURNS])
    }
}
