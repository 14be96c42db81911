//! The node's view of itself and the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;

use crate::cluster::Cluster;
use crate::cluster::status::Status;

/// # Monitoring
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// let status = node.status();
/// let up = node.answering(Duration::from_secs(1)).await;
/// println!("{:?} more voters may fail", can_lose(&status.voters, |id| up.contains(&id)));
/// let page = node.metrics() + "# EOF\n";
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// This node's view of itself and the cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        self.node.status()
    }

    /// The leader, while this node is in contact with a majority. Cheaper than [`status`](Self::status).
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let (id, _) = self.node.engine.leader_member()?;
        (!self.node.engine.is_cut_off()).then_some(NodeId(id))
    }

    /// Waits until [`Status::leader`] differs from `known`, for up to `at_most`.
    pub async fn leader_other_than(&self, known: Option<NodeId>, at_most: Duration) {
        self.node.engine.leader_other_than(known, at_most).await;
    }

    /// The members that answer the leader, including it. Empty if no leader answers `within`.
    pub async fn answering(&self, within: Duration) -> BTreeSet<NodeId> {
        self.node.members.answering(within).await
    }

    /// The number of log entries that each member lacks, according to the leader. Members that it has not heard from are
    /// missing. Empty if no leader answers `within`.
    pub async fn lags(&self, within: Duration) -> BTreeMap<NodeId, u64> {
        self.node.members.lags(within).await
    }

    /// The [feature level](Machine::level_of) that all members support. It never falls.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.node.engine.state.feature_level()
    }

    /// The shortest of the last eight round trips to a member; `None` until it has answered.
    #[must_use]
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.node.engine.distances.round_trip(node.0)
    }

    /// The round trip to the nearest majority, the least cost of a linearizable read; `None` while none answers.
    #[must_use]
    pub fn majority_round_trip(&self) -> Option<Duration> {
        self.node.engine.distances.majority()
    }

    /// What to add to a LAN timeout for a request to this member: three round trips, or zero on a LAN.
    #[must_use]
    pub fn margin(&self, node: NodeId) -> Duration {
        self.node.engine.distances.margin(node.0)
    }

    /// This node's metrics in the OpenMetrics text format, without the final `# EOF`. DESIGN.md lists them; all names begin
    /// with `fed_raft_`.
    #[must_use]
    pub fn metrics(&self) -> String {
        self.node
            .engine
            .metrics
            .render(|gauges| self.node.update_gauges(gauges))
    }

    /// Whether the Raft task runs and the state can be read, both within the time. This is the check for a watchdog: it
    /// does not depend on a quorum.
    pub async fn responds(&self, within: Duration) -> bool {
        let node = self.node.clone();
        let state = tokio::task::spawn_blocking(move || node.status());
        let both = async { self.node.engine.raft.with_raft_state(|_| ()).await.is_ok() && state.await.is_ok() };
        tokio::time::timeout(within, both).await.unwrap_or(false)
    }
}
