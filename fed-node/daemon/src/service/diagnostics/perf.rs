//! Measures fsync and commit latency.

use std::time::{Duration, Instant};

use fed_core::command::Command;
use fed_core::ids::SessionId;
use fed_node_base::latency::{AT_MOST, SAMPLES, fsync, latency};
use fed_proto::client as pb;
use pb::member_question::What;

use crate::service::ServiceError;
use crate::service::cluster::peers::ask_member;
use crate::service::node::NodeView;

/// Longest wait for another node's two measurements.
const WITHIN: Duration = Duration::from_secs(30);
/// A session that never was: ending it is committed, changes nothing, and is what every node may ask the leader for.
const NO_SESSION: SessionId = SessionId(0);

/// Measures this node, or another one.
pub(crate) async fn at(node: &NodeView, id: u64) -> Result<pb::PerfReply, ServiceError> {
    if id == 0 || id == node.cluster.id().0 {
        return here(node).await.map_err(ServiceError::failed_precondition);
    }
    ask_member(node, id, What::Perf(pb::PerfRequest { node: id }), WITHIN).await
}

/// Measures this node.
pub(crate) async fn here(node: &NodeView) -> Result<pb::PerfReply, String> {
    let folder = node.data_dir.clone();
    let fsync = tokio::task::spawn_blocking(move || fsync(&folder)).await;
    let fsync = fsync.map_err(|error| error.to_string())?;
    let fsync = fsync.map_err(|error| format!("{}: {error}", node.data_dir.display()))?;
    let millis = |ms: u64| u32::try_from(ms).unwrap_or(u32::MAX);
    let voters = node.cluster.status().voters.into_iter().flatten();
    let margin = voters.map(|id| node.cluster.margin(id)).max().unwrap_or_default();
    Ok(pb::PerfReply {
        node: node.cluster.id().0,
        node_name: node.name.clone(),
        fsync: latency(fsync),
        commit: latency(commit(node).await),
        heartbeat_ms: millis(node.raft.heartbeat_ms),
        election_min_ms: millis(node.raft.election_min_ms + super::node_info::millis(margin)),
    })
}

/// Times from proposing to the answer; as many as were acknowledged.
async fn commit(node: &NodeView) -> Vec<Duration> {
    let begun = Instant::now();
    let mut times = Vec::new();
    while times.len() < SAMPLES && begun.elapsed() < AT_MOST && node.cluster.status().quorum {
        let one = Instant::now();
        let nothing = Command::EndSession { session: NO_SESSION };
        match node.cluster.propose(nothing).await {
            Ok(_) => times.push(one.elapsed()),
            Err(error) => {
                tracing::debug!(%error, "a commit could not be measured");
                break;
            }
        }
    }
    times
}
