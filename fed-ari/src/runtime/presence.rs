//! Keeps the presence table: sends this node's entries to its peers, merges theirs, and follows the sessions.

use crate::metrics::Metric;
use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, UNIX_EPOCH},
};

use fed_core::{
    event::Change,
    features::desk::DeskLogin,
    ids::{DeviceId, NodeId, SessionId},
    kinds::{Class, Kind, UserOptions},
    presence::{Entry, Key, Subject, Table, Update, has_call_limit},
};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    Follower, Services,
    busy_lamps::{BusyLamps, Name},
    dirty::Dirty,
    message_lamps::MessageLamps,
    peers::PeerError,
};
use crate::port::{MapEvent, MapPort};

const SERVICE: PeerRequest<Update, bool> = PeerRequest::new("presence", Senders::AllNodes);
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(250);

/// The retry interval for an older node. Its upgrade opens a new session, which ends the wait.
const RETRY_UNSUPPORTED: Duration = Duration::from_secs(5);

pub(crate) struct Presence {
    here: NodeId,
    /// Locked before `senders`.
    pub(crate) table: Mutex<Table>,
    /// How many changes of calls the peers have sent.
    received: AtomicU64,
    pub(super) busy_lamps: BusyLamps,
    pub(super) message_lamps: MessageLamps,
    /// Parking slots that were assigned but do not show in the table yet, and since when.
    pub(crate) reservations: Mutex<HashMap<u32, Instant>>,
    /// By this node's session and the peer's: if either changes, the peer needs a snapshot.
    senders: Mutex<BTreeMap<(SessionId, SessionId), Sender>>,
}

struct Sender {
    peer: NodeId,
    unsent: Arc<Dirty<Unsent>>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Unsent {
    Entry(Key),
    /// The device has gained its first reader here, or lost its last.
    Interest(DeviceId),
    Snapshot,
}

impl Presence {
    pub(super) fn new(here: NodeId) -> Self {
        let mut table = Table::new(here);
        table.continue_after(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64);
        Self {
            here,
            table: Mutex::new(table),
            received: AtomicU64::new(0),
            busy_lamps: BusyLamps::default(),
            message_lamps: MessageLamps::default(),
            reservations: Mutex::default(),
            senders: Mutex::default(),
        }
    }

    /// Sets or removes one of this node's entries.
    pub(crate) fn set(&self, key: Key, entry: Option<Entry>) {
        let mut table = self.table.lock();
        if !table.set(key.clone(), entry) {
            return;
        }
        self.mark(Unsent::Entry(key.clone()), |peer| table.is_sent_to(peer, &key.0));
        if let Subject::Device(device) = &key.0
            && table
                .calls(std::slice::from_ref(device))
                .iter()
                .all(|call| call.node != self.here)
        {
            table.set_broadcast(device, false);
        }
        drop(table);
        self.changed([key.0]);
    }

    /// Replaces the devices whose calls one reader needs.
    pub(super) fn replace_reader(&self, before: &[DeviceId], after: &[DeviceId]) {
        let mut table = self.table.lock();
        for (devices, reads) in [(after, true), (before, false)] {
            for device in devices {
                if table.set_reader(device, reads) {
                    self.mark(Unsent::Interest(device.clone()), |_| true);
                }
            }
        }
    }

    /// Follows only the devices that have a reader, or all.
    pub(super) fn set_selective(&self, is_selective: bool) {
        if self.table.lock().set_selective(is_selective) {
            self.mark(Unsent::Snapshot, |_| true);
        }
    }

    fn mark(&self, item: Unsent, is_for: impl Fn(NodeId) -> bool) {
        for sender in self.senders.lock().values().filter(|sender| is_for(sender.peer)) {
            sender.unsent.mark(item.clone());
        }
    }

    /// Returns false if the peer has to send a snapshot.
    fn merge(&self, from: NodeId, update: Update) -> bool {
        let mut table = self.table.lock();
        let before = update.changes_interest().then(|| table.sent_to(from));
        let Some(changed) = table.merge(from, update) else {
            return false;
        };
        if let Some(before) = before {
            for key in before.symmetric_difference(&table.sent_to(from)) {
                self.mark(Unsent::Entry(key.clone()), |peer| peer == from);
            }
        }
        drop(table);
        let calls = changed.iter().filter(|subject| matches!(subject, Subject::Device(_)));
        self.received.fetch_add(calls.count() as u64, Ordering::Relaxed);
        self.changed(changed);
        true
    }

    /// Removes all of this node's entries.
    pub(super) fn clear(&self) {
        let keys: Vec<Key> = self.table.lock().own().keys().cloned().collect();
        for key in keys {
            self.set(key, None);
        }
    }

    pub(super) fn stop_sending(&self) {
        self.senders.lock().clear();
    }

    fn changed(&self, subjects: impl IntoIterator<Item = Subject>) {
        for subject in subjects {
            match subject {
                Subject::Device(device) => self.busy_lamps.device_changed(device),
                Subject::Slot(slot) => {
                    self.reservations.lock().remove(&slot);
                    self.busy_lamps.name_changed(Name::Fed(slot.to_string()));
                }
                Subject::Hint(name) => self.busy_lamps.name_changed(Name::Fed(name)),
                Subject::Mailbox(mailbox) => self.message_lamps.mailbox_changed(mailbox),
                _ => {}
            }
        }
    }
}

impl Services {
    /// The metrics of presence, in the OpenMetrics text format.
    pub fn presence_metrics(&self) -> String {
        let help = "Changes of calls at other nodes that were sent to this one.";
        Metric::counter("fed_presence_changes_received", help).of(self.presence.received.load(Ordering::Relaxed))
    }
}

/// Accepts updates from peers. The reply is `false` if a snapshot is needed.
pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, update: Update| {
        ready(Ok(shared.presence.merge(from, update)))
    });
}

