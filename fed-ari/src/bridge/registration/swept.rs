//! A map whose old entries are looked for when it has become twice as long as after the last look: each insertion pays for one look at two entries.

use std::collections::HashMap;
use std::hash::Hash;
use std::ops::{Deref, DerefMut};

/// Entries that are there before old ones are looked for.
const MANY: usize = 4_096;

pub(crate) struct Swept<K, V> {
    all: HashMap<K, V>,
    /// How many may be there before they are looked through again.
    most: usize,
}

impl<K, V> Default for Swept<K, V> {
    fn default() -> Self {
        Self {
            all: HashMap::new(),
            most: MANY,
        }
    }
}

impl<K: Hash + Eq, V> Swept<K, V> {
    /// Inserts, and now and then drops what need not be kept.
    pub(crate) fn insert(&mut self, key: K, value: V, keep: impl Fn(&V) -> bool) {
        self.all.insert(key, value);
        if self.all.len() > self.most {
            self.all.retain(|_, value| keep(value));
            self.most = MANY.max(2 * self.all.len());
        }
    }
}

impl<K, V> Deref for Swept<K, V> {
    type Target = HashMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl<K, V> DerefMut for Swept<K, V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_need_not_be_kept_goes_when_there_is_much() {
        let mut swept = Swept::default();
        (0..MANY).for_each(|n| swept.insert(n, n, |_| false));
        assert_eq!(swept.len(), MANY);
        swept.insert(MANY, MANY, |n| *n >= 10);
        assert_eq!(swept.len(), MANY - 9);
        (0..MANY - 20).for_each(|n| swept.insert(MANY + n, 0, |_| false));
        assert!(swept.len() > MANY, "twice as many as there were may come");
    }
}
