//! A running edge node: the bridge, router and services of a member, over a partial map.

mod lookups;
mod port;
mod questions;
mod replica;
pub(super) mod trust;
mod uplink;
mod voicemail;

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use fed_ari::bridge::Bridge;
use fed_ari::client::AriClient;
use fed_ari::port::MapPort;
use fed_ari::router::Router;
use fed_ari::services::Services;
use fed_node_base::codes::Code;
use fed_node_base::config::Config;
use fed_node_base::identity::edge::{self, EdgeIdentity};
use fed_node_base::{Exit, Failure, Outcome, datadir};
use fed_raft::security::NodeName;
use futures::FutureExt;
use tokio::net::TcpListener;
use tokio::signal::unix::Signal;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::lookups::Lookups;
use self::port::EdgePort;
use self::questions::Answers;
use self::replica::Replica;
use self::uplink::Uplink;
use super::listeners::{agi_failed, bind_agi, own_address, redirect_reached, start_redirect};
use super::peer_states::{self, PeerStates};
use super::{RunError, asterisk, cleanup_deadline, node, not_started, record, service_manager, services};
use crate::server::sip::RedirectServer;
use crate::service::cluster::service_requests::ClusterTransport;

/// How long a start waits for the leader before it uses the saved map, which may lack the newest users.
const FIRST_UPDATE: Duration = Duration::from_secs(3);

/// Serves until a signal arrives or this node is removed.
pub(super) async fn run(config: &Config, [mut terminate, mut interrupt, mut restart]: [Signal; 3]) -> Outcome {
    // Returns whether a restart follows.
    let mut signalled = async || {
        tokio::select! {
            _ = terminate.recv() => false,
            _ = interrupt.recv() => false,
            _ = restart.recv() => true,
        }
    };
    let client = node::ari_client(config).map_err(|error| not_started(&error))?;
    let client =
        client.ok_or_else(|| Failure::usage("an edge node needs an Asterisk with ARI: set asterisk.enabled"))?;
    let identity = EdgeIdentity::read(&config.data_dir).map_err(|error| not_started(&error.into()))?;
    let name = identity.name;
    if let Some(expected) = config.node.id.filter(|id| *id != name.node.0) {
        return Err(Failure::usage(format!(
            "node.id is {expected}, but the data folder is that of node {}",
            name.node
        )));
    }
    let lock = std::fs::File::open(&config.data_dir)?;
    let locked = rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    locked.map_err(|_| not_started(&fed_raft::StartError::InUse(config.data_dir.clone()).into()))?;

    let port = Arc::new(EdgePort::new(name.node, Replica::open(&config.data_dir)));
    let (mut tasks, answers) = (JoinSet::new(), Arc::new(OnceLock::new()));
    let uplink = Uplink {
        identity,
        port: port.clone(),
        session_ttl: Duration::from_millis(config.raft.session_ttl_ms),
        answers: answers.clone(),
    };
    let removed = uplink.run().boxed().shared();
    tasks.spawn(removed.clone());
    tasks.spawn(port.replica.clone().keep_saved());
    tasks.spawn(async { match service_manager::tidying().await {} });
    tokio::select! {
        _ = signalled() => return Ok(()),
        () = removed.clone() => {}
        () = has_map(&port) => {}
    }
    let started = start(config, name, client, &port, &answers, &mut tasks).await;
    let (bridge, redirect) = started.map_err(|error| not_started(&error))?;
    let outcome = tokio::select! {
        is_restart = signalled() => {
            if is_restart {
                bridge.hand_over().await;
            }
            Ok(())
        }
        () = removed => {
            let why = format!("node {} was removed from the federation: empty its data folder to join again", name.node);
            Err(Failure::new(Exit::Refused, why).coded(Code::NodeRemoved))
        }
    };
    if outcome.is_ok() {
        bridge.stop().await;
        port.replica.save();
    } else {
        port.replica.erase();
        tokio::select! {
            () = asterisk::withdraw(bridge.withdraw()) => {}
            () = cleanup_deadline(signalled()) => {}
        }
    }
    service_manager::stopping();
    tasks.shutdown().await;
    redirect.stop().await;
    tracing::info!("stopped");
    outcome
}

