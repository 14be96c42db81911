//! Readiness for load balancers. It needs no token, so it asks no other node and reveals no names.

use crate::service::{ApiService, ServiceError, ServiceResult};

impl ApiService {
    /// Succeeds if this node can accept writes and its Asterisk, if it has one, is connected.
    pub(crate) fn readiness(&self) -> ServiceResult<()> {
        let node = &self.0;
        let why = if node.stop.is_cancelled() {
            "the node is stopping"
        } else if !node.cluster.status().quorum {
            "the node has no quorum"
        } else if !self.is_bootstrapped() {
            "the node does not have the initial settings yet"
        } else if node.has_asterisk && !node.asterisk.status().connected {
            "Asterisk is not connected"
        } else {
            return Ok(());
        };
        Err(ServiceError::unavailable(why))
    }
}
