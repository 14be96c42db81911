//! Notifies tasks when the role, vote, leader or membership changes.
//!
//! openraft's server metrics also change with every append at a follower, which would wake each waiting task per write.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;

use crate::protocol::TypeConfig;

type ServerMetrics = openraft::type_config::alias::WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Runs until the engine ends, and then closes `changes`.
pub(crate) async fn forward(mut metrics: ServerMetrics, changes: watch::Sender<()>) {
    let mut known = None;
    loop {
        let mut current = metrics.borrow_and_update().clone();
        current.last_leader_contact = None;
        if known.as_ref() != Some(&current) {
            known = Some(current);
            changes.send_replace(());
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
