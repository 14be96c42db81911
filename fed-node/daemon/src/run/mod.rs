//! `run`: everything a node is, started in order and stopped in the reverse.

mod asterisk;
mod bootstrap;
mod edge;
mod error;
mod leave;
mod listeners;
mod logging;
mod migration;
mod node;
mod observer;
mod peer_states;
mod port;
mod record;
mod removal;
mod replication;
mod service_manager;
mod services;
mod session;
mod trunk_encryption;

#[doc(hidden)]
pub use edge::trust::renew as renew_edge_trust;
pub use error::RunError;
pub use node::Running;
pub use port::RaftPort;

use std::time::Duration;

use fed_node_base::codes::Code;
use fed_node_base::config::Config;
use fed_node_base::{Exit, Failure, Outcome};
use fed_raft::StartError;
use tokio::signal::unix::{SignalKind, signal};

/// How long a stop signal waits for the cleanup of Asterisk. With [`Running::stop`], it fits the unit's `TimeoutStopSec`.
const CLEANUP_GRACE: Duration = Duration::from_secs(8);

/// Serves until SIGTERM, SIGINT or SIGUSR2, which announces a restart, or until this node has left the federation.
///
/// # Errors
/// When the node cannot start, or had to stop by itself.
pub async fn run(config: Config) -> Outcome {
    logging::start(&config.log);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut restart = signal(SignalKind::user_defined2())?;
    // By default it would end the node, as when a terminal closes or logrotate signals every daemon.
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            tracing::info!("SIGHUP is ignored; restart the node to apply a new configuration");
        }
    });
    if fed_node_base::datadir::is_edge(&config.data_dir) {
        return edge::run(&config, [terminate, interrupt, restart]).await;
    }
    if let Some(name) = removal::recorded(&config.data_dir) {
        let signalled = async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
                _ = restart.recv() => {}
            }
        };
        return Err(removal::finish(&config, name, cleanup_deadline(signalled)).await);
    }
    if let Some(why) = fed_node_base::datadir::divergence(&config.data_dir) {
        let text = format!("{why}; {}", fed_node_base::datadir::SALVAGE);
        return Err(Failure::new(Exit::Refused, text).coded(Code::FolderOutOfDate));
    }
    let data_dir = config.data_dir.clone();
    let mut running = Running::start(config).await.map_err(|error| not_started(&error))?;
    let watched = service_manager::serving(&running);
    let ended = tokio::select! {
        // A signal that follows `leave` must not skip the cleanup.
        biased;
        end = running.ended() => Some(end.map_err(by_itself)),
        _ = terminate.recv() => { tracing::info!("SIGTERM: stopping"); None }
        _ = interrupt.recv() => { tracing::info!("interrupted: stopping"); None }
        _ = restart.recv() => { tracing::info!("SIGUSR2: stopping for a restart"); running.hand_over().await; None }
    };
    service_manager::stop_watching(watched).await;
    let is_member = match &ended {
        None => true,
        Some(Ok(_)) => false,
        Some(Err(failure)) => failure.code != Code::NodeRemoved,
    };
    if !is_member {
        removal::record(&data_dir, running.cluster().identity().name());
        tokio::select! {
            () = running.withdraw() => {}
            _ = service_manager::tidying() => {}
            () = cleanup_deadline(terminate.recv()) => {}
            () = cleanup_deadline(interrupt.recv()) => {}
        }
    }
    service_manager::stopping();
    running.stop().await;
    // A backup in progress ends with the process.
    fed_node_base::datadir::temporary::clear();
    match ended {
        Some(Err(failure)) => Err(failure),
        Some(Ok(why)) => {
            tracing::info!("{why}");
            Ok(())
        }
        None => Ok(()),
    }
}

/// Returns when a removed node must abandon the cleanup of its Asterisk.
async fn cleanup_deadline(signal: impl Future) {
    signal.await;
    tokio::time::sleep(CLEANUP_GRACE).await;
    tracing::warn!(
        "some of the federation's users are still in this Asterisk: restart it, or run this node again to finish \
         removing them"
    );
}

/// How a node that cannot start ends. What may pass by itself is tried again by the service manager: an address that this host has
/// not got yet, a port or folder that another process still holds. What stays so until somebody mends it is not.
fn not_started(error: &RunError) -> Failure {
    let exit = match error {
        RunError::Cluster(
            StartError::InUse(_) | StartError::Listen { .. } | StartError::Io { .. } | StartError::Core(_),
        )
        | RunError::Api(_)
        | RunError::Redirect(_)
        | RunError::Agi { .. }
        | RunError::File { .. } => Exit::Failed,
        RunError::Cluster(_)
        | RunError::Asterisk(_)
        | RunError::NoPassword { .. }
        | RunError::Secret(_)
        | RunError::Security(_) => Exit::Usage,
    };
    Failure::of(exit, error)
}

/// Why a node ended by itself. One that the others speak to no more would end the same way at every start.
fn by_itself(why: String) -> Failure {
    let (exit, code) = if why.contains("was removed from the cluster") {
        (Exit::Refused, Code::NodeRemoved)
    } else if why.contains("has lost entries that it had confirmed") {
        (Exit::Refused, Code::FolderOutOfDate)
    } else {
        (Exit::Failed, Code::NodeStopped)
    };
    Failure::new(exit, why).coded(code)
}
