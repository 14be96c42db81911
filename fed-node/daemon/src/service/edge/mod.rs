//! Serves edge nodes. Each has one stream to the leader, so followers do no work for them and need no right to act in
//! another node's name.

mod attach;
mod feed;
pub(crate) mod forwards;
pub(crate) mod relay;
pub(crate) mod wire;

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use fed_core::edge::is_edge;
use fed_core::ids::NodeId;
use fed_core::map::{FederationMap, MapView};
use fed_raft::Cluster;
use parking_lot::Mutex;

use attach::Attached;

/// The edges that are attached to this node.
#[derive(Default)]
pub(crate) struct Edges {
    attached: Mutex<HashMap<NodeId, Weak<Attached>>>,
    /// Held while a complete update is built: after an election, every edge asks for one.
    building: tokio::sync::Mutex<()>,
}

impl Edges {
    fn get(&self, edge: NodeId) -> Option<Arc<Attached>> {
        self.attached.lock().get(&edge)?.upgrade()
    }
}

/// Whether the local replica has an edge node with this id.
pub(crate) fn exists(cluster: &Cluster<FederationMap>, id: NodeId) -> bool {
    matches!(MapView::new(&cluster.local()).node(id), Ok(Some(node)) if is_edge(&node.value))
}

/// The ids of the members, and then of the edge nodes.
pub(crate) fn all_nodes(cluster: &Cluster<FederationMap>) -> Vec<NodeId> {
    let edges = fed_core::edge::nodes(&MapView::new(&cluster.local())).unwrap_or_default();
    let members = cluster.members().into_iter().map(|member| member.id);
    members.chain(edges.into_iter().map(|edge| edge.id)).collect()
}
