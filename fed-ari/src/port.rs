//! What this crate needs of the federation's map, as a trait: fed-node implements it over the cluster, tests over memory.
//!
//! The bridge and the router see the map only through [`MapPort`]; nothing here knows of consensus.

pub mod memory;

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use fed_core::{
    command::{Command, Reply},
    event::Change,
    ids::{ContactUri, DeviceId, NodeId, Revision, SessionId},
    kinds::RecordChange,
    kv::ReadStore,
    map::MapView,
    sealing::SealKey,
};

tokio::task_local! {
    /// When Asterisk told what this task is doing something about.
    pub(crate) static SEEN_AT: SystemTime;
}

/// When Asterisk told what is being proposed, for a port that measures; none where no event did, as in a comparison of the whole.
#[must_use]
pub fn seen_at() -> Option<SystemTime> {
    SEEN_AT.try_with(|seen| *seen).ok()
}

/// A device and where it is registered.
pub type Registration = (DeviceId, ContactUri);

/// How long ago each of some phones registered; `None` for one of which that is not known.
pub type Heard = Vec<Option<Duration>>;

/// The map of the federation as one node sees it.
#[async_trait]
pub trait MapPort: Send + Sync + 'static {
    /// The node this port belongs to.
    fn here(&self) -> NodeId;

    /// The newest revision this node has applied. Cheap: asked for every event.
    fn applied(&self) -> Revision;

    /// The feature level of the federation, above which it refuses commands.
    #[doc(hidden)]
    fn feature_level(&self) -> u32 {
        u32::MAX
    }

    /// Whatever this node has applied, at once. Never waits for the cluster.
    fn local(&self) -> MapSnapshot;

    /// A state that holds everything acknowledged before the call. Budgets in this trait are for a LAN; a port adds
    /// the time that distance costs.
    ///
    /// # Errors
    /// Any [`PortError`] where that cannot be had within `budget`; the caller decides whether [`MapPort::local`] will do.
    async fn linearizable(&self, budget: Duration) -> Result<MapSnapshot, PortError>;

    /// Proposes one command and waits until it is committed. A refusal of the domain is a reply.
    ///
    /// # Errors
    /// See [`PortError`]; after [`PortError::OutcomeUnknown`] the command may still take effect.
    async fn propose(&self, command: Command) -> Result<Proposed, PortError>;

    /// Proposes many commands in as few rounds as possible, each on its own (not all or nothing), replies in order.
    ///
    /// # Errors
    /// As [`MapPort::propose`], for all of them together.
    async fn propose_many(&self, commands: Vec<Command>) -> Result<Vec<Proposed>, PortError>;

    /// How long ago each of these phones registered at another node, by that node's own word: one answer for each, `None` where it does not know.
    /// Nothing at all where it cannot be reached within `within`; it may be later.
    async fn heard(&self, node: NodeId, registrations: &[Registration], within: Duration) -> Option<Heard>;

    /// Changes after `from`, in order, without gaps or repeats.
    fn watch(&self, from: Revision) -> Box<dyn MapWatch>;

    /// [`MapPort::watch`] for the changes that pass `filter`, which must be quick and take no lock.
    #[doc(hidden)]
    fn watch_only(&self, from: Revision, filter: ChangeFilter) -> Box<dyn MapWatch> {
        Box::new(Filtered(self.watch(from), filter))
    }

    /// Keeps a session open; to be called well within its time to live.
    ///
    /// # Errors
    /// See [`PortError`]. A session that has ended is seen in the map, not here.
    async fn keep_alive(&self, session: SessionId) -> Result<(), PortError>;

    /// The measured round trip to another node; zero if unknown.
    fn round_trip(&self, _node: NodeId) -> Duration {
        Duration::ZERO
    }

    /// Whether a majority is reachable, but too far away for a call to wait for it.
    fn is_distant(&self) -> bool {
        false
    }

    /// The local replica, once it has applied every commit announced to this node.
    ///
    /// # Errors
    /// Any [`PortError`] if it is still behind after `budget`.
    async fn caught_up(&self, budget: Duration) -> Result<MapSnapshot, PortError> {
        self.linearizable(budget).await
    }

    /// For a partial map: a state with every user whom `name` leads to, or a stale one if they cannot be fetched.
    /// A full map returns `None`.
    async fn lookup(&self, _name: &str) -> Option<MapSnapshot> {
        None
    }

    /// For a partial map: fetches those users in the background, and keeps them.
    fn follow(&self, _name: &str) {}

    /// Reverses [`MapPort::follow`]. The users stay until the next eviction.
    fn unfollow(&self, _name: &str) {}
}

/// A position in the stream of changes.
#[async_trait]
pub trait MapWatch: Send {
    /// The next item; waits while there is none. Safe to drop while waiting: nothing is lost.
    async fn next(&mut self) -> MapEvent;
}

#[doc(hidden)]
pub type ChangeFilter = Box<dyn Fn(&Change) -> bool + Send + Sync>;

/// Passes the changes of records of these kinds.
#[doc(hidden)]
pub fn of_kinds(kinds: &'static [&str]) -> ChangeFilter {
    Box::new(|change| RecordChange::of(change).is_some_and(|change| kinds.contains(&change.record.kind)))
}

