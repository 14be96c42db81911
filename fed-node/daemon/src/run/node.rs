//! A running node: its parts, in the order in which they start.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fed_ari::bridge::Bridge;
use fed_ari::client::AriClient;
use fed_ari::port::MapPort;
use fed_ari::router::Router;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::{Node, NodeState};
use fed_node_base::codes::Code;
use fed_node_base::config::Config;
use fed_node_base::datadir::{self, staging};
use fed_node_base::identity::{self, LocalToken};
use fed_node_cluster::consensus;
use fed_raft::security::Security;
use fed_raft::{Cluster, Hooks, StartError};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use super::asterisk::{self, NoAsterisk};
use super::error::RunError;
use super::leave::Leaver;
use super::listeners::{agi_failed, bind_agi, own_address, redirect_reached, start_redirect};
use super::observer::Observer;
use super::peer_states::PeerStates;
use super::record::{self, Told};
use super::{RaftPort, bootstrap, migration, services, session};
use crate::backup::{Schedule, Scheduled, Source};
use crate::security::{self, Admission, Refusals, Vault};
use crate::server::http::metrics;
use crate::server::sip::RedirectServer;
use crate::service::sounds::Sounds;
use crate::service::sql::Sql;
use crate::service::voicemail::Voicemail;
use crate::service::{ApiService, Asked, AsteriskSide, Authenticator, Batcher, Guard, Limits, NodeView};
use crate::telemetry::event_log::EventLog;

/// Longest wait for the parts to end; with the cluster's own, a stop takes 5 s at most.
const STOPPING: Duration = Duration::from_secs(2);

/// Longest delay of the start by the bootstrap or a migration. Without a quorum they continue in the background.
const PREPARING: Duration = Duration::from_secs(5);

/// A node that serves.
pub struct Running {
    cluster: Cluster<FederationMap>,
    bridge: Option<Bridge>,
    redirect: RedirectServer,
    api: JoinHandle<()>,
    tasks: JoinSet<()>,
    stop: CancellationToken,
    left: CancellationToken,
    addresses: Addresses,
}

/// Where a node really listens, also where port 0 was asked for.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// The other nodes.
    pub peer: SocketAddr,
    /// Clients.
    pub client: SocketAddr,
    /// SIP redirects; none when nothing was to be listened on.
    pub redirect: Option<SocketAddr>,
    /// FastAGI.
    pub agi: SocketAddr,
    /// Metrics; none when they are not served.
    pub metrics: Option<SocketAddr>,
}

impl Running {
    /// Starts every part. Local answers are given from then on, with or without a quorum. The first node of a new
    /// federation writes the initial settings before it accepts clients.
    ///
    /// # Errors
    /// [`RunError`] naming what is in the way and the remedy; nothing is left running.
    pub async fn start(config: Config) -> Result<Self, RunError> {
        let client = ari_client(&config)?;
        let realm = datadir::founding_realm(&config.data_dir).map_err(|source| RunError::File {
            path: config.data_dir.display().to_string(),
            source,
        })?;
        // Before anything is asked of a folder that holds no node.
        let cluster_dir = datadir::cluster_dir(&config.data_dir);
        if fed_raft::inspect(&cluster_dir)?.is_none() {
            return Err(StartError::Empty(cluster_dir).into());
        }
        if let Err(error) = staging::sweep(&config.data_dir) {
            tracing::warn!(folder = %config.data_dir.display(), %error, "failed to remove the temporary files of an interrupted command");
        }
        let vault = Arc::new(Vault::open(&config.data_dir).map_err(RunError::Secret)?);
        let mut raft = datadir::raft_config(&config);
        raft.security = identity::security(&config)?;
        let protection = raft.security.clone();
        let cluster = consensus::start(raft, hooks).await?;
        let started = Self::around(&config, client, realm, cluster.clone(), vault, &protection).await;
        if started.is_err() {
            cluster.shutdown().await;
        }
        started
    }

