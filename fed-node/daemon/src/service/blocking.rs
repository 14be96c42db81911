//! Runs CPU-heavy requests one at a time, off the async workers, so that they cannot delay Raft heartbeats.

use tokio::sync::Semaphore;
use tokio::task::block_in_place;

/// Whose turn it is.
pub(crate) struct BlockingWork(Semaphore);

impl Default for BlockingWork {
    fn default() -> Self {
        Self(Semaphore::new(1))
    }
}

impl BlockingWork {
    /// Does it when its turn has come.
    pub(crate) async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        // Never closed; without a turn it would only be done beside another.
        let _turn = self.0.acquire().await.ok();
        block_in_place(work)
    }
}