/// Sends the calls of a device to every node while they count towards a limit, because any node may route its next.
pub(super) fn follow_limit(services: &Services, device: &DeviceId) {
    let is_limited = has_call_limit(&services.port.local().view(), device).unwrap_or(true);
    let keys = services.presence.table.lock().set_broadcast(device, is_limited);
    for key in keys {
        services.presence.mark(Unsent::Entry(key), |_| true);
    }
}

fn follow_limits(services: &Services) {
    let keys: Vec<Key> = services.presence.table.lock().own().keys().cloned().collect();
    for (subject, _) in keys {
        if let Subject::Device(device) = subject {
            follow_limit(services, &device);
        }
    }
}

fn may_change_limits(change: &Change) -> bool {
    matches!(change, Change::UserPut { .. } | Change::DevicePut { .. })
        || Follower::is_of(change, &[Class::NAME, UserOptions::NAME, DeskLogin::NAME])
}

pub(super) fn sessions(port: &dyn MapPort) -> BTreeMap<NodeId, SessionId> {
    let sessions = port.local().view().sessions().unwrap_or_default();
    sessions.iter().map(|session| (session.node, session.id)).collect()
}

/// Passes the map's changes on to the table and the lamps, until the map stops.
pub(super) async fn follow_map(services: &Arc<Services>) {
    let presence = &services.presence;
    let is_session = |change: &Change| matches!(change, Change::SessionOpened { .. } | Change::SessionEnded { .. });
    let has_phones = services.asterisk.is_some();
    loop {
        let matters = Box::new(move |change: &Change| has_phones || is_session(change));
        let mut events = services.port.watch_only(services.port.applied(), matters);
        sessions_changed(services);
        presence.message_lamps.refresh_all();
        follow_limits(services);
        loop {
            let changes = match events.next().await {
                MapEvent::Changes { changes, .. } => changes,
                MapEvent::Compacted => break,
                MapEvent::Stopped => return,
            };
            if changes.iter().any(may_change_limits) {
                follow_limits(services);
            }
            for change in &changes {
                if is_session(change) {
                    sessions_changed(services);
                }
                presence.busy_lamps.map_changed(change);
                presence.message_lamps.map_changed(change);
            }
        }
    }
}

/// Sends a snapshot to a peer that has restarted within its session.
pub(super) async fn resend(services: &Arc<Services>, peer: NodeId) {
    let (sessions, presence) = (sessions(&*services.port), &services.presence);
    let is_to_peer = |(_, theirs): &(SessionId, SessionId), _: &mut Sender| Some(theirs) == sessions.get(&peer);
    let stopped = presence.senders.lock().extract_if(.., is_to_peer).last();
    if let Some(((own, _), sender)) = stopped {
        drop(sender);
        let snapshot = presence.table.lock().update_for(peer, own, None, [], []);
        // The next sender repeats it, so a failure only delays it.
        let _: Result<bool, _> = services.peers.ask(peer, SERVICE, &snapshot, TIMEOUT).await;
    }
    sessions_changed(services);
}

fn sessions_changed(services: &Arc<Services>) {
    let (presence, mut peers) = (&services.presence, sessions(&*services.port));
    let own = peers.remove(&services.port.here());
    let changed = presence.table.lock().set_sessions(peers.clone());
    presence.changed(changed);
    presence.busy_lamps.refresh_all();

    let mut senders = presence.senders.lock();
    senders.retain(|(ours, theirs), _| Some(*ours) == own && peers.values().any(|session| session == theirs));
    let Some(own) = own.filter(|_| services.asterisk.is_some()) else {
        return;
    };
    for (node, session) in peers {
        senders.entry((own, session)).or_insert_with(|| {
            let unsent = Arc::<Dirty<Unsent>>::default();
            let task = tokio::spawn(send(Arc::clone(services), own, node, Arc::clone(&unsent)));
            Sender {
                peer: node,
                unsent,
                _task: AbortOnDropHandle::new(task),
            }
        });
    }
}

/// Keeps one peer up to date, with one request in flight.
async fn send(services: Arc<Services>, session: SessionId, peer: NodeId, unsent: Arc<Dirty<Unsent>>) {
    services.resumed().await;
    // The first snapshot is sent even if it is empty: the peer may still hold entries of this session.
    let mut base = None;
    loop {
        let items: BTreeSet<Unsent> = match base {
            Some(_) => unsent.take().await,
            None => unsent.take_now(),
        };
        let (mut keys, mut devices) = (Vec::new(), Vec::new());
        for item in items {
            match item {
                Unsent::Entry(key) => keys.push(key),
                Unsent::Interest(device) => devices.push(device),
                Unsent::Snapshot => base = None,
            }
        }
        let update = services
            .presence
            .table
            .lock()
            .update_for(peer, session, base, keys, devices);
        let reply: Result<bool, _> = services.peers.ask(peer, SERVICE, &update, TIMEOUT).await;
        base = (reply == Ok(true)).then_some(update.sequence());
        match reply {
            Ok(true) => {}
            Err(PeerError::Unsupported) => sleep(RETRY_UNSUPPORTED).await,
            _ => sleep(RETRY).await,
        }
    }
}
