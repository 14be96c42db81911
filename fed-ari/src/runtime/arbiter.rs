//! Decisions that one node makes for all, without the Raft log. Each side of a partition has its own arbiter.

use super::peers::PeerRequest;
use std::time::Duration;

use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::Services;

const PEER_TIMEOUT: Duration = Duration::from_millis(800);

/// For all peers together. The dialplan waits three seconds.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Services {
    /// Asks the live node with the lowest id that answers. If none does in time, `alone` decides.
    pub(crate) async fn arbitrate<Q: Serialize, R: DeserializeOwned>(
        &self,
        service: PeerRequest<Q, R>,
        request: &Q,
        alone: impl FnOnce() -> R,
    ) -> R {
        let ask = async {
            for node in self.live_nodes() {
                if let Ok(reply) = self.peers.request_json(node, service.name, request, PEER_TIMEOUT).await {
                    return Some(reply);
                }
            }
            None
        };
        timeout(TIMEOUT, ask).await.ok().flatten().unwrap_or_else(alone)
    }
}
