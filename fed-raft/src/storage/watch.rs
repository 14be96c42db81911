//! Watching: what happened, in order, from a revision on, without gaps or repeats.
//!
//! Events are kept once, in a ring, whoever watches: a watcher is a position in it. One that falls behind reads on
//! from where it was; one that falls out of the ring is told so, once, and has to take a snapshot.
//!
//! The hub wakes a watcher that has a filter only for events that pass it, and moves it past all others.

use std::collections::{BTreeMap, VecDeque};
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

/// Selects the events of a watch. It runs inside apply.
pub(crate) type Filter<E> = Arc<dyn Fn(&E) -> bool + Send + Sync>;

/// The hub's side of a watch.
struct Watcher<E> {
    /// Everything up to this revision was delivered or filtered out.
    position: Arc<AtomicU64>,
    filter: Option<Filter<E>>,
    /// It has read the whole ring, and has not been woken since.
    is_idle: bool,
    wake: watch::Sender<()>,
}

impl<E> Watcher<E> {
    fn wake(&mut self) {
        self.is_idle = false;
        self.wake.send_replace(());
    }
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
    watchers: BTreeMap<u64, Watcher<E>>,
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
                watchers: BTreeMap::new(),
                next_watcher: 0,
            }),
            capacity,
        }
    }

    /// Adds events by increasing revision; `now` is the state's revision after them. Returns how many watchers it woke.
    pub(crate) fn push(&self, happened: Vec<(Revision, Vec<E>)>, now: Revision) -> u64 {
        let sizes: Vec<usize> = happened.iter().map(|(_, events)| size(events)).collect();
        let mut ring = self.ring.lock();
        if happened.is_empty() && ring.now == now {
            return 0;
        }
        let mut woken = Vec::new();
        for watcher in ring.watchers.values_mut().filter(|watcher| watcher.is_idle) {
            let mut events = happened.iter().flat_map(|(_, events)| events);
            if watcher.filter.as_deref().is_none_or(|filter| events.any(filter)) {
                watcher.is_idle = false;
                woken.push(watcher.wake.clone());
            } else {
                watcher.position.fetch_max(now.0, Ordering::Relaxed);
            }
        }
        for (revision, mut events) in happened {
            events.shrink_to_fit();
            ring.events.push_back((revision, Arc::new(events)));
        }
        ring.now = now;
        ring.bytes += sizes.iter().sum::<usize>();
        ring.sizes.extend(sizes);
        let is_full = |ring: &Ring<E>| ring.events.len() > self.capacity.revisions || ring.bytes > self.capacity.bytes;
        while ring.events.len() > 1 && is_full(&ring) {
            if let (Some((revision, _)), Some(size)) = (ring.events.pop_front(), ring.sizes.pop_front()) {
                ring.floor = revision;
                ring.bytes -= size;
            }
        }
        // A woken watcher takes the lock first of all.
        drop(ring);
        woken.iter().for_each(|wake| wake.send_replace(()));
        woken.len() as u64
    }

    /// The state jumped to `now`: how it got there is not known here.
    pub(crate) fn jump(&self, now: Revision) {
        let mut ring = self.ring.lock();
        ring.events.clear();
        ring.sizes.clear();
        ring.bytes = 0;
        ring.floor = now;
        ring.now = now;
        ring.watchers.values_mut().for_each(Watcher::wake);
    }

    /// How many watch, and how many revisions the slowest of them was not given yet.
    pub(crate) fn watchers(&self) -> (usize, u64) {
        let ring = self.ring.lock();
        let last = ring.events.back().map_or(0, |(revision, _)| revision.0);
        let lag = ring
            .watchers
            .values()
            .map(|watcher| last.saturating_sub(watcher.position.load(Ordering::Relaxed)));
        (ring.watchers.len(), lag.max().unwrap_or(0))
    }

    /// Ends all watches.
    pub(crate) fn close(&self) {
        let mut ring = self.ring.lock();
        ring.closed = true;
        ring.watchers.values_mut().for_each(Watcher::wake);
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
    /// See [`Watcher::position`].
    position: Arc<AtomicU64>,
    filter: Option<Filter<E>>,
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
    pub(crate) fn new(hub: Arc<Hub<E>>, after: Revision, filter: Option<Filter<E>>) -> Self {
        let (wake, changed) = watch::channel(());
        #[cfg(feature = "planted-bugs")]
        let after = if after.0 > 0 && crate::planted::is("watch-one-too-far") {
            after.next()
        } else {
            after
        };
        let position = Arc::new(AtomicU64::new(after.0));
        let watcher = Watcher {
            position: position.clone(),
            filter: filter.clone(),
            is_idle: false,
            wake,
        };
        let number = {
            let mut ring = hub.ring.lock();
            ring.next_watcher += 1;
            let number = ring.next_watcher;
            ring.watchers.insert(number, watcher);
            number
        };
        Self {
            hub,
            changed,
            at: after,
            position,
            filter,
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
                let events = self.select(&events);
                if events.is_empty() {
                    continue;
                }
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
                Look::Wait if self.filter.is_some() => self.changed.changed().await.ok()?,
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
                all.extend(self.select(&events));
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

    fn select(&self, events: &[E]) -> Vec<E> {
        let passes = |event: &&E| self.filter.as_deref().is_none_or(|filter| filter(event));
        events.iter().filter(passes).cloned().collect()
    }

    fn look(&mut self) -> Look {
        self.changed.mark_unchanged();
        let mut ring = self.hub.ring.lock();
        self.at = Revision(self.position.load(Ordering::Relaxed));
        if self.at < ring.floor {
            return Look::Compacted(ring.floor);
        }
        let next = ring.events.partition_point(|(revision, _)| *revision <= self.at);
        self.taken.extend(ring.events.range(next..).take(TAKE).cloned());
        if !self.taken.is_empty() {
            Look::Took
        } else if ring.closed {
            Look::Closed
        } else {
            ring.watchers
                .entry(self.number)
                .and_modify(|watcher| watcher.is_idle = true);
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
        self.position.fetch_max(revision.0, Ordering::Relaxed);
    }
}

impl<E> Drop for Watch<E> {
    fn drop(&mut self) {
        self.hub.ring.lock().watchers.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn odd_numbers(after: u64) -> (Arc<Hub<u8>>, Watch<u8>) {
        let hub = Arc::new(Hub::new(Revision(0), Capacity::of(4)));
        let watch = Watch::new(hub.clone(), Revision(after), Some(Arc::new(|n| n % 2 == 1)));
        (hub, watch)
    }

    fn push(hub: &Hub<u8>, revision: u64, events: &[u8]) -> u64 {
        hub.push(vec![(Revision(revision), events.to_vec())], Revision(revision))
    }

    fn poll(watch: &mut Watch<u8>) -> Option<WatchItem<u8>> {
        watch.next().now_or_never().flatten()
    }

    fn events(revision: u64, events: &[u8]) -> Option<WatchItem<u8>> {
        Some(WatchItem::Events {
            revision: Revision(revision),
            events: events.to_vec(),
        })
    }

    #[test]
    fn other_events_neither_wake_a_filtered_watch_nor_leave_it_behind() {
        let (hub, mut watch) = odd_numbers(0);
        assert_eq!(poll(&mut watch), None);
        assert_eq!((1..=20).map(|revision| push(&hub, revision, &[2])).sum::<u64>(), 0);
        assert_eq!(hub.watchers(), (1, 0));
        assert_eq!(
            [push(&hub, 21, &[2, 3]), push(&hub, 22, &[4]), push(&hub, 23, &[5])],
            [1, 0, 0]
        );
        assert_eq!(
            [(); 3].map(|()| poll(&mut watch)),
            [events(21, &[3]), events(23, &[5]), None]
        );
    }

    #[test]
    fn a_filtered_watch_reports_what_it_may_have_missed() {
        let (hub, mut watch) = odd_numbers(0);
        assert_eq!(poll(&mut watch), None);
        assert_eq!(
            (1..=5)
                .map(|revision| push(&hub, revision, &[revision as u8]))
                .sum::<u64>(),
            1
        );
        assert_eq!(poll(&mut watch), Some(WatchItem::Compacted { oldest: Revision(1) }));

        let (hub, mut watch) = odd_numbers(0);
        assert_eq!(poll(&mut watch), None);
        hub.jump(Revision(9));
        push(&hub, 10, &[2]);
        assert_eq!(poll(&mut watch), Some(WatchItem::Compacted { oldest: Revision(9) }));
    }

    #[test]
    fn a_filtered_watch_ahead_of_the_replica_does_not_move_back() {
        let (hub, mut watch) = odd_numbers(2);
        for revision in 1..=3 {
            assert_eq!(poll(&mut watch), None);
            push(&hub, revision, &[u8::from(revision > 1)]);
        }
        assert_eq!(poll(&mut watch), events(3, &[1]));
    }
}