/// Without a saved map this waits for the leader indefinitely: the bridge would delete every device from Asterisk.
async fn has_map(port: &EdgePort) {
    let mut link = port.link.subscribe();
    let synced = link.wait_for(|link| link.as_ref().is_some_and(|link| link.synced));
    let limit = if port.applied().0 == 0 {
        Duration::MAX
    } else {
        FIRST_UPDATE
    };
    if timeout(limit, synced).await.is_err() {
        tracing::warn!("the leader is unreachable; serving from the saved map");
    }
}

async fn start(
    config: &Config,
    name: NodeName,
    client: AriClient,
    edge: &Arc<EdgePort>,
    answers: &OnceLock<Answers>,
    tasks: &mut JoinSet<()>,
) -> Result<(Bridge, RedirectServer), RunError> {
    let port: Arc<dyn MapPort> = edge.clone();
    let transport = Box::new(ClusterTransport(edge.clone()));
    let services = Services::new(port.clone(), Some(client.clone()), transport, config.data_dir.clone());
    services::inspect_files(config, &services);
    services.disk.set_reserve(config.disk.min_free_mb << 20);
    let router = Arc::new(Router::remembering(
        port.clone(),
        datadir::used_capabilities(&config.data_dir),
    ));
    services.register_handlers(&router);
    let agi = bind_agi(config).await?;
    let host = agi.local_addr().map_err(|source| agi_failed(config, source))?.ip();
    let host = if host.is_unspecified() {
        Ipv4Addr::LOCALHOST.into()
    } else {
        host
    };
    let http = TcpListener::bind((host, 0))
        .await
        .map_err(|source| agi_failed(config, source))?;
    let own_address = own_address(config).await;
    let redirect = start_redirect(config, own_address, &port, &router).await?;

    let (told, telling) = watch::channel(record::Told::default());
    let reached = redirect_reached(config, redirect.addresses(), own_address);
    let (bridge, asterisk) = asterisk::start(config, name, client.clone(), (&services, &router), reached, told, tasks);
    services::start(&services, Some(&bridge), tasks);
    tasks.spawn(services.clone().route_with(router.clone()));
    crate::service::placement::load::serve(&services, &router);
    crate::service::sql::Sql::new(&services, config).start(Weak::new(), tasks);
    crate::service::sounds::Sounds::start(config, None, &services, tasks);
    tasks.spawn(voicemail::count_messages(services.clone()));
    tasks.spawn(follow_clocks(
        edge.clone(),
        PeerStates::serve(&services),
        router.clone(),
    ));
    let lookups = Lookups::new(edge.clone(), client, bridge.watch_written());
    tasks.spawn(async move {
        if let Err(error) = lookups.serve(http).await {
            tracing::error!(%error, "the lookup server stopped");
        }
    });
    tasks.spawn(agi.run(router));
    let mut wanted = edge::record(name.node, config.node.name.clone(), config.sip_advertised().to_string());
    (wanted.weight, wanted.zone) = (config.node.weight, config.node.zone.clone());
    tasks.spawn(async move { record::keep(&*port, wanted, telling, &Mutex::new(())).await });
    answers.get_or_init(|| Answers {
        name: config.node.name.clone(),
        asterisk,
        services,
        started: Instant::now(),
    });
    tracing::info!(node = %name.node, name = config.node.name, "serving as an edge node");
    Ok((bridge, redirect))
}

/// Tells the router how the other nodes' clocks differ.
async fn follow_clocks(port: Arc<EdgePort>, states: PeerStates, router: Arc<Router>) {
    loop {
        if let Some(leader) = port.leader()
            && let Ok(fetched) = states.fetch(leader).await
        {
            states.publish(&fetched, &router);
        }
        // The polling interval.
        sleep(peer_states::INTERVAL).await;
    }
}
