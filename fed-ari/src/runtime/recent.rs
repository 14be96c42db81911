//! A map whose entries expire: recently rung devices, rerouted and redirected calls, and tickets.

use std::{
    borrow::Borrow,
    collections::HashMap,
    hash::Hash,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a call may take from its routing decision to its ringing phone, on a busy Asterisk.
const CALL_SETUP: Duration = Duration::from_secs(10);

/// Expired entries are removed only from this size on.
const MANY: usize = 1_024;

pub(crate) struct Recent<K, V = ()> {
    entries: Mutex<HashMap<K, (Instant, V)>>,
    lifetime: Duration,
}

impl<K: Eq + Hash> Default for Recent<K> {
    fn default() -> Self {
        Self::new(CALL_SETUP)
    }
}

impl<K: Eq + Hash, V: Clone> Recent<K, V> {
    pub(crate) fn new(lifetime: Duration) -> Self {
        Self {
            entries: Mutex::default(),
            lifetime,
        }
    }

    pub(crate) fn insert(&self, key: K, value: V) {
        let mut entries = self.entries.lock();
        if entries.len() >= MANY && entries.len().is_power_of_two() {
            entries.retain(|_, (at, _)| at.elapsed() < self.lifetime);
        }
        entries.insert(key, (Instant::now(), value));
    }

    /// The number of entries that have not expired.
    pub(crate) fn len(&self) -> usize {
        let entries = self.entries.lock();
        entries.values().filter(|(at, _)| at.elapsed() < self.lifetime).count()
    }

    pub(crate) fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let entries = self.entries.lock();
        let (at, value) = entries.get(key)?;
        (at.elapsed() < self.lifetime).then(|| value.clone())
    }
}

impl<K: Eq + Hash> Recent<K> {
    pub(crate) fn note(&self, key: K) {
        self.insert(key, ());
    }

    pub(crate) fn holds<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }
}
