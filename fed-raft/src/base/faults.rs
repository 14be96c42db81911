//! Disk trouble to order, for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Injects disk faults into a running node. Only effective with the feature `testing`. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    stalled: AtomicBool,
    failing: AtomicBool,
    latched: AtomicBool,
    /// Milliseconds.
    late: AtomicU64,
    /// One more than the bytes that seem free; 0 = as they are.
    free: AtomicU64,
}

/// How often a stalled probe looks whether it may go on.
const LOOK: Duration = Duration::from_millis(10);

impl Faults {
    /// While `true`, neither the disk probe nor a log sync completes.
    pub fn stall(&self, stalled: bool) {
        self.inner.stalled.store(stalled, Ordering::Release);
    }

    /// Delays each log sync by this time, in whole milliseconds.
    pub fn delay_sync(&self, late: Duration) {
        let late = u64::try_from(late.as_millis()).unwrap_or(u64::MAX);
        self.inner.late.store(late, Ordering::Release);
    }

    /// While `true`, syncing the probe's file fails.
    pub fn fail_sync(&self, failing: bool) {
        self.inner.failing.store(failing, Ordering::Release);
    }

    /// While `true`, the databases report a background error.
    pub fn latch_error(&self, latched: bool) {
        self.inner.latched.store(latched, Ordering::Release);
    }

    /// Overrides the free space. `None` restores the real value.
    pub fn pretend_free(&self, bytes: Option<u64>) {
        let stored = bytes.map_or(0, |bytes| bytes.saturating_add(1));
        self.inner.free.store(stored, Ordering::Release);
    }

    /// Blocks while stalled, or until `over` says that nobody waits any more.
    pub(crate) fn wait_while_stalled(&self, over: impl Fn() -> bool) {
        while cfg!(feature = "testing") && self.inner.stalled.load(Ordering::Acquire) && !over() {
            std::thread::sleep(LOOK);
        }
    }

    pub(crate) fn late(&self) -> Duration {
        let late = self.inner.late.load(Ordering::Acquire);
        Duration::from_millis(if cfg!(feature = "testing") { late } else { 0 })
    }

    pub(crate) fn sync_fails(&self) -> bool {
        cfg!(feature = "testing") && self.inner.failing.load(Ordering::Acquire)
    }

    pub(crate) fn error_is_latched(&self) -> bool {
        cfg!(feature = "testing") && self.inner.latched.load(Ordering::Acquire)
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let stored = self.inner.free.load(Ordering::Acquire);
        (cfg!(feature = "testing") && stored > 0).then(|| stored - 1)
    }
}
