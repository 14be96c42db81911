//! Opens the data folder and starts openraft on it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::{Config as RaftConfig, SnapshotPolicy};

use super::timers::{self, Timeouts};
use super::{Engine, changes, distance, divergence, leaders, supervision};
use crate::base::config::Config;
use crate::base::error::StartError;
use crate::base::lifecycle::Life;
use crate::base::metrics::Metrics;
use crate::consensus::disk::Disk;
use crate::consensus::distance::Distances;
use crate::platform::{fs, tasks};
use crate::protocol::Peer;
use crate::security::Security;
use crate::storage::identity::{self, Identity};
use crate::storage::log::LogStore;
use crate::storage::state::{State, StateMachine};
use crate::storage::watch::Capacity;
use crate::storage::{offline, recover};
use crate::transport::{Channels, Network};

/// A data folder that is locked, open and consistent.
pub(crate) struct Opened<M: Machine> {
    pub(crate) identity: Identity,
    life: Life,
    metrics: Arc<Metrics>,
    log: LogStore,
    pub(crate) state: Arc<State<M>>,
    lock: fs::Lock,
}

/// Waits about 5 s for a folder that is in use. openraft's tasks, peer requests and the disk probe can outlive the last
/// handle of a stopped node, and the last of them closes the databases.
pub(crate) async fn open<M: Machine>(config: &Config, machine: M) -> Result<Opened<M>, StartError> {
    let machine = Arc::new(machine);
    let mut pauses = (0..10).map(|attempt| Duration::from_millis(5 << attempt));
    loop {
        match (try_open(config, machine.clone()).await, pauses.next()) {
            (Err(StartError::InUse(_)), Some(pause)) => tokio::time::sleep(pause).await,
            (opened, _) => return opened,
        }
    }
}

async fn try_open<M: Machine>(config: &Config, machine: Arc<M>) -> Result<Opened<M>, StartError> {
    config.check()?;
    let identity = owner(config)?;
    check_name(config, &identity)?;
    let lock = identity::lock(&config.data_dir)?;
    recover::check_finished(&config.data_dir)?;
    offline::refuse_diverged(&config.data_dir)?;
    let life = Life::default();
    let metrics = Arc::new(Metrics::new());

    let (failing, settings) = (life.clone(), config.clone());
    let on_failure = move |why: String| match why.starts_with(offline::DIVERGED) {
        true => divergence::stop(&failing, &settings, &why),
        false => failing.fail(&why, settings.on_failure),
    };
    let log = LogStore::open(
        &config.data_dir.join("log"),
        &identity,
        config.faults.clone(),
        Arc::new(on_failure),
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
    check_vote(&log, &state, config)?;

    if let Some(applied) = state.view().applied() {
        let last = log
            .last_request_id(applied)
            .map_err(|e| not_started(&e, &config.data_dir))?;
        state.history.set_last_request(last);
    }
    fit_log_to_state(&log, &state)
        .await
        .map_err(|e| identity::at(&config.data_dir, e))?;

    Ok(Opened {
        identity,
        life,
        metrics,
        log,
        state,
        lock,
    })
}

/// Starts openraft. It holds no election until [`spawn_tasks`].
pub(crate) async fn start<M: Machine>(config: Config, opened: Opened<M>) -> Result<Engine<M>, StartError> {
    let Opened {
        identity,
        life,
        metrics,
        log,
        state,
        lock,
    } = opened;
    let channels = Channels::new(identity.clone(), config.security.clone(), metrics.clone());
    let channels = Arc::new(channels);
    let core = |e: &dyn std::fmt::Display| not_started(e, &config.data_dir);
    let raft = openraft::Raft::new(
        identity.node.0,
        Arc::new(raft_config(&config, &identity).validate().map_err(|e| core(&e))?),
        Network::new(channels.clone(), Arc::downgrade(&state.history), life.stop.clone()),
        log.clone(),
        StateMachine::new(state.clone()),
    )
    .await
    .map_err(|e| core(&e))?;

    let (changed, changes) = tokio::sync::watch::channel(());
    let forwarding = changes::forward(raft.server_metrics(), changed);
    life.tasks
        .spawn(life.stop.clone().run_until_cancelled_owned(forwarding));

    Ok(Engine {
        disk: Arc::new(Disk::new(&config)),
        distances: Distances::new(identity.node.0),
        config,
        identity,
        life,
        metrics,
        raft,
        changes,
        log,
        state,
        channels,
        heard: Default::default(),
        comparisons: Default::default(),
        receiving: Default::default(),
        _lock: lock,
    })
}

pub(crate) fn spawn_tasks<M: Machine>(engine: &Arc<Engine<M>>) {
    let tasks = &engine.life.tasks;
    tasks.spawn(timers::run(engine.clone()));
    tasks.spawn(distance::run(engine.clone()));
    tasks.spawn(divergence::run(engine.clone()));
    tasks.spawn(supervision::check_what_is_there(engine.clone()));
    tasks.spawn(leaders::count_leaders(engine.clone()));
    tasks.spawn(supervision::end_with(engine.clone()));
}

/// The error for a failure during the start, which may have been caused by damaged data.
pub(crate) fn not_started(error: &dyn std::fmt::Display, data_dir: &Path) -> StartError {
    let failure = error.to_string();
    let damage = supervision::damage(supervision::cause(&failure), data_dir);
    damage.unwrap_or(StartError::Core(failure))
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
    let identity = identity::owner(&config.data_dir)?;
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

/// Initializes the cluster at the founder's first start. Every node calls it, because the stored membership is available
/// once it returns.
pub(crate) async fn found_cluster<M: Machine>(node: &Engine<M>, address: &str) -> Result<(), String> {
    let initialized = node.raft.is_initialized().await.map_err(|e| e.to_string())?;
    if !node.identity.founder || initialized {
        return Ok(());
    }
    let first = Peer {
        address: address.to_owned(),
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
