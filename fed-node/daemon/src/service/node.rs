//! The parts of a running node that the service layer uses.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fed_ari::port::Registration;
use fed_core::ids::Revision;
use fed_core::map::FederationMap;
use fed_node_base::config::RaftConfig;
use fed_proto::client as pb;
use fed_raft::Cluster;

use super::auth::authenticate::Authenticator;
use super::blocking::BlockingWork;
use super::coalesce::Coalescer;
use super::records::batch::Batcher;
use crate::backup::Source;
use crate::security::Vault;
use crate::service::{Leave, ServiceError};
use crate::telemetry::event_log::EventLog;

/// What the API shows of the Asterisk beside this node.
#[async_trait]
pub trait AsteriskSide: Send + Sync + 'static {
    /// How it is.
    fn status(&self) -> pb::AsteriskStatus;

    /// Waits until it holds all that the map had at a revision; forever, where it has no trouble and does not get there.
    ///
    /// # Errors
    /// In words, when it cannot be written to now: it gets what it lacks once it can.
    async fn ready(&self, revision: Revision) -> Result<(), String>;

    /// What it cannot hold of these users and devices, in words, with the remedy.
    fn refused(&self, changed: &BTreeSet<&str>) -> Vec<String>;

    /// Compares the map with it; see `Drift` in the protocol.
    ///
    /// # Errors
    /// In words, with the remedy, when it cannot be asked.
    async fn drift(&self) -> Result<Drift, String>;

    /// How long ago each of these phones registered at it; `None` for one that did not while this process ran.
    fn heard(&self, registrations: &[Registration]) -> Vec<Option<Duration>>;
}

/// What a comparison found.
#[derive(Debug, Clone, Default)]
pub struct Drift {
    /// How much was compared.
    pub compared: u64,
    /// What differs.
    pub differences: Vec<pb::Difference>,
}

/// How a node is taken out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Removal {
    /// Although the rest has no majority up.
    pub lose_quorum: bool,
    /// Although the node runs: it is cut off.
    pub cut_off: bool,
    /// Only when the members are still those that this log entry named.
    pub if_members_at: Option<u64>,
}

/// What the API needs of its node.
pub struct NodeView {
    /// The cluster.
    pub cluster: Cluster<FederationMap>,
    /// This node's name.
    pub name: String,
    /// Its Asterisk.
    pub asterisk: Arc<dyn AsteriskSide>,
    /// Whether there is one, which tells its registrations itself.
    pub has_asterisk: bool,
    /// Where its certificate comes from; none where nothing is encrypted.
    pub(crate) certificates: Option<fed_node_base::identity::Source>,
    /// Keeps its certificate, keys and authorities; none where nothing is encrypted.
    pub(crate) keeper: Option<Arc<tokio::sync::Mutex<crate::security::CertificateKeeper>>>,
    /// How nodes leave.
    pub leave: Arc<dyn Leave>,
    /// Who comes in.
    pub door: Arc<Authenticator>,
    /// The key of the secrets in the map.
    pub vault: Arc<Vault>,
    /// What it saw happen.
    pub diary: Arc<EventLog>,
    /// Its data folder, whose disk can be measured.
    pub data_dir: PathBuf,
    /// The times that a disk has to keep up with.
    pub raft: RaftConfig,
    /// What backups are made of.
    pub backups: Source,
    /// When it started.
    pub started: Instant,
    /// Ends watches when the node stops.
    pub stop: tokio_util::sync::CancellationToken,
    /// Who changes much by single calls.
    pub(crate) batcher: Batcher,
    /// The base URL of `http.listen`, once it is bound.
    pub(crate) http_url: std::sync::OnceLock<String>,
    /// Who asks how everybody is, and what differs.
    pub(crate) asked: Asked,
    pub(crate) sql: Arc<super::sql::Sql>,
    /// The edge nodes that are attached here.
    pub(crate) edges: super::edge::Edges,
    pub(crate) pending: super::records::pending::Pending,
    /// The call router.
    pub(crate) router: Arc<fed_ari::router::Router>,
    /// The telephone services.
    pub(crate) services: Arc<fed_ari::services::Services>,
    pub(crate) sounds: Arc<super::sounds::Sounds>,
    pub(crate) voicemail: Arc<super::voicemail::Voicemail>,
}

/// Answers that cost the other members or the Asterisk something, each shared by all who wait for it; and what takes long.
#[derive(Default)]
pub(crate) struct Asked {
    pub(crate) status: Coalescer<Result<pb::StatusReply, ServiceError>>,
    pub(crate) nodes: Coalescer<Result<pb::NodesReply, ServiceError>>,
    pub(super) call_events: super::call_events::Hub,
    pub(crate) indexes: super::console::Indexes,
    pub(crate) batch_check: tokio::sync::Mutex<()>,
    pub(crate) drift: Coalescer<Result<Drift, String>>,
    pub(crate) blocking: BlockingWork,
}
