//! The bridge: a level-triggered reconciler between the map and one Asterisk, in both directions.
//!
//! `provision` writes the map's objects to Asterisk. `registration` turns contacts into bindings and deletes the
//! contacts of superseded bindings. `calls` reroutes calls that went to the wrong place. `supervisor` runs all three.
//! Events are hints: every connect is followed by a full resync, which opens the node's session. The session stays
//! open while Asterisk is healthy.

mod backend;
mod blocking;
mod calls;
mod config;
mod provision;
mod registration;
mod supervisor;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fed_core::ids::{DeviceId, Revision};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

pub use crate::runtime::bridge_status::{BridgeCounts, BridgeFault, BridgeStatus, Phase};
pub use config::{BridgeConfig, Rhythm};
pub use provision::{
    drift::{Compared, ObjectDrift, check_objects},
    owner::owner_of,
};
pub use registration::{
    Heard,
    drift::{Drift, DriftError, check_drift, drift},
};

use self::{
    registration::Registrations,
    supervisor::{Supervisor, withdraw},
};
use crate::{call::Router, client::AriClient, port::MapPort};

/// How long a bridge may take to stop.
const STOPPING: Duration = Duration::from_secs(2);

/// How long a restart waits for requests in progress. The dialplan repeats those that take longer, such as a menu.
const DRAINING: Duration = Duration::from_millis(1_250);
/// Time to store the events of calls that arrived just before a restart was announced.
const LAST_EVENTS: Duration = Duration::from_millis(100);

/// A running bridge.
pub struct Bridge {
    client: AriClient,
    identity: String,
    status: watch::Receiver<BridgeStatus>,
    written: watch::Receiver<Option<Revision>>,
    heard: Arc<Heard>,
    comparing: Comparing,
    router: Arc<Router>,
    stop: CancellationToken,
    /// Cancelled if the next process inherits the session.
    handed_over: CancellationToken,
    task: JoinHandle<()>,
}

/// Has a bridge compare devices that somebody found to differ. Clones ask the same one.
#[derive(Clone)]
pub struct Comparing(Arc<Registrations>);

impl Comparing {
    /// Compares the registrations of these devices with their bindings, as soon as there is a link, and mends what differs.
    pub fn ask(&self, devices: BTreeSet<DeviceId>) {
        devices.iter().for_each(|device| self.0.check_now(device));
    }
}

impl Bridge {
    /// Starts the bridge between this Asterisk and the map. Calls that enter the Stasis application are answered by `router`. It
    /// connects, and connects again, by itself; look at [`Bridge::status`] for how it fares.
    pub fn start(client: AriClient, port: Arc<dyn MapPort>, router: Arc<Router>, config: BridgeConfig) -> Self {
        if let Some(classic) = client.classic() {
            router.use_classic(classic);
        }
        let (sender, status) = watch::channel(BridgeStatus::default());
        let (written_sender, written) = watch::channel(None);
        let (own_client, identity) = (client.clone(), config.identity.clone());
        let (reroute, triggers) = mpsc::unbounded_channel();
        let supervisor = Supervisor::new(
            client,
            port,
            Arc::clone(&router),
            config,
            sender,
            written_sender,
            reroute,
        );
        let (stop, heard) = (CancellationToken::new(), Arc::clone(&supervisor.registrations.heard));
        let comparing = Comparing(Arc::clone(&supervisor.registrations));
        let handed_over = CancellationToken::new();
        let task = tokio::spawn(supervisor.run(triggers, stop.clone(), handed_over.clone()));
        Self {
            client: own_client,
            identity,
            status,
            written,
            heard,
            comparing,
            router,
            stop,
            handed_over,
            task,
        }
    }

    /// How the bridge and its Asterisk are now.
    pub fn status(&self) -> BridgeStatus {
        self.status.borrow().clone()
    }

    /// Changes of the status.
    pub fn watch_status(&self) -> watch::Receiver<BridgeStatus> {
        self.status.clone()
    }

    /// Up to which revision of the map everything was written into Asterisk, but for what [`BridgeStatus::faults`] and
    /// [`BridgeStatus::postponed`] name; `None` while there is no link, or none of it was written yet.
    pub fn watch_written(&self) -> watch::Receiver<Option<Revision>> {
        self.written.clone()
    }

    /// When phones registered here, for [`MapPort::heard`] at the other nodes.
    pub fn heard(&self) -> Arc<Heard> {
        Arc::clone(&self.heard)
    }

    /// For who finds a difference, as [`check_drift`] does.
    pub fn comparing(&self) -> Comparing {
        self.comparing.clone()
    }

    /// For a node that has left its federation for good: stops, and deletes what bridges have written into this Asterisk, the objects of all
    /// users and nodes, with the registrations on them, and the variables of the numbers; phones would go on registering where nobody hears of
    /// it. What stands in Asterisk's own files stays, and so do calls. Gives the number of endpoints. With thousands it takes minutes; what
    /// an interrupted one left is deleted by the next. An Asterisk that does not answer is asked again for a minute.
    ///
    /// # Errors
    /// Why not everything is gone; nothing is deleted where another fed-node has this Asterisk now.
    pub async fn withdraw(self) -> Result<usize, BridgeFault> {
        let (client, identity) = (self.client.clone(), self.identity.clone());
        self.stop().await;
        Self::withdraw_from(&client, &identity).await
    }

    /// As [`Bridge::withdraw`], for a node that has started no bridge.
    #[doc(hidden)]
    pub async fn withdraw_from(client: &AriClient, identity: &str) -> Result<usize, BridgeFault> {
        if let Some(Err(error)) = crate::standby::Standby::of(client).map(|standby| standby.clear()) {
            tracing::warn!(%error, "failed to delete the standby configuration: run `fed-node asterisk-config --remove`");
        }
        let stored = provision::realtime::withdraw(client).await;
        let stored = supervisor::classic::withdraw(client).await.and(stored);
        if !client.has_ari() {
            return stored;
        }
        let pushed = withdraw::withdraw_patiently(client, identity).await?;
        Ok(pushed + stored?)
    }

    /// Prepares a restart: calls wait for the next process, and [`Bridge::stop`] leaves the session to it. Takes about
    /// three seconds at most. If Asterisk cannot make calls wait, this only logs the reason.
    pub async fn hand_over(&self) {
        let Some(services) = self.router.services.get() else {
            return;
        };
        match tokio::time::timeout(STOPPING, services.hand_over())
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(()) => {
                self.handed_over.cancel();
                let drained = tokio::time::timeout(DRAINING, self.router.drained());
                let _ = tokio::join!(drained, tokio::time::sleep(LAST_EVENTS));
                services.freeze_presence();
            }
            Err(error) => tracing::warn!(%error, "calls cannot wait for this restart"),
        }
    }

    /// Ends this node's session and lets its Asterisk go, which keeps its objects, registrations and calls. Takes two seconds at most.
    pub async fn stop(mut self) {
        self.stop.cancel();
        if tokio::time::timeout(STOPPING, &mut self.task).await.is_err() {
            self.task.abort();
        }
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
