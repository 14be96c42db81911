//! A callback of the host program.

use parking_lot::RwLock;

/// Set at most once, and cleared at shutdown, because a callback may hold a handle on the node.
pub(crate) struct Hook<T>(RwLock<Option<T>>);

impl<T> Default for Hook<T> {
    fn default() -> Self {
        Self(RwLock::new(None))
    }
}

impl<T: Clone> Hook<T> {
    pub(crate) fn get(&self) -> Option<T> {
        self.0.read().clone()
    }

    pub(crate) fn set(&self, name: &str, hook: Option<T>) {
        let mut slot = self.0.write();
        if slot.is_none() {
            *slot = hook;
        } else if hook.is_some() {
            tracing::warn!(hook = name, "this hook is already set; the first one stays");
        }
    }

    pub(crate) fn clear(&self) {
        // Dropped after the lock is released.
        let _hook = self.0.write().take();
    }
}
