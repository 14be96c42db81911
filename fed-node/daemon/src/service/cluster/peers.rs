//! Sends requests to other members over the peer connections, and answers theirs.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fed_core::ids::NodeId;
use fed_core::map::FederationMap;
use fed_core::sealing::SealKey;
use fed_node_cluster::consensus::on_this_runtime;
use fed_proto::client as pb;
use fed_raft::{AskError, Cluster, Consistency};
use pb::member_question::What;
use prost::Message;

use super::{ready, registration_age, service_requests};
use crate::security::{answer_authority_key, answer_certificate};
use crate::service::diagnostics::{drift, history, node_info, perf, replicas};
use crate::service::edge::relay::{self, Relayed};
use crate::service::error::not_answered;
use crate::service::{NodeView, ServiceError};

/// Longest wait for the newest state of the map.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Sends questions to other nodes, from a member or from an edge.
#[async_trait]
pub(crate) trait Asker: Send + Sync {
    /// `within` is the timeout on a LAN.
    async fn ask_node(&self, node: NodeId, question: Bytes, within: Duration) -> Result<Bytes, AskError>;
}

#[async_trait]
impl Asker for Cluster<FederationMap> {
    async fn ask_node(&self, node: NodeId, question: Bytes, within: Duration) -> Result<Bytes, AskError> {
        fed_node_cluster::consensus::ask(self, node, question, within + self.margin(node)).await
    }
}

/// Asks another member a question for a client.
pub(crate) async fn ask_member<T: Message + Default>(
    node: &NodeView,
    id: u64,
    what: What,
    within: Duration,
) -> Result<T, ServiceError> {
    let question = pb::MemberQuestion { what: Some(what) }.encode_to_vec().into();
    let answer = node.cluster.ask_node(NodeId(id), question, within).await;
    let answer = answer.map_err(|error| not_answered(&error))?;
    told(id, answer)
}

/// What a member answered.
pub(crate) fn told<T: Message + Default>(id: u64, answer: Bytes) -> Result<T, ServiceError> {
    T::decode(answer).map_err(|error| ServiceError::internal(format!("node {id} sent a malformed reply: {error}")))
}

/// Answers what the programs of other members ask.
pub(crate) fn answer_members(node: &Arc<NodeView>) {
    let weak = Arc::downgrade(node);
    node.cluster
        .answer_with(on_this_runtime(Arc::new(move |from, question| {
            let node = weak.clone();
            Box::pin(async move {
                let node = running(&node)?;
                match Relayed::of(&question) {
                    Some(relayed) => relayed.receive(&node, from).await,
                    None => answer(&node, from, question).await,
                }
            })
        })));
    let weak = Arc::downgrade(node);
    node.cluster.relay_with(Arc::new(move |to, question, within| {
        let node = running(&weak).map_err(AskError::Unreachable);
        Box::pin(async move { relay::to_edge(&node?, to, question, within).await })
    }));
    let weak = Arc::downgrade(node);
    node.cluster.renew_with(Arc::new(move |from, question| {
        let node = weak.clone();
        Box::pin(async move {
            let what = pb::MemberQuestion::decode(question.clone()).unwrap_or_default().what;
            if !matches!(what, Some(What::Certificate(_))) {
                return Err(format!(
                    "the certificate of node {from} has expired and must be renewed first"
                ));
            }
            tracing::info!(node = %from, "a learner asks to renew its expired certificate");
            answer(&running(&node)?, from, question).await
        })
    }));
}

/// A key that the leader is about to have the map sealed with.
fn take_seal_key(node: &NodeView, from: NodeId, offer: &pb::SealKeyOffer) -> Result<(), String> {
    if node.cluster.status().leader != Some(from) {
        return Err(format!("node {from} is not the leader and cannot distribute a new key"));
    }
    let key = SealKey::from_hex(&offer.key).ok_or("invalid key")?;
    match node.vault.also_open_with(&key) {
        Ok(true) => Ok(()),
        Ok(false) => Err("this node must fetch the current key first".to_owned()),
        Err(why) => Err(format!("failed to store the key: {why}")),
    }
}

fn running(node: &Weak<NodeView>) -> Result<Arc<NodeView>, String> {
    node.upgrade().ok_or_else(|| "this node is stopping".to_owned())
}

pub(crate) async fn answer(node: &Arc<NodeView>, from: NodeId, request: Bytes) -> Result<Bytes, String> {
    let question = pb::MemberQuestion::decode(request.clone());
    let question = question.map_err(|error| format!("malformed request: {error}"))?;
    match question.what {
        Some(What::Drift(_)) => Ok(drift::here(node).await?.encode_to_vec().into()),
        Some(What::About(_)) => Ok(node_info::here(node).encode_to_vec().into()),
        Some(What::Events(asked)) => Ok(history::happenings(node, &asked).encode_to_vec().into()),
        Some(What::Logs(asked)) => Ok(history::lines(&asked)?.encode_to_vec().into()),
        Some(What::Perf(_)) => Ok(perf::here(node).await?.encode_to_vec().into()),
        Some(What::Replica(asked)) => Ok(replicas::here(node, asked.at_least).await?.encode_to_vec().into()),
        Some(What::Ready(asked)) => Ok(ready::here(node, &asked).await.encode_to_vec().into()),
        Some(What::Heard(asked)) => Ok(registration_age::here(&*node.asterisk, &asked)?.encode_to_vec().into()),
        Some(What::SealKey(_)) => {
            let key = node.vault.key().map(|key| key.to_hex()).unwrap_or_default();
            Ok(pb::SealKeyReply { key }.encode_to_vec().into())
        }
        Some(What::TakeSealKey(offer)) => {
            take_seal_key(node, from, &offer)?;
            Ok(pb::SealKeyReply::default().encode_to_vec().into())
        }
        Some(What::TakeAuthority(offer)) => {
            let keeper = node.keeper.as_ref().ok_or("this node uses no certificates")?;
            // The map names it, which this node may hear a moment later.
            let newest = node.cluster.read(Consistency::Linearizable, HEARD_WITHIN).await;
            newest.map_err(|error| error.to_string())?;
            let taken = keeper.lock().await.take(from, &offer);
            let public_key = taken.map_err(|error| error.to_string())?;
            Ok(pb::AuthorityReply { public_key }.encode_to_vec().into())
        }
        Some(What::Certificate(asked)) => {
            let certificate = answer_certificate(&node.cluster, node.certificates.as_ref(), from, &asked.public_key)?;
            Ok(pb::CertificateReply { certificate }.encode_to_vec().into())
        }
        Some(What::AuthorityKey(_)) => {
            let key = answer_authority_key(&node.cluster, node.certificates.as_ref(), from)?;
            Ok(pb::AuthorityKeyReply { key }.encode_to_vec().into())
        }
        None => service_requests::answer(&node.services.peers, from, request).await,
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::runtime::{Builder, Runtime};

    use super::*;

    #[test]
    fn a_handler_does_not_run_on_the_thread_that_received_the_request() {
        let (application, consensus) = (Runtime::new().unwrap(), Builder::new_current_thread().build().unwrap());
        let receiver = thread::current().id();
        let handler = application.block_on(async {
            on_this_runtime(Arc::new(move |_, request| {
                Box::pin(async move {
                    (thread::current().id() != receiver)
                        .then_some(request)
                        .ok_or_else(String::new)
                })
            }))
        });
        assert_eq!(consensus.block_on(handler(NodeId(1), "a".into())), Ok("a".into()));
    }
}
