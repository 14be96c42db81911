//! Starting and stopping.

use std::sync::Arc;
use std::time::Duration;

use fed_core::ids::NodeId;
use fed_core::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config as RaftConfig, SnapshotPolicy};

use crate::config::Config;
use crate::error::StartError;
use crate::identity::{self, Identity};
use crate::log::LogStore;
use crate::metrics::{Metrics, count_leaders};
use crate::node::{Leader, Life, Node, Parts};
use crate::platform::net::Listener;
use crate::platform::tasks;
use crate::propose::Queue;
use crate::raft::{Peer, Raft, changes};
use crate::read::ReadIndex;
use crate::security::{Door, Limits, Security};
use crate::state::{State, StateMachine};
use crate::status::{Member, Role};
use crate::timers::{self, Timeouts};
use crate::transport::{Channels, Network, serve};
use crate::watch::Capacity;
use crate::{disk, distance, propose, read, recover, session, shut_out, upkeep};

pub(crate) async fn start<M: Machine>(config: Config, machine: M) -> Result<Arc<Node<M>>, StartError> {
    config.check()?;
    let identity = owner(&config)?;
    check_name(&config, &identity)?;
    let lock = identity::lock(&config.data_dir)?;
    recover::check_finished(&config.data_dir)?;
    let life = Life::default();
    let metrics = Arc::new(Metrics::new());

    let (failing, then) = (life.clone(), config.on_failure);
    let log = LogStore::open(
        &config.data_dir.join("log"),
        &identity,
        config.faults.clone(),
        Arc::new(move |why: String| failing.fail(&why, then)),
        &metrics,
    )?;
    let state = State::open(
        &config.data_dir,
        &identity,
        machine,
        Capacity {
            revisions: config.watch_events,
            bytes: config.watch_bytes,
        },
        metrics.clone(),
    )?;

    #[cfg(feature = "simulation")]
    tell_start(&log, &state).map_err(|e| identity::at(&config.data_dir, e))?;
    state.check_snapshot_ahead()?;
    check_vote(&log, &state, &config)?;

    fit_log_to_state(&log, &state)
        .await
        .map_err(|e| identity::at(&config.data_dir, e))?;

    let listen = |source| StartError::Listen {
        address: config.listen.clone(),
        source,
    };
    let listener = Listener::bind(&config.listen).await.map_err(listen)?;
    let bound = listener.local_addr().map_err(listen)?;
    let advertise = match config.advertise.rsplit_once(':') {
        None => bound.to_string(),
        Some((host, "0")) => format!("{host}:{}", bound.port()),
        Some(_) => config.advertise.clone(),
    };

    let channels = Channels::new(identity.clone(), config.security.clone(), metrics.clone());
    let channels = Arc::new(channels);
    let data_dir = config.data_dir.clone();
    let core = |e: &dyn std::fmt::Display| {
        let failure = e.to_string();
        let damage = upkeep::damage(upkeep::cause(&failure), &data_dir);
        damage.unwrap_or(StartError::Core(failure))
    };
    let raft: Raft<M> = openraft::Raft::new(
        identity.node.0,
        Arc::new(raft_config(&config, &identity).validate().map_err(|e| core(&e))?),
        Network::new(channels.clone(), life.stop.clone()),
        log.clone(),
        StateMachine::new(state.clone()),
    )
    .await
    .map_err(|e| core(&e))?;

    let (changed, changes) = tokio::sync::watch::channel(());
    let forwarding = changes::forward(raft.server_metrics(), changed);
    life.tasks
        .spawn(life.stop.clone().run_until_cancelled_owned(forwarding));

    let (queue, waiting) = Queue::new(config.queue_requests, config.queue_bytes);
    let (read_index, asking) = ReadIndex::new(config.queue_requests);
    let node = Arc::new(Node::new(Parts {
        config,
        identity,
        bound,
        advertise,
        raft,
        changes,
        log,
        state,
        channels,
        queue,
        read_index,
        life,
        metrics,
        lock,
    }));
    found_cluster(&node).await.map_err(|e| core(&e))?;

    let tasks = &node.life.tasks;
    let here = Arc::downgrade(&node);
    let gone = Arc::new(move |id: NodeId| here.upgrade().is_some_and(|node| node.state.is_retired(id.0)));
    let limits = match node.config.security {
        Security::Plaintext => Limits::without_certificates(),
        Security::Tls(_) => Limits::default(),
    };
    let door = Door::around(listener, &node.config.security, &[b"h2"], limits, gone);
    let serving = serve(
        Arc::downgrade(&node),
        door.map_err(|e| core(&e))?,
        node.life.stop.clone(),
    );
    tasks.spawn(serving);
    tasks.spawn(timers::run(node.clone()));
    tasks.spawn(distance::run(node.clone()));
    tasks.spawn(propose::run(node.clone(), waiting));
    tasks.spawn(read::run(node.clone(), asking));
    tasks.spawn(session::run(node.clone()));
    tasks.spawn(upkeep::run(node.clone()));
    tasks.spawn(upkeep::check_what_is_there(node.clone()));
    tasks.spawn(count_leaders(node.clone()));
    tasks.spawn(end_with(node.clone()));
    tasks.close();
    // A simulated disk has no threads of the machine beside it, and nobody restarts a simulated node that has been told to go.
    if !cfg!(feature = "simulation") {
        node.life.tasks.spawn(shut_out::run(node.clone()));
        disk::start(&node).map_err(|e| core(&e))?;
    }
    tracing::info!(node = %node.id(), address = %node.bound, "the node is up");
    Ok(node)
}

