//! Carries the requests of telephone services over the authenticated peer connections.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fed_ari::services::{PeerError, PeerTransport, Peers};
use fed_core::ids::NodeId;
use fed_core::map::FederationMap;
use fed_raft::{AskError, Cluster};
use prost::Message;

/// Sent in place of a `MemberQuestion`, whose field numbers it avoids: an older node sees an empty question.
#[derive(Message)]
struct ServiceRequest {
    #[prost(string, tag = "100")]
    service: String,
    #[prost(bytes = "bytes", tag = "101")]
    body: Bytes,
}

/// The error for an unknown request. Every version ends it with [`UPGRADE`].
const UNSUPPORTED: &str = "this node does not support the request: upgrade the nodes to the same version";
const UPGRADE: &str = "the same version";

/// Sends requests to other members.
pub(crate) struct ClusterTransport(pub(crate) Cluster<FederationMap>);

#[async_trait]
impl PeerTransport for ClusterTransport {
    async fn request(&self, node: NodeId, service: &str, body: Bytes, timeout: Duration) -> Result<Bytes, PeerError> {
        let service = service.to_owned();
        let request = ServiceRequest { service, body }.encode_to_vec();
        let reply = self.0.ask(node, request.into(), timeout + self.0.margin(node)).await;
        reply.map_err(|error| match error {
            AskError::Failed(why) if why.ends_with(UPGRADE) => PeerError::Unsupported,
            AskError::Failed(why) => PeerError::Failed(why),
            error => PeerError::Unreachable(error.to_string()),
        })
    }
}

/// Answers a member's request that is not a `MemberQuestion`.
pub(super) async fn answer(peers: &Peers, from: NodeId, request: Bytes) -> Result<Bytes, String> {
    let request = ServiceRequest::decode(request).map_err(|error| format!("malformed request: {error}"))?;
    let reply = peers.answer(from, &request.service, request.body).await;
    reply.map_err(|error| match error {
        PeerError::Unsupported => UNSUPPORTED.to_owned(),
        error => error.to_string(),
    })
}
