//! Watching: what happened, in order, from a revision on, without gaps or repeats.
//!
//! Events are kept once, in a ring, whoever watches: a watcher is a position in it. One that falls behind reads on
//! from where it was; one that falls out of the ring is told so, once, and has to take a snapshot.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fed_machine::codec;
use fed_machine::ids::Revision;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::Instant;

/// An idle watcher hears this often how far the state is.
const PROGRESS: Duration = Duration::from_secs(1);
/// Revisions taken out of the ring at once.
const TAKE: usize = 256;

/// An item of a [`Watch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchItem<E> {
    /// The events of the next revision that has any.
    Events {
        /// The revision.
        revision: Revision,
        /// Its events, in order.
        events: Vec<E>,
    },
    /// All events up to this revision were delivered. Sent while the watch is idle.
    Progress(Revision),
    /// The requested events are no longer retained, and the watch ends. Read a [`Snapshot`](crate::Snapshot), then
    /// watch from its revision.
    Compacted {
        /// Events after this revision are still there.
        oldest: Revision,
    },
    /// The node is stopping. Resume from `at` on any node.
    Stopped {
        /// The last revision delivered.
        at: Revision,
    },
}

struct Ring<E> {
    /// All events after this revision are here.
    floor: Revision,
    /// The revision of the state.
    now: Revision,
    events: VecDeque<(Revision, Arc<Vec<E>>)>,
    /// How large each of them is, and all of them.
    sizes: VecDeque<usize>,
    bytes: usize,
    closed: bool,
    /// How far each watcher was given everything, by its number.
    positions: HashMap<u64, Arc<AtomicU64>>,
    next_watcher: u64,
}

/// How much is kept for watchers that come back, whichever is less; the newest revision always is.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    pub(crate) revisions: usize,
    pub(crate) bytes: usize,
}

#[cfg(test)]
impl Capacity {
    /// So many revisions, however large.
    pub(crate) fn of(revisions: usize) -> Self {
        let bytes = usize::MAX;
        Self { revisions, bytes }
    }
}

/// Where events come in.
pub(crate) struct Hub<E> {
    ring: Mutex<Ring<E>>,
    capacity: Capacity,
    changed: watch::Sender<()>,
}

impl<E: Serialize> Hub<E> {
    pub(crate) fn new(now: Revision, capacity: Capacity) -> Self {
        Self {
            ring: Mutex::new(Ring {
                floor: now,
                now,
                events: VecDeque::new(),
                sizes: VecDeque::new(),
                bytes: 0,
                closed: false,
                positions: HashMap::new(),
                next_watcher: 0,
            }),
            capacity,
            changed: watch::Sender::new(()),
        }
    }

    /// Adds what happened, by increasing revision; `now` is the revision of the state after it.
    pub(crate) fn push(&self, happened: Vec<(Revision, Vec<E>)>, now: Revision) {
        let sizes: Vec<usize> = happened.iter().map(|(_, events)| size(events)).collect();
        {
            let mut ring = self.ring.lock();
            if happened.is_empty() && ring.now == now {
                return;
            }
            for (revision, events) in happened {
                ring.events.push_back((revision, Arc::new(events)));
            }
            ring.now = now;
            ring.bytes += sizes.iter().sum::<usize>();
            ring.sizes.extend(sizes);
            let is_full =
                |ring: &Ring<E>| ring.events.len() > self.capacity.revisions || ring.bytes > self.capacity.bytes;
            while ring.events.len() > 1 && is_full(&ring) {
                if let (Some((revision, _)), Some(size)) = (ring.events.pop_front(), ring.sizes.pop_front()) {
                    ring.floor = revision;
                    ring.bytes -= size;
                }
            }
        }
        self.changed.send_replace(());
    }

    /// The state jumped to `now`: how it got there is not known here.
    pub(crate) fn jump(&self, now: Revision) {
        {
            let mut ring = self.ring.lock();
            ring.events.clear();
            ring.sizes.clear();
            ring.bytes = 0;
            ring.floor = now;
            ring.now = now;
        }
        self.changed.send_replace(());
    }

    /// How many watch, and how many revisions the slowest of them was not given yet.
    pub(crate) fn watchers(&self) -> (usize, u64) {
        let ring = self.ring.lock();
        let last = ring.events.back().map_or(0, |(revision, _)| revision.0);
        let lag = ring
            .positions
            .values()
            .map(|at| last.saturating_sub(at.load(Ordering::Relaxed)));
        (ring.positions.len(), lag.max().unwrap_or(0))
    }

    /// Ends all watches.
    pub(crate) fn close(&self) {
        self.ring.lock().closed = true;
        self.changed.send_replace(());
    }
}

/// About what they take in memory.
fn size<E: Serialize>(events: &Vec<E>) -> usize {
    // What cannot be encoded never reaches a watcher elsewhere either.
    codec::size(events).unwrap_or(0) + size_of::<E>() * events.len()
}