    /// Everything around the cluster's member.
    async fn around(
        config: &Config,
        client: Option<AriClient>,
        realm: Option<String>,
        cluster: Cluster<FederationMap>,
        vault: Arc<Vault>,
        protection: &Security,
    ) -> Result<Self, RunError> {
        let port: Arc<dyn MapPort> = Arc::new(RaftPort::new(cluster.clone(), vault.clone()));
        #[cfg(feature = "otel")]
        let port = crate::telemetry::traces::around(port, &cluster, &config.node.name);
        let (refusals, refused) = Refusals::channel();
        let refusals = Arc::new(refusals);
        let door = Arc::new(door(config, &cluster, refusals.clone())?);
        let services = services::new(config, &cluster, &port, client.clone());
        let has_pjsip = services.ari.is_some();
        let used = datadir::used_capabilities(&config.data_dir);
        let router = Arc::new(Router::remembering(port.clone(), used));
        services.register_handlers(&router);
        let agi = bind_agi(config).await?;
        let agi_address = agi.local_addr().map_err(|source| agi_failed(config, source))?;
        let own_address = own_address(config).await;
        let redirect = start_redirect(config, own_address, &port, &router).await?;
        let redirect_address = redirect.addresses().first().copied();

        let (stop, left) = (CancellationToken::new(), CancellationToken::new());
        let writing_record = Arc::new(Mutex::new(()));
        let mut tasks = JoinSet::new();
        tasks.spawn(security::keep(cluster.clone(), vault.clone()));
        tasks.spawn(security::write_refusals(cluster.clone(), refused));
        tasks.spawn(security::write_waiting(cluster.clone(), config.data_dir.clone()));
        let has_asterisk = client.is_some();
        let certificates = identity::Source::of(config);
        let mut keeper = None;
        if let (Some(source), Security::Tls(keyring)) = (&certificates, protection) {
            let keeps = security::CertificateKeeper::new(cluster.clone(), keyring.clone(), source.clone());
            let keeps = keeper.insert(Arc::new(Mutex::new(keeps))).clone();
            cluster.admit_with(Arc::new(Admission {
                cluster: cluster.clone(),
                source: source.clone(),
                keeper: keeps.clone(),
                vault: vault.clone(),
                refusals: refusals.clone(),
            }));
            tasks.spawn(security::keep_fresh(keeps.clone()));
            if let identity::Source::BuiltIn(folder) = source {
                tasks.spawn(security::succeed(cluster.clone(), keeps, folder.clone()));
            }
        }
        prepare_map(&cluster, &port, &vault, realm, &mut tasks).await;
        let (told, telling) = watch::channel(Told::default());
        let (bridge, asterisk): (Option<Bridge>, Arc<dyn AsteriskSide>) = match client {
            Some(client) => {
                let redirect = redirect_reached(config, redirect.addresses(), own_address);
                let name = cluster.identity().name();
                let (bridge, side) =
                    asterisk::start(config, name, client, (&services, &router), redirect, told, &mut tasks);
                (Some(bridge), side)
            }
            None => {
                let rhythm = session::rhythm(Duration::from_millis(config.raft.session_ttl_ms));
                let (port, stop) = (port.clone(), stop.clone());
                tasks.spawn(async move { session::hold(&*port, rhythm, stop).await });
                // Nobody tells anything, but the record is kept all the same.
                tasks.spawn(async move { told.closed().await });
                (None, Arc::new(NoAsterisk))
            }
        };

        services::start(&services, bridge.as_ref(), &mut tasks);

        tasks.spawn(services.clone().route_with(router.clone()));
        crate::service::placement::load::serve(&services, &router);
        let member = cluster.clone();
        let name_servers = move || member.members().iter().map(|member| member.id).collect();
        tasks.spawn(crate::server::dns::run(port.clone(), own_address, name_servers));
        tasks.spawn(crate::server::phones::run(services.clone()));

        let diary = Arc::new(EventLog::default());
        let observer = Observer {
            cluster: cluster.clone(),
            name: config.node.name.clone(),
            asterisk: asterisk.clone(),
            diary: diary.clone(),
            states: PeerStates::serve(&services),
            router: router.clone(),
            replication: Arc::default(),
        };
        observer.report_replication(&services);
        let voicemail = Voicemail::start(&cluster, &services, &vault, agi_address.ip(), &mut tasks);
        let sounds = Sounds::start(config, Some(&cluster), &services, &mut tasks);
        let source = Source::new(cluster.clone(), &config.data_dir, &config.node.name)
            .with_audio(voicemail.audio_for_backups(), sounds.audio_for_backups())
            .with_budget(services.disk.clone());
        let view = NodeView {
            pending: Default::default(),
            cluster: cluster.clone(),
            name: config.node.name.clone(),
            asterisk,
            diary,
            data_dir: config.data_dir.clone(),
            raft: config.raft.clone(),
            has_asterisk,
            door: door.clone(),
            vault: vault.clone(),
            certificates,
            keeper,
            leave: Arc::new(Leaver {
                cluster: cluster.clone(),
                vault: vault.clone(),
                voicemail: voicemail.clone(),
                sounds: sounds.clone(),
                services: services.clone(),
                turn: Arc::default(),
                writing_record: writing_record.clone(),
                left: left.clone(),
            }),
            backups: source.clone(),
            started: Instant::now(),
            stop: stop.clone(),
            sql: Sql::new(&services, config),
            batcher: Batcher::default(),
            http_url: Default::default(),
            edges: Default::default(),
            asked: Asked::default(),
            sounds,
            voicemail,
            router: router.clone(),
            services: services.clone(),
        };
        let service = ApiService::new(view);
        service.0.sql.clone().start(Arc::downgrade(&service.0), &mut tasks);
        service.answer_members();
        let (client_address, api) =
            crate::server::listener::serve(&config.client.listen, service.clone(), protection, stop.clone()).await?;
        let scheduled = Scheduled::of(&config.backup);
        let metrics = match &config.metrics.listen {
            Some(listen) => {
                let sources = metrics::Sources {
                    cluster: cluster.clone(),
                    backups: scheduled.clone(),
                    limits: door.limits().clone(),
                    refusals,
                    redirect: redirect.stats().clone(),
                    router: router.clone(),
                    agi: agi.stats(),
                    services: services.clone(),
                    voicemail: service.0.voicemail.clone(),
                    certificate: security::Validity::of(config, protection),
                };
                let entrance = metrics::Entrance {
                    listen,
                    door: (!config.metrics.open).then(|| door.clone()),
                    security: protection,
                };
                metrics::serve(entrance, sources, &mut tasks, stop.clone()).await
            }
            None => None,
        };
        // Bound last, in case the configuration gives its default port to another listener.
        if let Some(listen) = config.http_listen() {
            crate::server::http::listener::serve(listen, &service, protection, &mut tasks).await;
        }
        let addresses = Addresses {
            peer: cluster.address(),
            client: client_address,
            redirect: redirect_address,
            agi: agi_address,
            metrics,
        };

        let mut wanted = node_record(config, &cluster, &addresses);
        // From the first record on, or the other nodes would take the REGISTER of this server's own trunk for ours.
        wanted
            .capabilities
            .extend(has_pjsip.then(|| fed_ari::trunk_marks::SENDS.to_owned()));
        record::warn_of_another_address(&cluster.members(), &wanted);
        let member = cluster.clone();
        tasks.spawn(async move {
            // So that the audit log has who came.
            security::names_known(&member).await;
            record::keep(&*port, wanted, telling, &writing_record).await;
        });
        if !config.backup.every.is_zero() {
            let schedule = Schedule {
                cluster: cluster.clone(),
                source,
                config: config.backup.clone(),
                scheduled,
            };
            tasks.spawn(schedule.run(stop.clone()));
        }
        tasks.spawn(agi.run(router));
        tasks.spawn(observer.look_around());
        tracing::info!(
            node = %cluster.id(), name = config.node.name, peer = %addresses.peer, client = %addresses.client,
            redirect = addresses.redirect.map(tracing::field::display), agi = %addresses.agi, metrics = addresses.metrics.map(tracing::field::display), "serving"
        );
        Ok(Self {
            cluster,
            bridge,
            redirect,
            api,
            tasks,
            stop,
            left,
            addresses,
        })
    }

