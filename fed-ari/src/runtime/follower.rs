//! Paces a task that keeps part of Asterisk in line with the map.

use std::{sync::Arc, time::Duration};

use fed_core::{event::Change, ids::Revision, kinds::RecordChange, services::HOST_RETURNS};
use tokio::time::timeout;

use super::Services;
use crate::{
    ami::Ami,
    port::{MapEvent, MapPort},
};

/// Create it before the first reconciliation, and call [`Follower::next`] after each.
pub(crate) struct Follower {
    port: Arc<dyn MapPort>,
    ami: Ami,
    /// The last reconciliation saw at least this revision.
    seen: Revision,
    /// Whether the last wait ended with a change.
    pub(crate) has_changed: bool,
}

impl Follower {
    pub(crate) fn new(services: &Services, ami: &Ami) -> Self {
        let (port, seen) = (Arc::clone(&services.port), services.port.applied());
        Self {
            has_changed: false,
            port,
            ami: ami.clone(),
            seen,
        }
    }

    /// Waits for a change that `matters`, or for `recheck`. Returns false if the map or the connection has ended.
    pub(crate) async fn next(
        &mut self,
        recheck: Option<Duration>,
        matters: impl Fn(&Change) -> bool + Send + Sync + 'static,
    ) -> bool {
        let changed = timeout(
            recheck.unwrap_or(Duration::MAX),
            Self::changed(&*self.port, self.seen, matters),
        );
        let changed = tokio::select! {
            () = self.ami.closed() => return false,
            changed = changed => changed,
        };
        (self.seen, self.has_changed) = (self.port.applied(), changed.is_ok());
        changed.unwrap_or(true)
    }

    /// Waits until a change that `matters` may have happened after `seen`. Returns false if the map has stopped.
    pub(crate) async fn changed(
        port: &dyn MapPort,
        seen: Revision,
        matters: impl Fn(&Change) -> bool + Send + Sync + 'static,
    ) -> bool {
        let mut watch = port.watch_only(seen, Box::new(matters));
        loop {
            match watch.next().await {
                // An edge repeats the events of `seen`.
                MapEvent::Changes { revision, .. } if revision <= seen => {}
                event => return event != MapEvent::Stopped,
            }
        }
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