/// Whatever ends the node ends its part in the cluster: a leader that has failed would go on keeping the others from electing.
async fn end_with<M: Machine>(node: Arc<Node<M>>) {
    node.life.stop.cancelled().await;
    node.state.hub.close();
    if let Err(error) = node.raft.shutdown().await {
        tracing::debug!(%error, "the consensus core had already failed");
    }
}

#[cfg(feature = "simulation")]
fn tell_start<M: Machine>(log: &LogStore, state: &State<M>) -> std::io::Result<()> {
    let snapshot = state.last_snapshot();
    let damaged = snapshot.as_ref().filter(|snapshot| !snapshot.check());
    let damaged = damaged
        .and_then(|snapshot| snapshot.damage())
        .map(|damage| damage.to_string());
    let last = snapshot.and_then(|snapshot| snapshot.manifest.last);
    log.tell_start(state.view().applied(), last.map(Into::into), damaged)
}

/// A log without a vote that the state has seen is not whole: the node could vote a second time in a term.
fn check_vote<M: Machine>(log: &LogStore, state: &State<M>, config: &Config) -> Result<(), StartError> {
    #[cfg(feature = "planted-bugs")]
    if crate::planted::is("vote-not-persisted") {
        return Ok(());
    }
    match state.view().applied() {
        Some(applied) if !log.has_voted_for(applied) => Err(StartError::Damaged {
            path: config.data_dir.join("log"),
            what: format!(
                "the state has changes from term {}, but the log has no vote for that term or later: a part of the \
                 log is missing",
                applied.leader_id.term
            ),
        }),
        _ => Ok(()),
    }
}

/// After a crash the state may be ahead of the log. openraft then purges the log and builds a snapshot, in that order.
/// Building it first keeps `purged <= snapshot` if the node crashes again.
async fn fit_log_to_state<M: Machine>(log: &LogStore, state: &Arc<State<M>>) -> std::io::Result<()> {
    let Some(applied) = state.view().applied() else {
        return Ok(());
    };
    if log.clone().fit(applied).await? {
        tracing::info!(
            index = applied.index,
            "the state is ahead of the log: taking a snapshot"
        );
        let state = state.clone();
        tasks::blocking(move || state.build_snapshot()).await?;
    }
    Ok(())
}

fn owner(config: &Config) -> Result<Identity, StartError> {
    let identity = identity::inspect(&config.data_dir)?.ok_or_else(|| StartError::Empty(config.data_dir.clone()))?;
    match config.expect_node {
        Some(expected) if expected != identity.node => Err(StartError::OtherNode {
            path: config.data_dir.clone(),
            expected,
            found: identity.node,
        }),
        _ => Ok(identity),
    }
}

/// The certificate must be this node's.
fn check_name(config: &Config, identity: &Identity) -> Result<(), StartError> {
    let Security::Tls(keyring) = &config.security else {
        return Ok(());
    };
    let (expected, found) = (identity.name(), keyring.name());
    if expected == found {
        return Ok(());
    }
    Err(StartError::OtherName { expected, found })
}

