//! Who may join: decided by the program around the leader.

use std::net::IpAddr;

use bytes::Bytes;
use fed_machine::ids::NodeId;
use futures::future::BoxFuture;

/// A rejection by the join policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Turned {
    /// Permanent. The text is returned to the joining node.
    Away(String),
    /// Temporary. The joining node retries.
    Later(String),
}

/// The join policy: decides which nodes may join, and what they receive. `admit` and `equip` run on the leader.
pub trait Doorkeeper: Send + Sync + 'static {
    /// Validates a join request without side effects, before an id is assigned. `address` is the node's advertised
    /// address, and may be empty. `from` is the request's source, or the member that forwarded it.
    fn admit(&self, from: IpAddr, address: String, application: Bytes) -> BoxFuture<'_, Result<(), Turned>>;

    /// Returns the payload for an admitted node, such as its certificate. Consume single-use tokens here.
    fn equip(&self, node: NodeId, address: String, application: Bytes) -> BoxFuture<'_, Result<Bytes, Turned>>;

    /// Decides whether a new or moved node may announce its address. It runs on any member that the node contacts, and
    /// the node retries every second. `certificate` is the SHA-256 of the node's certificate. The default accepts.
    ///
    /// # Errors
    /// The reason, for that node's log.
    fn place(&self, _node: NodeId, _certificate: Option<[u8; 32]>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}
