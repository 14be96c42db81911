//! A work queue that coalesces repeated items, for one consumer.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(super) struct Dirty<T> {
    items: Mutex<BTreeSet<T>>,
    added: Notify,
}

impl<T> Default for Dirty<T> {
    fn default() -> Self {
        Self {
            items: Mutex::default(),
            added: Notify::new(),
        }
    }
}

impl<T: Ord> Dirty<T> {
    pub(super) fn mark(&self, item: T) {
        self.items.lock().insert(item);
        self.added.notify_one();
    }

    pub(super) fn take_now(&self) -> BTreeSet<T> {
        std::mem::take(&mut *self.items.lock())
    }

    /// Waits for at least one item and takes them all. Cancel safe.
    pub(super) async fn take(&self) -> BTreeSet<T> {
        loop {
            let items = self.take_now();
            if !items.is_empty() {
                return items;
            }
            self.added.notified().await;
        }
    }
}
