//! Waiting until a change has reached the Asterisks.

use std::time::Duration;

use fed_core::ids::{NodeId, Revision};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_proto::client as pb;
use futures::future::join_all;
use pb::member_question::What;
use tokio::time::timeout;

use crate::service::cluster::peers::ask_member;
use crate::service::error::damaged;
use crate::service::node::NodeView;
use crate::service::{AsteriskSide, ServiceError, edge};

/// Longest that anybody may have a node wait.
const LONGEST: Duration = Duration::from_secs(60);
/// How much longer than it waits itself a member may take to answer.
const ON_THE_WAY: Duration = Duration::from_millis(500);

/// Waits for every member's Asterisk at the same time. Whoever has no open session, which takes a fed-node and an Asterisk that both
/// work, is not waited for: it will be written to when it is back.
pub(crate) async fn everywhere(node: &NodeView, asked: pb::ReadyRequest) -> Result<pb::ReadyReply, ServiceError> {
    let patience = patience(&asked);
    let own = node.cluster.id();
    let members: Vec<Member> = members(node).map_err(|error| damaged(&error))?;
    let asked = &asked;
    let answers = members.into_iter().map(|member| async move {
        let why = if member.id == own {
            return here(node, asked).await;
        } else if member.serves {
            match ask_member(node, member.id.0, What::Ready(asked.clone()), patience + ON_THE_WAY).await {
                Ok(readiness) => return readiness,
                Err(status) => status.message().to_owned(),
            }
        } else {
            "the node or its Asterisk is down; it gets the change when it is back".to_owned()
        };
        pb::Readiness {
            node: member.id.0,
            node_name: member.name,
            ready: false,
            why,
            refused: Vec::new(),
        }
    });
    Ok(pb::ReadyReply {
        nodes: join_all(answers).await,
    })
}

/// Waits for this node's Asterisk; a node that has none lacks nothing.
pub(crate) async fn here(node: &NodeView, asked: &pb::ReadyRequest) -> pb::Readiness {
    of(node.cluster.id(), &node.name, &*node.asterisk, asked).await
}

pub(crate) async fn of(id: NodeId, name: &str, asterisk: &dyn AsteriskSide, asked: &pb::ReadyRequest) -> pb::Readiness {
    let waited = timeout(patience(asked), asterisk.ready(Revision(asked.revision))).await;
    let why = match waited {
        Ok(Ok(())) => String::new(),
        Ok(Err(why)) => format!("{why}; it gets the change when it is back"),
        Err(_) => "its Asterisk is still being provisioned".to_owned(),
    };
    let refused = if why.is_empty() && !asked.changed.is_empty() {
        asterisk.refused(&asked.changed.iter().map(String::as_str).collect())
    } else {
        Vec::new()
    };
    pb::Readiness {
        node: id.0,
        node_name: name.to_owned(),
        ready: why.is_empty(),
        why,
        refused,
    }
}

fn patience(asked: &pb::ReadyRequest) -> Duration {
    Duration::from_millis(asked.patience_ms.into()).min(LONGEST)
}

struct Member {
    id: NodeId,
    name: String,
    /// It has an open session.
    serves: bool,
}

fn members(node: &NodeView) -> Result<Vec<Member>, StoreError> {
    let snapshot = node.cluster.local();
    let view = MapView::new(&snapshot);
    let members = edge::all_nodes(&node.cluster).into_iter().map(|id| {
        let name = view.node(id)?.map(|record| record.value.name);
        Ok(Member {
            id,
            name: name.unwrap_or_else(|| format!("node {id}")),
            serves: view.session_of(id)?.is_some(),
        })
    });
    members.collect()
}
