//! A watch that resumes at another node.

use tokio::time::{Instant, sleep, timeout};
use tonic::Streaming;

use crate::client::FIRST_BACKOFF;
use crate::error::Attempt;
use crate::pb::watch_item::What;
use crate::{Client, Error, Result, pb};

/// The changes of the map in log order, without gaps or duplicates.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    revision: u64,
    /// When the stream was last known to be current.
    confirmed: Instant,
    stream: Option<Streaming<pb::WatchItem>>,
}

impl Client {
    /// Watches the changes after a revision, or from now on.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn watch(&self, after: Option<u64>) -> Result<Watch> {
        let revision = match after {
            Some(revision) => revision,
            None => self.revision(pb::Consistency::Local).await?,
        };
        Ok(Watch {
            client: self.clone(),
            revision,
            confirmed: Instant::now(),
            stream: Some(self.open_watch(revision).await?),
        })
    }

    async fn open_watch(&self, after: u64) -> Result<Streaming<pb::WatchItem>> {
        let request = pb::WatchRequest { after: Some(after) };
        self.read(request, |node, request| async move {
            node.federation().watch(request).await
        })
        .await
    }
}

impl Watch {
    /// The revision up to which every change has been returned.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Detects a node that is cut off from the others. The read also moves the client to a node with a quorum.
    async fn is_behind(&self) -> bool {
        if self.client.retry_for.is_zero() {
            return false;
        }
        let once = self.client.clone().retry_for(std::time::Duration::ZERO);
        once.revision(pb::Consistency::Linearizable)
            .await
            .is_ok_and(|newest| newest > self.revision)
    }

    /// Waits for the changes of the next revision. It is cancel safe, and may be called again after an error.
    ///
    /// # Errors
    /// [`Error::Compacted`], or as [`Client::read`].
    pub async fn next(&mut self) -> Result<pb::Events> {
        loop {
            let Some(stream) = &mut self.stream else {
                self.stream = Some(self.client.open_watch(self.revision).await?);
                continue;
            };
            let idle_in = self.client.attempt_timeout.saturating_sub(self.confirmed.elapsed());
            let Ok(message) = timeout(idle_in, stream.message()).await else {
                if self.is_behind().await {
                    self.stream = None;
                }
                self.confirmed = Instant::now();
                continue;
            };
            let error = match message {
                Ok(Some(item)) => match item.what {
                    Some(What::Events(events)) => {
                        self.revision = events.revision;
                        self.confirmed = Instant::now();
                        return Ok(events);
                    }
                    Some(What::Progress(revision)) => {
                        self.revision = self.revision.max(revision);
                        continue;
                    }
                    Some(What::Compacted(oldest)) => Error::Compacted { oldest },
                    None => continue,
                },
                Ok(None) => Error::WatchClosed,
                Err(status) if Attempt::of(&status) == Attempt::Refused => Error::Refused(status),
                Err(status) => Error::Unavailable(status),
            };
            self.stream = None;
            if self.client.retry_for.is_zero() || matches!(error, Error::Refused(_) | Error::Compacted { .. }) {
                return Err(error);
            }
            self.client.rotate();
            // A stopping node may accept the watch and close it at once: do not spin.
            sleep(FIRST_BACKOFF).await;
        }
    }
}
