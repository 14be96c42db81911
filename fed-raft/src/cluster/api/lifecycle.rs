//! Creating, starting and stopping a node.

use std::net::SocketAddr;
use std::sync::Arc;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;

use crate::base::config::Config;
use crate::base::error::StartError;
use crate::cluster::hooks::Hooks;
use crate::cluster::{Cluster, Held, start};
use crate::membership::join::{self, Application};
use crate::storage::identity::Identity;

/// # Creating, starting and stopping
///
/// A data folder is created once, by `init` on the first node and by `join` on the others. `start` then runs it.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(machine: M) -> Result<(), Box<dyn std::error::Error>> {
/// let config = Config::new("/var/lib/app", "10.0.0.2:7401");
/// if inspect(&config.data_dir)?.is_none() {
///     Cluster::<M>::join(&config, "10.0.0.1:7401").await?;
/// }
/// let node = Cluster::start(config, machine).await?;
/// node.shutdown().await;
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// Creates the data folder of a new cluster, whose only voter is this node.
    ///
    /// # Errors
    /// [`StartError::Occupied`] if the folder already holds a node.
    pub fn init(config: &Config) -> Result<Identity, StartError> {
        join::found(config)
    }

    /// Obtains a node id from the member at `seed` (`host:port`), over plaintext, and creates the data folder. Once
    /// started, the node enters as a learner, and is promoted while there are fewer than [`Config::target_voters`].
    ///
    /// # Errors
    /// [`StartError::Join`] if the cluster does not answer or refuses; [`StartError::Occupied`] if the folder already holds
    /// a node.
    pub async fn join(config: &Config, seed: &str) -> Result<Identity, StartError> {
        join::join(config, seed).await
    }

    /// [`join`](Self::join) with TLS and a payload for the leader's [join policy](Hooks::join_policy). `keep` stores the
    /// policy's reply, such as a certificate, before the folder is created; its error aborts the join.
    ///
    /// # Errors
    /// As for [`join`](Self::join).
    pub async fn apply(
        config: &Config,
        application: Application,
        keep: impl FnOnce(&Identity, bytes::Bytes) -> Result<(), String>,
    ) -> Result<Identity, StartError> {
        join::apply(config, application, keep).await
    }

    /// Obtains a unique id and the join policy's reply for a node at `address` that will not become a member.
    ///
    /// # Errors
    /// [`StartError::Join`] if the cluster does not answer or refuses.
    pub async fn enroll(application: Application, address: &str) -> Result<(Identity, bytes::Bytes), StartError> {
        join::enroll(&application, address).await
    }

    /// Starts the node, and returns once local reads work. Other calls wait for a leader within their timeouts.
    ///
    /// The node may have another address than before: the members find it as soon as one can reach another. If the folder
    /// is in use, this waits about 5 s for it: a stopped node closes its databases in the background.
    ///
    /// # Errors
    /// [`StartError`], whose message names the remedy.
    pub async fn start(config: Config, machine: M) -> Result<Self, StartError> {
        Self::start_with(config, machine, |_, _| {}).await
    }

    /// [`start`](Self::start) with [`Hooks`], which are in place before the node serves a peer or campaigns. A hook may
    /// keep a clone of the handle; the node then runs until [`shutdown`](Self::shutdown).
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub async fn start_with(
        config: Config,
        machine: M,
        configure: impl FnOnce(&Self, &mut Hooks),
    ) -> Result<Self, StartError> {
        let (node, door) = start::assemble(config, machine).await?;
        let held = Arc::new(Held(node.engine.life.clone()));
        let (cluster, mut hooks) = (Self { node, held }, Hooks::default());
        configure(&cluster, &mut hooks);
        cluster.node.install(hooks);
        if let Err(error) = start::run(&cluster.node, door) {
            cluster.shutdown().await;
            return Err(error);
        }
        Ok(cluster)
    }

    /// This node's id, which the cluster never reuses.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.node.engine.id()
    }

    /// The cluster and node that the data folder belongs to.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.node.engine.identity
    }

    /// The address of the peer listener, with the port that was bound.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.node.bound
    }

    /// Waits until the node stops, and returns the reason: a shutdown, a failure, or its removal from the cluster.
    pub async fn stopped(&self) -> String {
        self.node.engine.life.stop.cancelled().await;
        self.node.engine.life.reason()
    }

    /// Stops the node within 5 s: refuses proposals, transfers the leadership, ends watches and flushes the log. The folder
    /// is released in the background once every handle and [`Snapshot`](crate::Snapshot) is dropped.
    /// [`start`](Self::start) waits for that; the functions for a stopped node return [`StartError::InUse`] until then.
    pub async fn shutdown(&self) {
        self.node.engine.shutdown().await;
        self.node.clear_hooks();
    }
}
