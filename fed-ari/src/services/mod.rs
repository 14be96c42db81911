//! Telephone services, and the runtime that they share: the map, ARI, AMI, requests between nodes, and presence.
//!
//! An Asterisk without the service stanzas gets no AMI connection, and whatever needs one stays idle.

mod busy_lamps;
mod channels;
mod config_file;
mod dirty;
mod hints;
mod link;
mod message_lamps;
mod native_bridging;
mod parking;
mod peers;
mod pickup;
mod presence;
mod publisher;
mod routing;
mod texts;
pub(crate) mod trunks;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use fed_core::{
    ids::{DeviceId, NodeId, UserId},
    presence::Call,
};
use tokio::sync::watch;

pub use link::check;
pub(crate) use link::connect;
pub use peers::{PeerError, PeerTransport, Peers};
pub use trunks::{Gateway, TrunkHealth, local_time};

use self::presence::Presence;
use crate::{
    ami::Ami,
    bridge::{Bridge, BridgeStatus},
    client::AriClient,
    port::MapPort,
};

/// Why a background task failed. It is only logged.
type Fault = Box<dyn std::error::Error + Send + Sync>;

/// What the background tasks and AGI handlers of services work with. Every node has one.
pub struct Services {
    /// The map.
    pub port: Arc<dyn MapPort>,
    /// This node's Asterisk, if it has one with ARI.
    pub ari: Option<AriClient>,
    /// Requests to and from other nodes.
    pub peers: Peers,
    /// This node's data folder.
    pub data_dir: PathBuf,
    /// This node's Asterisk, with or without ARI.
    asterisk: Option<AriClient>,
    ami: watch::Sender<Option<Ami>>,
    cdr_ami: watch::Sender<Option<Ami>>,
    bridge_status: OnceLock<watch::Receiver<BridgeStatus>>,
    presence: Presence,
    trunks: trunks::State,
}

impl Services {
    /// Nothing happens until [`Services::run`].
    pub fn new(
        port: Arc<dyn MapPort>,
        ari: Option<AriClient>,
        transport: Box<dyn PeerTransport>,
        data_dir: PathBuf,
    ) -> Arc<Self> {
        Arc::new(Self {
            peers: Peers::new(port.here(), transport),
            presence: Presence::new(port.here()),
            ami: watch::Sender::new(None),
            cdr_ami: watch::Sender::new(None),
            bridge_status: OnceLock::new(),
            port,
            ari: ari.clone().filter(AriClient::has_ari),
            asterisk: ari,
            data_dir,
            trunks: trunks::State::default(),
        })
    }

    /// Serves peers from now on. The future exchanges presence and keeps AMI connected until it is dropped.
    pub fn run(self: Arc<Self>, bridge: Option<&Bridge>) -> impl Future<Output = ()> + Send + use<> {
        let bridge = bridge.map(|bridge| (bridge.watch_written(), bridge.watch_status()));
        if let Some((_, status)) = &bridge {
            self.bridge_status.get_or_init(|| status.clone());
        }
        presence::serve(&self);
        let running = Running(self);
        async move {
            let services = &running.0;
            let link = async {
                if let (Some(ari), Some((written, status))) = (&services.asterisk, bridge) {
                    tokio::join!(link::run(services, ari, written), link::run_cdr(services, ari, status));
                }
            };
            tokio::join!(presence::follow_map(services), link);
        }
    }

    /// Installs the handlers for pickup, call pull, parking and text messages.
    pub fn register_handlers(self: &Arc<Self>, router: &crate::router::Router) {
        router.register("pickup", Arc::new(pickup::Pickup(Arc::clone(self))));
        router.register("parking", Arc::new(parking::Parking::start(self)));
        texts::serve(self);
    }

    /// The open AMI connection, if there is one.
    pub fn ami(&self) -> Option<Ami> {
        self.ami.borrow().clone().filter(|ami| !ami.is_closed())
    }

    /// Waits for an open AMI connection. Asterisk may have restarted since the previous one.
    pub async fn connected(&self) -> Ami {
        open(&self.ami).await
    }

    /// Waits for the AMI connection for `Cdr` and `UserEvent` events, which does not depend on provisioning.
    pub async fn connected_for_cdr(&self) -> Ami {
        open(&self.cdr_ami).await
    }

    /// Whether this node owns its Asterisk, which it may still be provisioning.
    fn is_claimed(&self) -> bool {
        self.bridge_status
            .get()
            .is_some_and(|status| link::is_claimed(&status.borrow()))
    }

    /// The nodes that have a session in the local replica, in ascending order.
    pub fn live_nodes(&self) -> Vec<NodeId> {
        presence::sessions(&*self.port).into_keys().collect()
    }

    /// The calls of a device at all nodes.
    pub fn calls_of_device(&self, device: &DeviceId) -> Vec<Call> {
        self.presence.table.lock().calls(std::slice::from_ref(device))
    }

    /// The calls of a user's devices at all nodes.
    pub fn calls_of_user(&self, user: &UserId) -> Vec<Call> {
        let devices = self.port.local().view().device_ids_of(user).unwrap_or_default();
        self.presence.table.lock().calls(&devices)
    }

    /// Keeps the device state `Fed:<name>` of a number, user or device up to date in this node's Asterisk.
    pub fn watch(&self, name: &str) {
        self.presence.busy_lamps.watch(name);
    }

    /// Sets the counts for the message lamps of a user's phones at this node.
    pub fn set_message_counts(&self, user: &UserId, new: u32, old: u32) {
        self.presence.message_lamps.set(user, (new, old));
    }

    /// Closes AMI and withdraws the presence that was learned through it.
    fn disconnect(&self) {
        if let Some(ami) = self.ami.send_replace(None) {
            ami.close();
        }
        self.presence.clear();
    }
}

/// Waits until `slot` holds an open connection.
async fn open(slot: &watch::Sender<Option<Ami>>) -> Ami {
    let mut connections = slot.subscribe();
    loop {
        if let Some(ami) = slot.borrow().clone().filter(|ami| !ami.is_closed()) {
            return ami;
        }
        // The sender outlives the receiver, so this cannot fail.
        let _ = connections.changed().await;
    }
}

/// Closes AMI when the services stop, and drops the handlers and tasks that refer back to the services.
struct Running(Arc<Services>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.peers.stop_serving();
        self.0.presence.stop_sending();
        self.0.disconnect();
        if let Some(ami) = self.0.cdr_ami.send_replace(None) {
            ami.close();
        }
    }
}
