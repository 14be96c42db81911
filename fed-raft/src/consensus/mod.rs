//! The running Raft engine: openraft on this node's storage and transport, its timers, and what it knows of the leader.

pub(crate) mod changes;
pub(crate) mod compaction;
pub(crate) mod disk;
pub(crate) mod distance;
mod divergence;
mod handover;
pub(crate) mod leaders;
pub(crate) mod members;
pub(crate) mod read_index;
pub(crate) mod receive;
pub(crate) mod start;
pub(crate) mod supervision;
mod timers;

use std::sync::Arc;
use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::config::Config;
use crate::base::lifecycle::Life;
use crate::base::metrics::Metrics;
use crate::consensus::disk::Disk;
use crate::consensus::distance::Distances;
use crate::platform::fs;
use crate::protocol::{LogId, Peer, TypeConfig};
use crate::storage::identity::Identity;
use crate::storage::log::LogStore;
use crate::storage::state::{State, StateMachine};
use crate::transport::Channels;

/// openraft and the lower layers that it runs on. The layers above keep their own state, and share only this.
pub(crate) struct Engine<M: Machine> {
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    pub(crate) life: Life,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) raft: openraft::Raft<TypeConfig, StateMachine<M>>,
    /// See [`changes`].
    pub(crate) changes: watch::Receiver<()>,
    pub(crate) log: LogStore,
    pub(crate) state: Arc<State<M>>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) distances: Distances,
    pub(crate) disk: Arc<Disk>,
    comparisons: Mutex<divergence::Comparisons>,
    /// When this node last heard from a leader.
    heard: Mutex<Option<Instant>>,
    /// Held while a snapshot comes in.
    receiving: tokio::sync::Mutex<()>,
    _lock: fs::Lock,
}

/// Where the leader is, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Leader {
    Here,
    There { id: u64, address: String },
    Unknown,
}

impl<M: Machine> Engine<M> {
    pub(crate) fn id(&self) -> NodeId {
        self.identity.node
    }

    pub(crate) fn leader(&self) -> Leader {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        match metrics.current_leader {
            Some(id) if id == self.identity.node.0 => {
                if metrics.state.is_leader() {
                    Leader::Here
                } else {
                    Leader::Unknown
                }
            }
            Some(id) => match metrics.membership_config.membership().get_node(&id) {
                Some(peer) => Leader::There {
                    id,
                    address: peer.address.clone(),
                },
                None => Leader::Unknown,
            },
            None => Leader::Unknown,
        }
    }

    /// Changes whenever the membership does.
    pub(crate) fn members_version(&self) -> Option<LogId> {
        *self.raft.metrics().borrow_watched().membership_config.log_id()
    }

    /// The leader as a peer is told it.
    pub(crate) fn leader_member(&self) -> Option<(u64, Peer)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let peer = metrics.membership_config.membership().get_node(&id)?;
        Some((id, peer.clone()))
    }

    /// Waits until the leader's id is `wanted`. Returns `false` if the engine ends first.
    async fn wait_for_leader(&self, wanted: impl Fn(Option<u64>) -> bool) -> bool {
        let mut changes = self.changes.clone();
        while !wanted(self.raft.server_metrics().borrow_watched().current_leader) {
            if changes.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Returns once the status names another leader than `known`, or after `at_most`.
    pub(crate) async fn leader_other_than(&self, known: Option<NodeId>, at_most: Duration) {
        let is_known = |leader: Option<u64>| leader.map(NodeId) == known;
        let changed = async {
            self.wait_for_leader(|leader| !is_known(leader)).await;
            // The status is built from these metrics, which are published a moment later.
            let mut all = self.raft.metrics();
            while is_known(all.borrow_and_update().current_leader) && all.changed().await.is_ok() {}
        };
        // Late or not, the caller looks again.
        drop(tokio::time::timeout(at_most, changed).await);
    }

    /// A pause before another attempt, which a change of leaders from now on ends early.
    pub(crate) async fn leader_changed(&self, at_most: Duration) {
        let before = self.raft.server_metrics().borrow_watched().current_leader;
        let changed = self.wait_for_leader(|leader| leader != before);
        // Late or not, the caller looks again.
        drop(tokio::time::timeout(at_most, changed).await);
    }

    /// Returns once another node than `leader` is known to lead. A leader whose machine died answers nothing at all,
    /// not even a refusal: who waits for it goes on as soon as there is a new one.
    pub(crate) async fn led_by_another(&self, leader: u64) {
        if !self.wait_for_leader(|known| known.is_some_and(|id| id != leader)).await {
            // The engine has ended; the caller has its own deadline.
            std::future::pending().await
        }
    }

    pub(crate) fn heard_from_leader(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    /// How long ago this node knew itself in touch with a majority: as leader, or through the leader.
    pub(crate) fn out_of_touch(&self) -> Duration {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if !metrics.state.is_leader() {
            let heard = *self.heard.lock();
            return heard.map_or(Duration::MAX, |heard| heard.elapsed());
        }
        let me = self.identity.node.0;
        // Not `voter_ids`: it makes a set of its own, for each local read of a leader.
        let voters = metrics.membership_config.membership().get_joint_config();
        if voters.iter().flatten().all(|&id| id == me) {
            return Duration::ZERO;
        }
        metrics.last_quorum_acked.map_or(Duration::MAX, |acked| acked.elapsed())
    }

    /// Whether this node leads and has heard of no majority for longer than an election takes. One that has just been elected has not been
    /// answered yet, and does not.
    pub(crate) fn leads_alone(&self) -> bool {
        let metrics = self.raft.metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.is_some() && self.is_cut_off()
    }

    /// Whether the rest of the cluster may have gone on without this node.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_too_long(self.out_of_touch())
    }

    /// Whether this time without contact exceeds the election timeout.
    pub(crate) fn is_too_long(&self, silence: Duration) -> bool {
        // Takes no lock in the usual case: every local read asks.
        let excess = silence.checked_sub(self.config.election_max);
        excess.is_some_and(|excess| excess > self.distances.voter_margin())
    }
}
