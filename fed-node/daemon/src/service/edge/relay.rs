//! Carries questions to and from edge nodes, through the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_core::ids::NodeId;
use fed_proto::client::MemberQuestion;
use fed_proto::client::member_question::What;
use fed_raft::AskError;
use prost::Message;

use super::exists;
use super::wire::{self, Failure};
use crate::service::cluster::{peers, service_requests};
use crate::service::{ANSWER_WITHIN, NodeView};

/// Sent in place of a `MemberQuestion`, whose field numbers it avoids.
#[derive(Message)]
pub(crate) struct Relayed {
    #[prost(uint64, tag = "110")]
    from: u64,
    #[prost(uint64, tag = "111")]
    to: u64,
    #[prost(bytes = "bytes", tag = "112")]
    question: Bytes,
    #[prost(uint32, tag = "113")]
    within_ms: u32,
}

impl Relayed {
    fn new(from: NodeId, to: NodeId, question: Bytes, within: Duration) -> Self {
        let within_ms = within.min(ANSWER_WITHIN).as_millis() as u32;
        Self {
            from: from.0,
            to: to.0,
            question,
            within_ms,
        }
    }

    pub(crate) fn of(request: &Bytes) -> Option<Self> {
        Self::decode(request.clone()).ok().filter(|relayed| relayed.to != 0)
    }

    fn within(&self) -> Duration {
        Duration::from_millis(self.within_ms.into())
    }

    /// Has the member `via` deliver it.
    async fn send(self, node: &Arc<NodeView>, via: NodeId) -> Result<Bytes, Failure> {
        if via == node.cluster.id() {
            return self.deliver(node).await;
        }
        let within = self.within() + node.cluster.margin(via);
        let reply = node.cluster.ask(via, self.encode_to_vec().into(), within).await;
        wire::decode(&reply.map_err(Failure::unreachable)?).map_err(Failure::unreachable)?
    }

    /// Handles it for the member `sender`. Only the leader speaks for an edge, and nobody for another member.
    pub(crate) async fn receive(self, node: &Arc<NodeView>, sender: NodeId) -> Result<Bytes, String> {
        let for_edge = node.cluster.leader() == Some(sender) && exists(&node.cluster, NodeId(self.from));
        if self.from != sender.0 && !for_edge {
            return Err(format!("node {sender} may not speak for node {}", self.from));
        }
        let reply = wire::encode(&self.deliver(node).await);
        reply.map(Bytes::from).map_err(|error| error.to_string())
    }

    async fn deliver(self, node: &Arc<NodeView>) -> Result<Bytes, Failure> {
        let (from, to, within) = (NodeId(self.from), NodeId(self.to), self.within());
        if to == node.cluster.id() {
            return peers::answer(node, from, self.question).await.map_err(Failure::Refused);
        }
        let edge = node
            .edges
            .get(to)
            .ok_or_else(|| Failure::unreachable("it is not connected to the leader"))?;
        edge.ask(from, self.question, within).await
    }
}

/// Asks an edge for this member.
pub(crate) async fn to_edge(
    node: &Arc<NodeView>,
    to: NodeId,
    question: Bytes,
    within: Duration,
) -> Result<Bytes, AskError> {
    if !exists(&node.cluster, to) {
        return Err(AskError::NotAMember(to));
    }
    let leader = node
        .cluster
        .leader()
        .ok_or_else(|| Failure::unreachable("there is no leader to relay it"))?;
    Ok(Relayed::new(node.cluster.id(), to, question, within + wire::MARGIN)
        .send(node, leader)
        .await?)
}

/// Asks any node for an edge.
pub(super) async fn from_edge(
    node: &Arc<NodeView>,
    from: NodeId,
    to: NodeId,
    question: Bytes,
    within: Duration,
) -> Result<Bytes, Failure> {
    if !is_allowed(&question, |name| node.services.peers.is_open_to_edges(name)) {
        return Err(Failure::Refused("an edge node may not make this request".to_owned()));
    }
    let via = if exists(&node.cluster, to) {
        node.cluster.id()
    } else {
        to
    };
    Relayed::new(from, to, question, within).send(node, via).await
}

fn is_allowed(question: &Bytes, is_open: impl Fn(&str) -> bool) -> bool {
    match MemberQuestion::decode(question.clone()).map(|question| question.what) {
        Ok(Some(What::Heard(_))) => true,
        Ok(None) => service_requests::name(question).is_some_and(|name| is_open(&name)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edge_cannot_ask_for_keys_or_voicemail() {
        let question = |what| MemberQuestion { what: Some(what) }.encode_to_vec();
        let service = |name| service_requests::encode(name, Bytes::new()).to_vec();
        let key = question(What::SealKey(Default::default()));
        let nested = Relayed::new(NodeId(1), NodeId(2), key.clone().into(), Duration::ZERO);
        for (request, allowed) in [
            (question(What::Heard(Default::default())), true),
            (service("presence"), true),
            (service("sound-read"), true),
            (service("sound-copy"), false),
            // It would choose whom a member calls back.
            (service("leg-parties"), false),
            (service("voicemail"), false),
            (question(What::AuthorityKey(Default::default())), false),
            ([service("presence"), key.clone()].concat(), false),
            (nested.encode_to_vec(), false),
            (key, false),
        ] {
            assert_eq!(
                is_allowed(&request.clone().into(), |name| ["presence", "sound-read"]
                    .contains(&name)),
                allowed,
                "{request:?}"
            );
        }
    }
}
