//! Starts the parts of a node and connects them.

use std::net::SocketAddr;
use std::sync::Arc;

use fed_core::ids::NodeId;
use fed_core::machine::Machine;

use super::service::Service;
use super::upkeep;
use crate::base::config::Config;
use crate::base::error::StartError;
use crate::client::ask::Requests;
use crate::client::propose::Proposer;
use crate::client::read::Reads;
use crate::client::session::Sessions;
use crate::consensus::{Engine, disk, start};
use crate::membership::{Members, exclusion};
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

pub(super) async fn start<M: Machine>(config: Config, machine: M) -> Result<Arc<Parts<M>>, StartError> {
    let opened = start::open(&config, machine).await?;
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
    let tasks = &engine.life.tasks;
    tasks.spawn(serve(Service::new(&parts), door, engine.life.stop.clone()));
    start::spawn_tasks(&engine);
    tasks.spawn(upkeep::run(engine.clone(), parts.members.clone()));
    tasks.close();
    // A simulated disk has no threads beside it, and nobody restarts a simulated node that has been removed.
    if !cfg!(feature = "simulation") {
        tasks.spawn(exclusion::run(engine.clone(), parts.requests.clone()));
        disk::start(&engine).map_err(|e| core(&e))?;
    }
    tracing::info!(node = %engine.id(), address = %bound, "the node is up");
    Ok(parts)
}
