//! Compares the map with the Asterisk of this node or of another member.

use fed_proto::client as pb;
use pb::member_question::What;

use crate::service::cluster::peers::ask_member;
use crate::service::records::lookup::freshness;
use crate::service::{ANSWER_WITHIN, NodeView, ServiceError};

/// Compares this node's part of the map with its Asterisk.
pub(crate) async fn here(node: &NodeView) -> Result<pb::DriftReply, String> {
    let asterisk = node.asterisk.clone();
    let drift = node.asked.drift.ask(async move { asterisk.drift().await }).await?;
    Ok(pb::DriftReply {
        node: node.cluster.id().0,
        node_name: node.name.clone(),
        compared: drift.compared,
        differences: drift.differences,
        freshness: Some(freshness(&node.cluster.local())),
    })
}

/// Has a node compare; 0 is this one.
pub(crate) async fn at(node: &NodeView, id: u64) -> Result<pb::DriftReply, ServiceError> {
    if id == 0 || id == node.cluster.id().0 {
        return here(node).await.map_err(ServiceError::failed_precondition);
    }
    ask_member(node, id, What::Drift(pb::DriftRequest { node: id }), ANSWER_WITHIN).await
}
