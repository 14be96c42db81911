//! How a node sees itself and its cluster.

use std::collections::BTreeSet;

use fed_machine::ids::{NodeId, Revision};
use fed_machine::machine::{self, Machine};
use openraft::async_runtime::watch::WatchReceiver;

use super::start::Parts;
use crate::base::metrics::Gauges;
use crate::consensus::members::Member;
use crate::protocol::LogId;

/// A node's current view of itself and of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub node: NodeId,
    /// The cluster.
    pub cluster: crate::security::ClusterId,
    /// The leader, if this node knows of one.
    pub leader: Option<NodeId>,
    /// Whether, within an election timeout, the leader heard from a quorum, or a follower from the leader.
    pub quorum: bool,
    /// The term.
    pub term: u64,
    /// The index of the last entry in the local log.
    pub last_index: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The index of the last entry in the local snapshot.
    pub snapshot_index: u64,
    /// The index of the last purged entry.
    pub purged_index: u64,
    /// The revision of the state here.
    pub revision: Revision,
    /// The hash of the state at that revision: equal revisions have equal hashes on all nodes.
    pub state_hash: u128,
    /// Commands up to this feature level may be proposed.
    pub feature_level: u32,
    /// Requests waiting at this node to be proposed.
    pub queued: usize,
    /// The index of the latest membership entry.
    pub members_index: u64,
    /// All members, ordered by id.
    pub members: Vec<Member>,
    /// The voters: one set, or two during joint consensus. See [`can_lose`](crate::can_lose).
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Whether free space is below [`Config::min_free_bytes`](crate::Config::min_free_bytes).
    pub low_space: bool,
    /// Why this node stopped, if it did.
    pub stopped: Option<String>,
}

impl<M: Machine> Parts<M> {
    pub(super) fn status(&self) -> Status {
        let members = self.engine.members();
        let quorum = !self.engine.is_cut_off();
        let view = self.engine.state.view();
        // A store that cannot even read its own hash has no state to speak of; the next apply stops the node.
        let state_hash = machine::state_hash(&*view).unwrap_or_default();
        let metrics = self.engine.raft.metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let groups = metrics.membership_config.membership().get_joint_config();
        Status {
            node: self.engine.identity.node,
            cluster: self.engine.identity.cluster,
            leader: metrics.current_leader.map(NodeId),
            quorum,
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: view.index(),
            snapshot_index: index(metrics.snapshot),
            purged_index: index(metrics.purged),
            revision: view.revision(),
            state_hash,
            feature_level: self.engine.state.feature_level(),
            queued: self.proposer.queued(),
            members_index: index(*metrics.membership_config.log_id()),
            members,
            voters: groups
                .iter()
                .map(|group| group.iter().copied().map(NodeId).collect())
                .collect(),
            low_space: self.engine.disk.is_low(),
            stopped: self.engine.life.why(),
        }
    }

    pub(super) fn update_gauges(&self, set: &Gauges) {
        let index = |id: Option<crate::protocol::LogId>| id.map_or(0, |id| id.index);
        {
            let raft = self.engine.raft.metrics();
            let raft = raft.borrow_watched();
            set.term.set(raft.current_term);
            set.is_leader.set(u64::from(raft.state.is_leader()));
            set.last_index.set(raft.last_log_index.unwrap_or(0));
            set.committed_index.set(index(raft.cluster_committed));
            set.snapshot_index.set(index(raft.snapshot));
            set.purged_index.set(index(raft.purged));
            set.voters.set(raft.membership_config.voter_ids().count() as u64);
        }
        set.differing_peers.set(self.engine.differing_peers() as u64);
        set.quorum.set(u64::from(!self.engine.is_cut_off()));
        let view = self.engine.state.view();
        set.applied_index.set(view.index());
        set.revision.set(view.revision().0);
        set.queue_requests.set(self.proposer.queued() as u64);
        let (watchers, lag) = self.engine.state.hub.watchers();
        set.watchers.set(watchers as u64);
        set.watch_lag_revisions.set(lag);
        // A store that cannot be read stops the node with the next apply.
        let sessions = self.engine.state.machine.open_sessions(&*view);
        set.sessions.set(sessions.map_or(0, |open| open.len() as u64));
        set.low_space.set(u64::from(self.engine.disk.is_low()));
        set.free_bytes.set(self.engine.disk.free_bytes());
        let members = self.engine.members();
        set.members.set(members.len() as u64);
        let peers = members.iter().filter(|m| m.id != self.engine.id());
        set.set_peers(peers.map(|m| (m.id, m.lag, m.silent)));
    }
}
