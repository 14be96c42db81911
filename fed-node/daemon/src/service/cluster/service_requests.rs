//! Carries the requests of telephone services over the authenticated peer connections.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fed_ari::services::{PeerError, PeerTransport, Peers};
use fed_core::ids::NodeId;
use fed_raft::AskError;
use prost::Message;

use super::peers::Asker;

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

pub(crate) fn encode(service: &str, body: Bytes) -> Bytes {
    let service = service.to_owned();
    ServiceRequest { service, body }.encode_to_vec().into()
}

/// The service that a request is for.
pub(crate) fn name(request: &Bytes) -> Option<String> {
    Some(ServiceRequest::decode(request.clone()).ok()?.service)
}

/// Sends requests to other nodes.
pub(crate) struct ClusterTransport(pub(crate) Arc<dyn Asker>);

#[async_trait]
impl PeerTransport for ClusterTransport {
    async fn request(&self, node: NodeId, service: &str, body: Bytes, timeout: Duration) -> Result<Bytes, PeerError> {
        let reply = self.0.ask_node(node, encode(service, body), timeout).await;
        reply.map_err(|error| match error {
            AskError::Failed(why) if why.ends_with(UPGRADE) => PeerError::Unsupported,
            AskError::Failed(why) => PeerError::Failed(why),
            error => PeerError::Unreachable(error.to_string()),
        })
    }
}

/// Answers a member's request that is not a `MemberQuestion`.
pub(crate) async fn answer(peers: &Peers, from: NodeId, request: Bytes) -> Result<Bytes, String> {
    let request = ServiceRequest::decode(request).map_err(|error| format!("malformed request: {error}"))?;
    let reply = peers.answer(from, &request.service, request.body).await;
    reply.map_err(|error| match error {
        PeerError::Unsupported => UNSUPPORTED.to_owned(),
        error => error.to_string(),
    })
}
