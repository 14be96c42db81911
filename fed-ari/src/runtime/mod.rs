//! What the call features share: the map, ARI, AMI, requests between nodes, live calls, presence and lamps.
//!
//! An Asterisk without the service stanzas gets no AMI connection, and whatever needs one stays idle.

mod arbiter;
pub(crate) mod bridge_status;
mod busy_lamps;
pub(crate) mod calls;
mod clock;
mod commit;
pub(crate) mod config_file;
pub(crate) mod declared;
mod dialplan_readers;
mod dirty;
pub(crate) mod disk;
pub(crate) mod expiry;
pub(crate) mod extensions;
pub(crate) mod floating;
mod follower;
pub(crate) mod link;
mod message_lamps;
mod native_bridging;
mod overload;
pub(crate) mod peers;
mod poll;
mod presence;
mod publisher;
mod readers;
mod recent;
pub(crate) mod reload;
mod restart;
pub(crate) mod retry;
mod simulated;
mod spool;
mod turns;

use std::{
    any::{Any, TypeId},
    collections::{BTreeMap, HashMap},
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use fed_core::{
    call::LocalTime,
    ids::{DeviceId, NodeId, Revision, SessionId, UserId},
    kinds::Sound,
    kv::StoreError,
    map::MapView,
    presence::Call,
};
use jiff::{Timestamp, tz::TimeZone};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

pub(crate) use self::calls::hooks;
use self::{
    bridge_status::BridgeStatus,
    calls::LiveCalls,
    overload::Overload,
    peers::{PeerTransport, Peers},
    presence::Presence,
    restart::Restart,
    turns::Turns,
};
pub(crate) use self::{
    follower::Follower, poll::Calls, publisher::udp_transports, recent::Recent, simulated::SIMULATED,
};
use crate::{ami::Ami, client::AriClient, port::MapPort};

/// Why a handler or a background task failed. It is only logged.
pub(crate) type Fault = Box<dyn std::error::Error + Send + Sync>;

/// An IANA time zone.
///
/// # Errors
/// If this host's database lacks it.
pub fn time_zone(zone: &str) -> Result<TimeZone, jiff::Error> {
    // Debian 13 and Ubuntu 24.04 keep the files of old names in `tzdata-legacy`, but `tzdata` still lists those names.
    let renamed = || {
        let source = std::fs::read_to_string("/usr/share/zoneinfo/tzdata.zi").ok()?;
        TimeZone::get(link_target(&source, zone)?).ok()
    };
    TimeZone::get(zone).or_else(|error| renamed().ok_or(error))
}

/// The time in an IANA time zone; `None` if this host's database lacks it.
pub fn local_time(zone: &str) -> Option<LocalTime> {
    let now = time_zone(zone).ok()?.to_datetime(Timestamp::now());
    Some(LocalTime::new(
        (now.year() as u16, now.month() as u16, now.day() as u16),
        now.weekday().to_monday_zero_offset() as u8,
        now.hour() as u16 * 60 + now.minute() as u16,
    ))
}

/// Finds `L TARGET NAME` in the source of the time zone database.
fn link_target<'a>(source: &'a str, name: &str) -> Option<&'a str> {
    let mut links = source
        .lines()
        .filter_map(|line| line.strip_prefix("L ")?.split_once(' '));
    Some(links.find(|(_, link)| link.eq_ignore_ascii_case(name))?.0)
}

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
    #[doc(hidden)]
    pub disk: disk::DiskBudget,
    #[doc(hidden)]
    pub clock: clock::RetentionClock,
    /// This node's Asterisk, with or without ARI.
    asterisk: Option<AriClient>,
    session: watch::Sender<Option<Ami>>,
    /// Notified at each login of that session.
    pub(crate) logged_in: Notify,
    /// A scope of the session, which ends with the bridge's link.
    ami: watch::Sender<Option<Ami>>,
    bridge_status: OnceLock<watch::Receiver<BridgeStatus>>,
    calls: LiveCalls,
    pub(crate) floating: floating::Floating,
    pub(crate) presence: Presence,
    pub(crate) turns: Turns,
    pub(crate) overload: Overload,
    restart: Restart,
    /// Where Asterisk finds the audio of sounds.
    pub(crate) sound_folder: Option<PathBuf>,
    /// The revision that the [`extensions`] reflect; `None` while the dialplan does not depend on them.
    extensions: watch::Sender<Option<Revision>>,
    states: Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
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
            calls: LiveCalls::new(port.here()),
            presence: Presence::new(port.here()),
            ami: watch::Sender::new(None),
            session: watch::Sender::new(None),
            logged_in: Notify::new(),
            bridge_status: OnceLock::new(),
            port,
            ari: ari.clone().filter(AriClient::has_ari),
            sound_folder: ari
                .as_ref()
                .and_then(AriClient::store)
                .map(|store| store.sound_folder()),
            asterisk: ari,
            clock: clock::RetentionClock::open(&data_dir),
            data_dir,
            disk: disk::DiskBudget::default(),
            floating: floating::Floating::new(),
            turns: Turns::default(),
            overload: Overload::default(),
            restart: Restart::default(),
            extensions: watch::Sender::new(None),
            states: Mutex::default(),
        })
    }

    /// [`Services::run`], given what the bridge has written and its status.
    pub(crate) fn run_beside(
        self: Arc<Self>,
        bridge: Option<(link::Written, watch::Receiver<BridgeStatus>)>,
    ) -> impl Future<Output = ()> + Send + use<> {
        if let Some((_, status)) = &bridge {
            self.bridge_status.get_or_init(|| status.clone());
        }
        calls::serve(&self);
        floating::serve(&self);
        presence::serve(&self);
        poll::serve(&self);
        turns::serve(&self);
        overload::serve(&self);
        restart::serve(&self);
        let running = Running(self);
        async move {
            let services = &running.0;
            let link = async {
                if let (Some(ari), Some((written, status))) = (&services.asterisk, bridge) {
                    let link = link::run(services, ari, written, status.clone());
                    tokio::join!(link, link::keep_session(services, ari, status));
                }
                services.set_resumed();
            };
            tokio::select! {
                _ = async { tokio::join!(presence::follow_map(services), floating::follow(services), link) } => {}
                () = services.clock.run() => {}
            }
        }
    }

    /// What a feature keeps in memory, one value for each type.
    pub(crate) fn state<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut states = self.states.lock();
        let state = states
            .entry(TypeId::of::<T>())
            .or_insert_with(|| Arc::new(T::default()));
        Arc::clone(state)
            .downcast()
            .expect("each value is stored under its type")
    }

    /// The name by which Asterisk plays a sound, if this server holds its audio.
    pub(crate) fn sound_file(&self, view: &MapView<'_>, id: &str) -> Result<Option<String>, StoreError> {
        let path = self
            .sound_folder
            .as_ref()
            .zip(Sound::audio_of(view, id)?)
            .map(|(folder, audio)| folder.join(audio));
        Ok(path
            .filter(|path| path.with_extension("wav").is_file())
            .map(|path| path.display().to_string()))
    }

    /// The open AMI connection, if there is one.
    pub fn ami(&self) -> Option<Ami> {
        self.ami.borrow().clone().filter(|ami| !ami.is_closed())
    }

    /// Waits for an open AMI connection. Asterisk may have restarted since the previous one.
    pub async fn connected(&self) -> Ami {
        open(&self.ami).await
    }

    /// Waits for the same connection, but does not depend on provisioning: it opens earlier and closes later.
    pub async fn connected_for_cdr(&self) -> Ami {
        open(&self.session).await
    }

    /// That connection, if it is open.
    pub(crate) fn session(&self) -> Option<Ami> {
        self.session.borrow().clone().filter(|ami| !ami.is_closed())
    }

    pub(crate) fn has_asterisk(&self) -> bool {
        self.asterisk.is_some()
    }

    /// Whether this node owns its Asterisk, which it may still be provisioning.
    pub(crate) fn is_claimed(&self) -> bool {
        self.bridge_status
            .get()
            .is_some_and(|status| link::is_claimed(&status.borrow()))
    }

    /// The nodes that have a session in the local replica, in ascending order.
    pub fn live_nodes(&self) -> Vec<NodeId> {
        presence::sessions(&*self.port).into_keys().collect()
    }

    /// Those of them that are not edge nodes. The first does what one member does for all.
    pub fn members(&self) -> Vec<NodeId> {
        let snapshot = self.port.local();
        let is_member =
            |node: &_| matches!(snapshot.view().node(*node), Ok(Some(of)) if !fed_core::edge::is_edge(&of.value));
        self.live_nodes().into_iter().filter(is_member).collect()
    }

    /// The open sessions in the local replica.
    pub(crate) fn sessions(&self) -> BTreeMap<NodeId, SessionId> {
        presence::sessions(&*self.port)
    }

    /// Makes peers send only the calls that a lamp, hint, queue or limit here needs, or that are [watched](Self::watch).
    /// [`Services::calls_of_device`] and [`Services::calls_of_user`] then lack the other calls at other nodes.
    pub fn follow_selectively(&self) {
        self.presence.busy_lamps.allow_selection();
    }

    /// The calls of a device at all nodes.
    pub fn calls_of_device(&self, device: &DeviceId) -> Vec<Call> {
        self.presence.table.lock().calls(std::slice::from_ref(device))
    }

    /// The calls of a user's devices at all nodes.
    pub fn calls_of_user(&self, user: &UserId) -> Vec<Call> {
        let devices = self.port.local().view().phones_of(user).unwrap_or_default();
        self.presence.table.lock().calls(&devices)
    }

    /// Keeps the device state `Fed:<name>` of a number, user or device up to date in this node's Asterisk.
    pub fn watch(&self, name: &str) {
        let name = busy_lamps::Name::Fed(name.to_owned());
        self.presence.busy_lamps.watch(busy_lamps::Reader::Service, &name);
    }

    /// Sets the counts for the message lamps of a user's phones at this node.
    pub fn set_message_counts(&self, user: &UserId, new: u32, old: u32) {
        self.presence.message_lamps.set(user, (new, old));
    }

    /// Closes the services' scope of AMI, and withdraws the presence that was learned through it.
    fn disconnect(&self) {
        if let Some(ami) = self.ami.send_replace(None) {
            ami.close();
        }
        self.calls.clear();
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
        self.0.states.lock().clear();
        self.0.presence.stop_sending();
        self.0.disconnect();
        if let Some(ami) = self.0.session.send_replace(None) {
            ami.close();
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_old_zone_name_leads_to_the_current_one() {
        let source =
            "Z Asia/Kolkata 5:53:28 - LMT 1854 Jun 28\nL Europe/Kyiv Europe/Kiev\nL Asia/Kolkata Asia/Calcutta\n";
        assert_eq!(super::link_target(source, "Asia/Calcutta"), Some("Asia/Kolkata"));
        assert_eq!(super::link_target(source, "Asia/Kolkata"), None);
    }
}
