//! One running node: what all its parts share.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fed_core::ids::NodeId;
use fed_core::machine::Machine;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::{Config, OnFailure};
use crate::disk::Disk;
use crate::distance::Distances;
use crate::error::StartError;
use crate::identity::Identity;
use crate::lanes::Lanes;
use crate::log::LogStore;
use crate::metrics::Metrics;
use crate::platform::{chance, fs};
use crate::propose::Queue;
use crate::raft::{LogId, Peer, Raft};
use crate::read::ReadIndex;
use crate::scribe::{Scribe, Written};
use crate::session::Sessions;
use crate::state::State;
use crate::transport::Channels;

pub(crate) struct Node<M: Machine> {
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    /// Drawn at each start: tells two processes with the same folder apart.
    pub(crate) process: u64,
    /// The address really bound.
    pub(crate) bound: SocketAddr,
    /// What the others are told.
    pub(crate) advertise: String,
    pub(crate) raft: Raft<M>,
    /// See [`crate::raft::changes`].
    pub(crate) changes: watch::Receiver<()>,
    pub(crate) log: LogStore,
    pub(crate) state: Arc<State<M>>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) distances: Distances,
    pub(crate) lanes: Lanes,
    pub(crate) queue: Queue<M>,
    pub(crate) read_index: ReadIndex,
    pub(crate) sessions: Sessions,
    pub(crate) life: Life,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) disk: Arc<Disk>,
    /// When this node last heard from a leader.
    heard: Mutex<Option<Instant>>,
    /// Held while a snapshot comes in.
    pub(crate) receiving: tokio::sync::Mutex<()>,
    /// Held while this node, as leader, changes the members: what was written down of it.
    pub(crate) changing: tokio::sync::Mutex<Written>,
    /// Answers what other members' programs ask.
    pub(crate) answerer: OnceLock<crate::ask::Answerer>,
    /// Answers learners whose certificates have expired.
    pub(crate) renewer: OnceLock<crate::ask::Answerer>,
    pub(crate) relay: OnceLock<crate::ask::Relay>,
    /// Decides who may join.
    pub(crate) doorkeeper: OnceLock<Arc<dyn crate::doorkeeper::Doorkeeper>>,
    /// Writes changes of the members down.
    pub(crate) scribe: OnceLock<Arc<dyn Scribe>>,
    pub(crate) zone_of: OnceLock<crate::ZoneOf>,
    _lock: fs::Lock,
}

/// Where the leader is, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Leader {
    Here,
    There { id: u64, address: String },
    Unknown,
}

/// Running, stopping, stopped.
#[derive(Clone, Default)]
pub(crate) struct Life {
    /// No more proposals.
    pub(crate) closing: CancellationToken,
    /// All tasks end.
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    why: Arc<OnceLock<String>>,
}

impl Life {
    /// Ends everything, with the reason that calls are told. The first reason stays.
    pub(crate) fn end(&self, why: &str) {
        // Only the first one is kept.
        drop(self.why.set(why.to_owned()));
        self.closing.cancel();
        self.stop.cancel();
    }

    /// A failure after which nothing may be acknowledged.
    pub(crate) fn fail(&self, why: &str, then: OnFailure) {
        self.fail_with(why, then, OnFailure::STATUS);
    }

    /// What is on the disk is damaged, and will be at the next start.
    pub(crate) fn fail_damaged(&self, damage: &StartError, then: OnFailure) {
        self.fail_with(&damage.to_string(), then, OnFailure::STATUS_DAMAGED);
    }

    /// Somebody else is this node. That is no better after another start.
    pub(crate) fn fail_copied(&self, why: &str, then: OnFailure) {
        self.fail_with(why, then, OnFailure::STATUS_DAMAGED);
    }

    fn fail_with(&self, why: &str, then: OnFailure, status: i32) {
        tracing::error!(why, "fatal error: this node is stopping");
        self.end(why);
        if then == OnFailure::ExitProcess {
            std::process::exit(status);
        }
    }

    pub(crate) fn why(&self) -> Option<String> {
        self.why.get().cloned()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.is_cancelled()
    }

    /// What a call is told that comes too late.
    pub(crate) fn reason(&self) -> String {
        self.why().unwrap_or_else(|| "it is stopping".to_owned())
    }
}

pub(crate) struct Parts<M: Machine> {
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    pub(crate) bound: SocketAddr,
    pub(crate) advertise: String,
    pub(crate) raft: Raft<M>,
    pub(crate) changes: watch::Receiver<()>,
    pub(crate) log: LogStore,
    pub(crate) state: Arc<State<M>>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) queue: Queue<M>,
    pub(crate) read_index: ReadIndex,
    pub(crate) life: Life,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) lock: fs::Lock,
}

impl<M: Machine> Node<M> {
    pub(crate) fn new(parts: Parts<M>) -> Self {
        Self {
            disk: Arc::new(Disk::new(&parts.config)),
            distances: Distances::new(parts.identity.node.0),
            metrics: parts.metrics,
            config: parts.config,
            identity: parts.identity,
            process: chance::draw_u64() | 1,
            bound: parts.bound,
            advertise: parts.advertise,
            raft: parts.raft,
            changes: parts.changes,
            log: parts.log,
            state: parts.state,
            channels: parts.channels,
            lanes: Lanes::new(),
            queue: parts.queue,
            read_index: parts.read_index,
            sessions: Sessions::default(),
            life: parts.life,
            heard: Mutex::new(None),
            answerer: OnceLock::new(),
            renewer: OnceLock::new(),
            relay: OnceLock::new(),
            doorkeeper: OnceLock::new(),
            zone_of: OnceLock::new(),
            scribe: OnceLock::new(),
            receiving: tokio::sync::Mutex::new(()),
            changing: tokio::sync::Mutex::default(),
            _lock: parts.lock,
        }
    }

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