/// A watch that is under way.
pub struct Watch<E> {
    hub: Arc<Hub<E>>,
    changed: watch::Receiver<()>,
    /// Everything up to here was delivered.
    at: Revision,
    /// The same, for whoever counts watchers.
    told: Arc<AtomicU64>,
    number: u64,
    taken: VecDeque<(Revision, Arc<Vec<E>>)>,
    /// When to say how far the state is, if nothing else is said before; set while somebody waits.
    progress_at: Option<Instant>,
    ended: bool,
}

enum Look {
    Wait,
    Took,
    Compacted(Revision),
    Closed,
}

impl<E: Clone> Watch<E> {
    pub(crate) fn new(hub: Arc<Hub<E>>, after: Revision) -> Self {
        let changed = hub.changed.subscribe();
        #[cfg(feature = "planted-bugs")]
        let after = if after.0 > 0 && crate::planted::is("watch-one-too-far") {
            after.next()
        } else {
            after
        };
        let told = Arc::new(AtomicU64::new(after.0));
        let number = {
            let mut ring = hub.ring.lock();
            ring.next_watcher += 1;
            let number = ring.next_watcher;
            ring.positions.insert(number, told.clone());
            number
        };
        Self {
            hub,
            changed,
            at: after,
            told,
            number,
            taken: VecDeque::new(),
            progress_at: None,
            ended: false,
        }
    }

    /// The revision up to which everything was delivered: where to resume.
    #[must_use]
    pub fn position(&self) -> Revision {
        self.at
    }

    /// The next item; `None` after [`WatchItem::Compacted`] or [`WatchItem::Stopped`]. Waits as long as it takes,
    /// with a [`WatchItem::Progress`] each second.
    ///
    /// May be dropped and called again without losing anything.
    pub async fn next(&mut self) -> Option<WatchItem<E>> {
        loop {
            if self.ended {
                return None;
            }
            if let Some((revision, events)) = self.taken.pop_front() {
                self.progress_at = None;
                self.move_to(revision);
                let events = Arc::unwrap_or_clone(events);
                return Some(WatchItem::Events { revision, events });
            }
            match self.look() {
                Look::Took => {}
                Look::Compacted(oldest) => {
                    self.ended = true;
                    return Some(WatchItem::Compacted { oldest });
                }
                Look::Closed => {
                    self.ended = true;
                    return Some(WatchItem::Stopped { at: self.at });
                }
                Look::Wait => {
                    // Not from the last change on: commands without events would put it off for ever.
                    let progress_at = *self.progress_at.get_or_insert_with(|| Instant::now() + PROGRESS);
                    let is_due = progress_at <= Instant::now();
                    if is_due
                        || tokio::time::timeout_at(progress_at, self.changed.changed())
                            .await
                            .is_err()
                    {
                        self.progress_at = None;
                        if let Some(now) = self.caught_up() {
                            return Some(WatchItem::Progress(now));
                        }
                    }
                }
            }
        }
    }

    /// The undelivered events up to `revision`, such as that of a snapshot. `None` if the watch has ended.
    /// Dropping the future loses events.
    pub async fn take_until(&mut self, revision: Revision) -> Option<Vec<E>> {
        let mut all = Vec::new();
        while self.at < revision {
            if let Some((at, events)) = self.taken.pop_front() {
                self.move_to(at);
                all.extend(events.iter().cloned());
                continue;
            }
            match self.look() {
                Look::Took => {}
                Look::Compacted(_) | Look::Closed => return None,
                // A revision may have no events.
                Look::Wait if self.caught_up() >= Some(revision) => {}
                Look::Wait => self.changed.changed().await.ok()?,
            }
        }
        Some(all)
    }

    fn look(&mut self) -> Look {
        self.changed.mark_unchanged();
        let ring = self.hub.ring.lock();
        if self.at < ring.floor {
            return Look::Compacted(ring.floor);
        }
        let next = ring.events.partition_point(|(revision, _)| *revision <= self.at);
        self.taken.extend(ring.events.iter().skip(next).take(TAKE).cloned());
        if !self.taken.is_empty() {
            Look::Took
        } else if ring.closed {
            Look::Closed
        } else {
            Look::Wait
        }
    }

    /// The revision of the state, when nothing up to it is missing here. A watcher ahead of this node (it came
    /// from another) hears nothing until the node is where it was.
    fn caught_up(&mut self) -> Option<Revision> {
        let ring = self.hub.ring.lock();
        let nothing_new = ring.events.back().is_none_or(|(revision, _)| *revision <= self.at);
        if nothing_new && ring.now >= self.at && ring.floor <= self.at {
            let now = ring.now;
            drop(ring);
            self.move_to(now);
            Some(now)
        } else {
            None
        }
    }

    fn move_to(&mut self, revision: Revision) {
        self.at = revision;
        self.told.store(revision.0, Ordering::Relaxed);
    }
}

impl<E> Drop for Watch<E> {
    fn drop(&mut self) {
        self.hub.ring.lock().positions.remove(&self.number);
    }
}
