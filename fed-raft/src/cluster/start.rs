//! Starts the parts of a node and connects them.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;

use super::service::Service;
use super::upkeep;
use crate::base::config::Config;
use crate::base::error::StartError;
use crate::client::ask::Requests;
use crate::client::propose::Proposer;
use crate::client::read::Reads;
use crate::client::session::Sessions;
use crate::consensus::{Engine, disk, start};
use crate::membership::{Members, discovery, exclusion};
use crate::platform::net::Listener;
use crate::security::{Door, Limits, Security};
use crate::transport::serve;

/// The parts of a running node. Only the handle and the peer service see all of them.
pub(super) struct Parts<M: Machine> {
    pub(super) engine: Arc<Engine<M>>,
    pub(super) proposer: Arc<Proposer<M>>,
    pub(super) reads: Arc<Reads<M>>,
    pub(super) sessions: Arc<Sessions<M>>,
    pub(super) requests: Arc<Requests<M>>,
    pub(super) members: Arc<Members<M>>,
    /// The address of the peer listener.
    pub(super) bound: SocketAddr,
}

/// With port 0 on an unchanged host, the address to try first: the peers know only that port.
fn previous_address(config: &Config, recorded: Option<String>) -> Option<String> {
    let listen = config.listen.strip_suffix(":0")?;
    let advertised = if config.advertise.is_empty() {
        listen
    } else {
        config.advertise.strip_suffix(":0")?
    };
    let (host, port) = recorded.as_deref()?.rsplit_once(':')?;
    // Without `advertise`, a name is recorded as the IP address that it was bound to.
    let is_name = advertised.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    (host == advertised || is_name && config.advertise.is_empty()).then(|| format!("{listen}:{port}"))
}

/// Builds the parts. The node neither serves its peers nor campaigns until [`run`].
pub(super) async fn assemble<M: Machine>(config: Config, machine: M) -> Result<(Arc<Parts<M>>, Door), StartError> {
    let opened = start::open(&config, machine).await?;
    let listen = |source| StartError::Listen {
        address: config.listen.clone(),
        source,
    };
    let mut listener = None;
    if let Some(address) = previous_address(&config, opened.state.address_of(opened.identity.node.0)) {
        listener = Listener::bind(&address).await.ok();
    }
    let listener = match listener {
        Some(listener) => listener,
        None => Listener::bind(&config.listen).await.map_err(listen)?,
    };
    let bound = listener.local_addr().map_err(listen)?;
    let advertise = match config.advertise.rsplit_once(':') {
        None => bound.to_string(),
        Some((host, "0")) => format!("{host}:{}", bound.port()),
        Some(_) => config.advertise.clone(),
    };

    let engine = Arc::new(start::start(config, opened).await?);
    let core = |e: &dyn std::fmt::Display| start::not_started(e, &engine.config.data_dir);
    start::found_cluster(&engine, &advertise).await.map_err(|e| core(&e))?;

    let weak = Arc::downgrade(&engine);
    let removed = Arc::new(move |id: NodeId| weak.upgrade().is_some_and(|engine| engine.state.is_retired(id.0)));
    let limits = match engine.config.security {
        Security::Plaintext => Limits::without_certificates(),
        Security::Tls(_) => Limits::default(),
    };
    let door = Door::around(listener, &engine.config.security, &[b"h2"], limits, removed).map_err(|e| core(&e))?;

    let (proposer, reads) = (Proposer::start(&engine), Reads::start(&engine));
    let parts = Arc::new(Parts {
        engine: engine.clone(),
        sessions: Sessions::start(&engine, &proposer),
        requests: Arc::new(Requests::new(&engine)),
        members: Arc::new(Members::new(&engine, &reads, advertise)),
        proposer,
        reads,
        bound,
    });
    Ok((parts, door))
}

pub(super) fn run<M: Machine>(parts: &Arc<Parts<M>>, door: Door) -> Result<(), StartError> {
    let engine = &parts.engine;
    let tasks = &engine.life.tasks;
    tasks.spawn(serve(Service::new(parts), door, engine.life.stop.clone()));
    start::spawn_tasks(engine);
    tasks.spawn(upkeep::run(engine.clone(), parts.members.clone()));
    tasks.spawn(discovery::run(parts.members.clone()));
    tasks.close();
    // A simulated disk has no threads beside it, and nobody restarts a simulated node that has been removed.
    if !cfg!(feature = "simulation") {
        tasks.spawn(exclusion::run(engine.clone(), parts.requests.clone()));
        disk::start(engine).map_err(|e| start::not_started(&e, &engine.config.data_dir))?;
    }
    tracing::info!(node = %engine.id(), address = %parts.bound, "the node is up");
    Ok(())
}
