//! Work for clients that keeps a processor for milliseconds: a page of thousands of devices, a batch of thousands of changes to be looked through. It is
//! done one at a time, and on a thread for which no other task waits: a thousand lists at once had held up the heartbeats between the nodes until the
//! leader lost its term.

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
