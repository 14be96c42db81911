//! Keeps the presence table: sends this node's entries to its peers, merges theirs, and follows the sessions.

use std::{
    collections::{BTreeMap, HashMap},
    future::ready,
    sync::Arc,
    time::{Duration, Instant, UNIX_EPOCH},
};

use fed_core::{
    event::Change,
    ids::{NodeId, SessionId},
    presence::{Entry, Key, Subject, Table, Update},
};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{Services, busy_lamps::BusyLamps, dirty::Dirty, message_lamps::MessageLamps, peers::PeerError};
use crate::port::{MapEvent, MapPort};

const SERVICE: &str = "presence";
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(250);

/// The retry interval for an older node. Its upgrade opens a new session, which ends the wait.
const RETRY_UNSUPPORTED: Duration = Duration::from_secs(5);

pub(crate) struct Presence {
    pub(crate) table: Mutex<Table>,
    pub(super) busy_lamps: BusyLamps,
    pub(super) message_lamps: MessageLamps,
    /// Parking slots that were assigned but do not show in the table yet, and since when.
    pub(crate) reservations: Mutex<HashMap<u32, Instant>>,
    /// By this node's session and the peer's: if either changes, the peer needs a snapshot.
    senders: Mutex<BTreeMap<(SessionId, SessionId), Sender>>,
}

struct Sender {
    unsent: Arc<Dirty<Key>>,
    _task: AbortOnDropHandle<()>,
}

impl Presence {
    pub(super) fn new(here: NodeId) -> Self {
        let mut table = Table::new(here);
        table.continue_after(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64);
        Self {
            table: Mutex::new(table),
            busy_lamps: BusyLamps::default(),
            message_lamps: MessageLamps::default(),
            reservations: Mutex::default(),
            senders: Mutex::default(),
        }
    }

    /// Sets or removes one of this node's entries.
    pub(super) fn set(&self, key: Key, entry: Option<Entry>) {
        if self.table.lock().set(key.clone(), entry) {
            for sender in self.senders.lock().values() {
                sender.unsent.mark(key.clone());
            }
            self.changed([key.0]);
        }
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
                    self.busy_lamps.name_changed(slot.to_string());
                }
                Subject::Mailbox(mailbox) => self.message_lamps.mailbox_changed(mailbox),
                _ => {}
            }
        }
    }
}

/// Accepts updates from peers. The reply is `false` if a snapshot is needed.
pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.serve_json(SERVICE, move |from, update: Update| {
        let merged = shared.presence.table.lock().merge(from, update);
        let accepted = merged.is_some();
        shared.presence.changed(merged.unwrap_or_default());
        ready(Ok(accepted))
    });
}

pub(super) fn sessions(port: &dyn MapPort) -> BTreeMap<NodeId, SessionId> {
    let sessions = port.local().view().sessions().unwrap_or_default();
    sessions.iter().map(|session| (session.node, session.id)).collect()
}

/// Passes the map's changes on to the table and the lamps, until the map stops.
pub(super) async fn follow_map(services: &Arc<Services>) {
    let presence = &services.presence;
    loop {
        let mut events = services.port.watch(services.port.local().revision);
        sessions_changed(services);
        presence.message_lamps.refresh_all();
        loop {
            let changes = match events.next().await {
                MapEvent::Changes { changes, .. } => changes,
                MapEvent::Compacted => break,
                MapEvent::Stopped => return,
            };
            for change in &changes {
                if matches!(change, Change::SessionOpened { .. } | Change::SessionEnded { .. }) {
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
        let snapshot = presence.table.lock().update(own, None, []);
        // The next sender repeats it, so a failure only delays it.
        let _: Result<bool, _> = services.peers.request_json(peer, SERVICE, &snapshot, TIMEOUT).await;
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
            let unsent = Arc::<Dirty<Key>>::default();
            let task = tokio::spawn(send(Arc::clone(services), own, node, Arc::clone(&unsent)));
            Sender {
                unsent,
                _task: AbortOnDropHandle::new(task),
            }
        });
    }
}

/// Keeps one peer up to date, with one request in flight.
async fn send(services: Arc<Services>, session: SessionId, peer: NodeId, unsent: Arc<Dirty<Key>>) {
    services.resumed().await;
    // The first snapshot is sent even if it is empty: the peer may still hold entries of this session.
    let mut base = None;
    loop {
        let changed = match base {
            Some(_) => unsent.take().await,
            None => unsent.take_now(),
        };
        let update = services.presence.table.lock().update(session, base, changed);
        let reply: Result<bool, _> = services.peers.request_json(peer, SERVICE, &update, TIMEOUT).await;
        base = (reply == Ok(true)).then_some(update.sequence());
        match reply {
            Ok(true) => {}
            Err(PeerError::Unsupported) => sleep(RETRY_UNSUPPORTED).await,
            _ => sleep(RETRY).await,
        }
    }
}
