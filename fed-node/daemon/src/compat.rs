//! The two released signatures of the service layer that name gRPC types.

use fed_core::audit::Actor;
use fed_core::ids::NodeId;
use tonic::Status;

use crate::service::{Authenticator, Caller, Credentials, Removal};

/// Removes nodes from the federation.
#[async_trait::async_trait]
pub trait Leave: Send + Sync + 'static {
    /// Removes `node` from the map and the cluster on behalf of `who`, and returns the resulting revision. A node that
    /// removes itself stops serving.
    ///
    /// # Errors
    /// The status to return to the client.
    async fn remove(&self, who: Actor, node: NodeId, how: Removal) -> Result<u64, Status>;
}

impl Authenticator {
    /// Authenticates a request and authorizes it for the gRPC method `path`.
    ///
    /// # Errors
    /// If the token is missing or invalid, its role is insufficient, or it has exceeded a limit.
    pub async fn admit(&self, path: &str, shown: Credentials<'_>) -> Result<Caller, Status> {
        let caller = self.authenticate(path, shown).await?;
        Ok(self.authorize(&caller, path)?)
    }
}