    /// Where it listens.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// The cluster's member.
    pub(super) fn cluster(&self) -> &Cluster<FederationMap> {
        &self.cluster
    }

    /// Waits until this node ends by itself: it left the federation (`Ok` with the words), or had to stop (`Err` with why).
    ///
    /// # Errors
    /// Why it had to stop.
    pub async fn ended(&self) -> Result<&'static str, String> {
        tokio::select! {
            () = self.left.cancelled() => Ok("left the federation"),
            why = self.cluster.stopped() => {
                if self.left.is_cancelled() { Ok("left the federation") } else { Err(why) }
            }
        }
    }

    /// For a node that is no member any more: its Asterisk forgets the federation, before [`Running::stop`].
    pub async fn withdraw(&mut self) {
        if let Some(bridge) = self.bridge.take() {
            asterisk::withdraw(bridge.withdraw()).await;
        }
    }

    /// Makes calls wait for the next process, before [`Running::stop`].
    pub(super) async fn hand_over(&self) {
        if let Some(bridge) = &self.bridge {
            bridge.hand_over().await;
        }
    }

    /// Stops within 5 s: clients and watches first, then the bridge (its Asterisk keeps its objects and calls), then the cluster's
    /// member, which hands leadership over.
    pub async fn stop(mut self) {
        self.stop.cancel();
        let parts = async {
            asterisk::stop(self.bridge.take()).await;
            let _ = (&mut self.api).await;
        };
        if tokio::time::timeout(STOPPING, parts).await.is_err() {
            self.api.abort();
            tracing::warn!("closed the remaining client connections");
        }
        self.tasks.shutdown().await;
        self.redirect.stop().await;
        self.cluster.shutdown().await;
        tracing::info!("stopped");
    }
}