struct Filtered(Box<dyn MapWatch>, ChangeFilter);

#[async_trait]
impl MapWatch for Filtered {
    async fn next(&mut self) -> MapEvent {
        loop {
            let mut event = self.0.next().await;
            if let MapEvent::Changes { changes, .. } = &mut event {
                changes.retain(&self.1);
                if changes.is_empty() {
                    continue;
                }
            }
            return event;
        }
    }
}

/// One item of a watch.
#[derive(Clone, Debug, PartialEq)]
pub enum MapEvent {
    /// What one revision changed.
    Changes {
        /// The revision.
        revision: Revision,
        /// Its changes in order.
        changes: Vec<Change>,
    },
    /// The changes asked for are no longer kept: look at the whole map again and watch from its revision.
    Compacted,
    /// The map has been stopped; nothing follows.
    Stopped,
}

/// A committed command.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposed {
    /// What the map answered.
    pub reply: Reply,
    /// The map's revision after it.
    pub revision: Revision,
}

/// One consistent state of the map.
#[derive(Clone)]
pub struct MapSnapshot {
    store: Arc<dyn ReadStore>,
    key: Option<Arc<SealKey>>,
    /// The revision it shows.
    pub revision: Revision,
    /// True where it may lack changes acknowledged elsewhere, because there was no quorum to ask.
    pub stale: bool,
}

impl MapSnapshot {
    /// A snapshot over a store that does not change any more.
    pub fn new(store: Arc<dyn ReadStore>, revision: Revision, stale: bool) -> Self {
        Self {
            store,
            key: None,
            revision,
            stale,
        }
    }

    /// The same, able to open what this key sealed.
    #[must_use]
    pub fn with_key(self, key: Option<Arc<SealKey>>) -> Self {
        Self { key, ..self }
    }

    /// Typed reads of it.
    pub fn view(&self) -> MapView<'_> {
        MapView::new(&*self.store).with_key(self.key.as_deref())
    }
}

impl std::fmt::Debug for MapSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MapSnapshot")
            .field("revision", &self.revision)
            .field("stale", &self.stale)
            .finish_non_exhaustive()
    }
}

/// Why the map did not answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PortError {
    /// No answer in time: the command may or may not have taken effect.
    #[error("the outcome of the change is unknown: {0}; check the map before retrying")]
    OutcomeUnknown(String),
    /// There is no leader to ask: this side of the federation has no quorum.
    #[error("the federation has no quorum here ({0}); calls use the local replica, and changes must wait")]
    NoQuorum(String),
    /// Too much is queued.
    #[error("the federation is overloaded; try again in {retry_after:?}")]
    Overloaded {
        /// When to try again.
        retry_after: Duration,
    },
    /// fed-node is stopping.
    #[error("the map has been stopped")]
    Stopped,
    /// The map's store cannot be read.
    #[error("the map cannot be read: {0}")]
    Store(String),
}

/// Pauses before further looks for somebody who is registered nowhere. Asterisk tells of a registration when it has answered the phone, so a call in
/// the same moment would not find her; a tenth of a second is what one to somebody who really is nowhere waits for.
const JUST_REGISTERED: [Duration; 4] = [
    Duration::from_millis(5),
    Duration::from_millis(15),
    Duration::from_millis(30),
    Duration::from_millis(50),
];

/// Decides by the map, and looks again while that says `nowhere`; the last decision, and the map that it was made by.
pub async fn decide_settled<T>(
    port: &dyn MapPort,
    budget: Duration,
    mut snapshot: MapSnapshot,
    mut decide: impl FnMut(&MapSnapshot) -> T,
    nowhere: impl Fn(&T) -> bool,
) -> (T, MapSnapshot) {
    let mut decided = decide(&snapshot);
    for pause in JUST_REGISTERED {
        // Without a quorum nobody's registration is known any sooner.
        if snapshot.stale || !nowhere(&decided) {
            break;
        }
        tokio::time::sleep(pause).await;
        snapshot = fresh_or_stale(port, budget).await;
        decided = decide(&snapshot);
    }
    // A registration may still be on its way to a distant replica: ask a majority before refusing the call.
    if nowhere(&decided)
        && !snapshot.stale
        && port.is_distant()
        && let Ok(confirmed) = port.linearizable(budget).await
    {
        return (decide(&confirmed), confirmed);
    }
    (decided, snapshot)
}

/// As [`fresh_or_stale`], for routing to `name`.
pub async fn fresh_for(port: &dyn MapPort, name: &str, budget: Duration) -> MapSnapshot {
    match port.lookup(name).await {
        Some(snapshot) => snapshot,
        None => fresh_or_stale(port, budget).await,
    }
}

/// A state for routing: linearizable, or the current replica on a [distant](MapPort::is_distant) node. If that is not
/// available within `budget`, it is the local one, marked stale.
pub async fn fresh_or_stale(port: &dyn MapPort, budget: Duration) -> MapSnapshot {
    let read = if port.is_distant() {
        port.caught_up(budget).await
    } else {
        port.linearizable(budget).await
    };
    match read {
        Ok(snapshot) => snapshot,
        Err(why) => {
            tracing::debug!(%why, "reading the map locally");
            let mut snapshot = port.local();
            snapshot.stale = true;
            snapshot
        }
    }
}
