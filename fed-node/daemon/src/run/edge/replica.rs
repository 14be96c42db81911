//! An edge's partial map in memory and on disk, and its watchers.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fed_ari::port::{MapEvent, MapSnapshot, MapWatch};
use fed_core::edge::{PartialMap, Update};
use fed_core::event::Change;
use fed_core::ids::{NodeId, Revision};
use fed_core::kv::StoreError;
use fed_node_base::identity::write_private_bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::service::auth::authenticate::now_unix;

/// Updates that are kept for slow watchers.
const HISTORY: usize = 4_096;
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct State {
    map: PartialMap,
    history: VecDeque<(Revision, Vec<Change>)>,
    /// How many entries have left the history, and the revision of the last.
    dropped: (usize, Revision),
}

pub(super) struct Replica {
    state: watch::Sender<State>,
    /// Locked during a write; `None` once the file is erased.
    file: Mutex<Option<PathBuf>>,
    unsaved: Notify,
}

impl Replica {
    /// A missing or damaged file gives an empty map, which the leader fills.
    pub(super) fn open(data_dir: &Path) -> Self {
        let file = data_dir.join("security/edge-map");
        let read = std::fs::read(&file).and_then(|bytes| PartialMap::decode(&bytes).map_err(std::io::Error::other));
        let map = read.unwrap_or_else(|error| {
            if error.kind() != std::io::ErrorKind::NotFound {
                tracing::warn!(file = %file.display(), %error, "failed to read the saved map; waiting for the leader");
            }
            PartialMap::default()
        });
        Self {
            state: watch::Sender::new(State {
                map,
                ..State::default()
            }),
            file: Mutex::new(Some(file)),
            unsaved: Notify::new(),
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&PartialMap) -> T) -> T {
        read(&self.state.borrow().map)
    }

    pub(super) fn snapshot(&self, stale: bool) -> MapSnapshot {
        self.read(|map| MapSnapshot::new(map.store(), map.revision(), stale))
    }

    pub(super) fn apply(&self, update: Update, here: NodeId) -> Result<(), StoreError> {
        let mut result = Ok(());
        self.state
            .send_modify(|state| match state.map.apply(update, here, now_unix()) {
                Err(error) => result = Err(error),
                Ok(changes) if changes.is_empty() => {}
                Ok(changes) => {
                    state.history.push_back((state.map.revision(), changes));
                    if state.history.len() > HISTORY
                        && let Some((revision, _)) = state.history.pop_front()
                    {
                        state.dropped = (state.dropped.0 + 1, revision);
                    }
                    self.unsaved.notify_one();
                }
            });
        result
    }

    pub(super) async fn keep_saved(self: Arc<Self>) {
        loop {
            self.unsaved.notified().await;
            let replica = self.clone();
            let saved = tokio::task::spawn_blocking(move || replica.save())
                .await
                .unwrap_or(false);
            if !saved {
                self.unsaved.notify_one();
            }
            // Each save writes the whole map, and each failure a warning.
            tokio::time::sleep(if saved { SAVE_INTERVAL } else { 30 * SAVE_INTERVAL }).await;
        }
    }

    /// Returns whether it succeeded.
    pub(super) fn save(&self) -> bool {
        let file = self.file.lock();
        let Some(file) = &*file else { return true };
        let bytes = self.read(PartialMap::encode).map_err(std::io::Error::other);
        let written = bytes.and_then(|bytes| write_private_bytes(file, &bytes));
        written
            .inspect_err(|error| tracing::warn!(file = %file.display(), %error, "failed to save the map"))
            .is_ok()
    }

    /// Deletes the file, with the digests in it.
    pub(super) fn erase(&self) {
        if let Some(file) = self.file.lock().take().filter(|file| file.exists())
            && let Err(error) = std::fs::remove_file(&file)
        {
            tracing::warn!(file = %file.display(), %error, "failed to delete the saved map");
        }
    }

    /// A fetched user arrives without a new revision, so the events of `from` itself are repeated.
    pub(super) fn watch(&self, from: Revision) -> Box<dyn MapWatch> {
        let state = self.state.borrow();
        let skipped = state
            .history
            .iter()
            .take_while(|(revision, _)| *revision < from)
            .count();
        let next = if from < state.dropped.1 {
            0
        } else {
            state.dropped.0 + skipped
        };
        Box::new(Watcher {
            state: self.state.subscribe(),
            next,
            repeated: (from, state.dropped.0 + state.history.len()),
            at: from,
        })
    }
}

struct Watcher {
    state: watch::Receiver<State>,
    /// The position in the history, counted from the start of the process.
    next: usize,
    /// Entries of this revision before this position may be in the caller's snapshot already.
    repeated: (Revision, usize),
    at: Revision,
}

impl Watcher {
    fn poll(&mut self) -> Option<MapEvent> {
        let state = self.state.borrow_and_update();
        let Some(index) = self.next.checked_sub(state.dropped.0) else {
            return Some(MapEvent::Compacted);
        };
        let (revision, changes) = match state.history.get(index).cloned() {
            Some((revision, mut changes)) => {
                if revision == self.repeated.0 && self.next < self.repeated.1 {
                    // The other events only cause a read of the map. This one would delete a contact.
                    changes.retain(|change| !matches!(change, Change::Unbound { .. }));
                }
                self.next += 1;
                (revision, changes)
            }
            None if state.map.revision() > self.at => (state.map.revision(), Vec::new()),
            None => return None,
        };
        self.at = revision;
        Some(MapEvent::Changes { revision, changes })
    }
}

#[async_trait]
impl MapWatch for Watcher {
    async fn next(&mut self) -> MapEvent {
        loop {
            if let Some(event) = self.poll() {
                return event;
            }
            if self.state.changed().await.is_err() {
                return MapEvent::Stopped;
            }
        }
    }
}