/// The hooks that must be in place before this node can lead.
fn hooks(cluster: &Cluster<FederationMap>, hooks: &mut Hooks) {
    hooks.membership_audit = Some(Arc::new(security::MembersLog(cluster.clone())));
    hooks.zone_of = Some(|state, id| MapView::new(state).node(id).ok()??.value.zone);
    // The reason is in the log already, and a plain line would break its format.
    hooks.before_exit = Some(Arc::new(|why| {
        if why.contains("has diverged") {
            tracing::error!("{}", datadir::SALVAGE);
        }
    }));
}

/// Starts the bootstrap and the migration, and waits for those that are due: clients and the bridge must not act on
/// defaults that are about to be replaced.
async fn prepare_map(
    cluster: &Cluster<FederationMap>,
    port: &Arc<dyn MapPort>,
    vault: &Arc<Vault>,
    realm: Option<String>,
    tasks: &mut JoinSet<()>,
) {
    let (done, bootstrapped) = oneshot::channel::<()>();
    let (member, port, vault) = (cluster.clone(), port.clone(), vault.clone());
    tasks.spawn(async move {
        if let Some(realm) = realm {
            bootstrap::found(&*port, &vault, realm).await;
        }
        drop(done);
        migration::run(&member, &vault).await;
    });
    let prepared = async {
        let _ = bootstrapped.await;
        migration::completed(cluster).await;
    };
    if tokio::time::timeout(PREPARING, prepared).await.is_err() {
        tracing::warn!("starting before the initial or migrated settings are written; this needs a quorum");
    }
}

pub(super) fn ari_client(config: &Config) -> Result<Option<AriClient>, RunError> {
    let asterisk = &config.asterisk;
    if !asterisk.enabled {
        return Ok(None);
    }
    if asterisk.password.is_empty() {
        return Err(RunError::NoPassword {
            user: asterisk.username.clone(),
        });
    }
    let client = AriClient::new(asterisk.ari())?.with_realtime(fed_node_base::install::realtime::store(config));
    let installed = fed_node_base::install::drivers::read(config).map_err(|source| RunError::File {
        path: fed_node_base::install::drivers::path(config).display().to_string(),
        source,
    })?;
    Ok(Some(match installed {
        Some((drivers, ami)) => client.with_drivers(drivers, ami),
        None => client,
    }))
}

/// Who comes in: those with a token, or with `security.plaintext` everybody on this machine.
fn door(config: &Config, cluster: &Cluster<FederationMap>, refusals: Arc<Refusals>) -> Result<Authenticator, RunError> {
    let limits = Arc::new(Limits::new(config.client.calls_per_s, config.client.calls_at_once));
    let guard = if config.security.plaintext {
        tracing::warn!("security.plaintext: authentication is disabled");
        None
    } else {
        let map = cluster.clone();
        Some(Guard {
            local: LocalToken::make(&config.data_dir).unwrap_or_else(|why| {
                // A full disk is no reason to serve no calls.
                tracing::error!(
                    "failed to write the local token, so the command line needs --token-file: {why} [{}]",
                    Code::SecretsUnusable
                );
                LocalToken::nobodys()
            }),
            look_up: Box::new(move |id| MapView::new(&map.local()).token(id)),
        })
    };
    Ok(Authenticator::new(cluster.id(), guard, limits, refusals))
}

/// The record of this node, with the ports really bound where the configuration left them open.
fn node_record(config: &Config, cluster: &Cluster<FederationMap>, addresses: &Addresses) -> Node {
    let peer = config.peer_advertised();
    let client = config.client_advertised();
    let bound = |address: fed_node_base::address::Address, port| {
        if address.port() == 0 {
            address.with_port(port)
        } else {
            address
        }
    };
    Node {
        id: cluster.id(),
        name: config.node.name.clone(),
        peer_address: bound(peer, addresses.peer.port()).to_string(),
        client_address: bound(client, addresses.client.port()).to_string(),
        sip_address: config.sip_advertised().to_string(),
        asterisk_version: None,
        capabilities: Vec::new(),
        state: NodeState::Up,
        weight: config.node.weight,
        zone: config.node.zone.clone(),
    }
}