/// The first start of the first node makes the cluster. The question is asked of every node: once the core answers, the members it had
/// before are known to whoever asks for them.
async fn found_cluster<M: Machine>(node: &Node<M>) -> Result<(), String> {
    let initialized = node.raft.is_initialized().await.map_err(|e| e.to_string())?;
    if !node.identity.founder || initialized {
        return Ok(());
    }
    let first = Peer {
        address: node.advertise.clone(),
        incarnation: node.identity.incarnation,
    };
    let members = std::collections::BTreeMap::from([(node.identity.node.0, first)]);
    node.raft.initialize(members).await.map_err(|e| e.to_string())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn raft_config(config: &Config, identity: &Identity) -> RaftConfig {
    let timeouts = Timeouts::of(config);
    RaftConfig {
        cluster_name: identity.cluster.to_string(),
        // Without the tick (see `timers`), these are the heartbeat timeout, the vote timeout and the lease.
        enable_tick: false,
        enable_elect: false,
        enable_pre_vote: Some(true),
        heartbeat_interval: millis(timeouts.heartbeat_reply()),
        election_timeout_min: millis(timeouts.lease()) - 1,
        election_timeout_max: millis(timeouts.lease()),
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: config.keep_entries,
        purge_batch_size: (config.keep_entries / 10).max(1),
        // Beyond this a snapshot is sent, before it the entries are.
        replication_lag_threshold: config.keep_entries.saturating_mul(2).max(1000),
        max_payload_entries: 1024,
        install_snapshot_timeout: 300_000,
        backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
        ..RaftConfig::default()
    }
}

/// Handing over, stopping, draining, flushing: each has its share of 5 s.
const HAND_OVER: Duration = Duration::from_millis(1500);
const STOP_CORE: Duration = Duration::from_millis(1500);
const DRAIN: Duration = Duration::from_millis(1000);
const FLUSH: Duration = Duration::from_millis(800);

impl<M: Machine> Node<M> {
    pub(crate) async fn shutdown(&self) {
        if self.life.is_closing() {
            // It failed, or somebody else is at it and hands the leadership over.
            drop(tokio::time::timeout(HAND_OVER, self.life.stop.cancelled()).await);
        } else {
            self.life.closing.cancel();
            // Late or not, the node stops; the others elect.
            drop(tokio::time::timeout(HAND_OVER, self.hand_over()).await);
        }
        self.life.end("it was shut down");
        match tokio::time::timeout(STOP_CORE, self.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the consensus core failed"),
            Err(_) => tracing::warn!("the consensus core did not end in time"),
        }
        if tokio::time::timeout(DRAIN, self.life.tasks.wait()).await.is_err() {
            tracing::warn!("some tasks did not end in time");
        }
        match tokio::time::timeout(FLUSH, self.log.flush()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the log was not flushed"),
            Err(_) => {
                // What was acknowledged is on the disk: that was waited for then.
                tracing::warn!("timed out flushing the log");
                self.log.leave_the_disk_alone();
            }
        }
    }

    /// Gives leadership to the voter that has most, if this node leads.
    pub(crate) async fn hand_over(&self) {
        self.distances.abstain();
        self.hand_over_to(|member| member.lag.unwrap_or(u64::MAX)).await;
    }

    /// Gives leadership to the next voter in the order of their ids, if this node leads: so all have their turn.
    pub(crate) async fn pass_on(&self) {
        self.distances.abstain();
        let here = self.identity.node;
        self.hand_over_to(|member| (member.id < here, member.id)).await;
    }

    /// Transfers leadership to the first live voter in this order, and waits until this node's term as leader ends.
    pub(crate) async fn hand_over_to<O: Ord>(&self, order: impl Fn(&Member) -> O) {
        if self.leader() != Leader::Here {
            return;
        }
        let members = self.members();
        let next = members
            .iter()
            .filter(|m| m.role == Role::Voter && self.is_alive(m))
            .min_by_key(|m| order(m));
        let Some(next) = next else { return };
        let term_led = || {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.state.is_leader().then_some(metrics.current_term)
        };
        let Some(term) = term_led() else { return };
        if self.raft.trigger().transfer_leader(next.id.0).await.is_err() {
            return;
        }
        while term_led() == Some(term) {
            self.leader_changed(Duration::from_millis(50)).await;
        }
    }
}
