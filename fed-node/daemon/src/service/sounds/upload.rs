//! Converts and stores new audio.
//!
//! The uploading node writes its own copy last. A node that has a file can therefore assume that a second member has it
//! too, and accept a record that references it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use fed_ari::services::DiskUse::SoundUpload;
use fed_ari::services::SoundStore;
use fed_node_base::audio;
use fed_node_base::datadir::audio::checksum;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::OwnedSemaphorePermit;

use super::{Result, Sounds};
use crate::service::records::lookup::READ_WITHIN;
use crate::service::{ServiceError, ServiceResult};

/// How long the other members get after the first has its copy. They fetch the audio later if they miss this.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(2);

/// Each takes up to 25 MB, in the forms that its request passes through.
pub(super) const AT_ONCE: usize = 3;

/// Converted audio.
pub(super) struct Staged {
    pub(super) id: String,
    pub(super) wav: Vec<u8>,
}

impl Sounds {
    /// Taken before the file is read.
    pub(crate) fn admit_upload(&self) -> ServiceResult<OwnedSemaphorePermit> {
        let busy = format!("this node takes {AT_ONCE} uploads at a time; nothing was changed: try again");
        self.uploads
            .clone()
            .try_acquire_owned()
            .map_err(|_| ServiceError::resource_exhausted(busy))
    }

    /// Succeeds once the audio is on disk here and, unless this is the only member, at one more.
    pub(super) async fn upload(&self, file: Vec<u8>) -> ServiceResult<Arc<Staged>> {
        let turn = self.upload_turn.clone().lock_owned().await;
        // The turn moves with the conversion, which continues if the client disconnects.
        let conversion = tokio::task::spawn_blocking(move || {
            let converted = audio::convert(&file)
                .map_err(|error| ServiceError::unavailable(format!("failed to start the decoder: {error}")))?;
            let wav = converted.map_err(ServiceError::invalid_argument)?;
            ServiceResult::Ok((
                turn,
                Arc::new(Staged {
                    id: checksum(&wav),
                    wav,
                }),
            ))
        });
        let (_turn, staged) = conversion
            .await
            .map_err(|error| ServiceError::internal(error.to_string()))??;

        let not_stored = |why: &dyn std::fmt::Display| format!("the audio was not stored: {why}");
        let refused = |why| ServiceError::failed_precondition(not_stored(&why));
        self.check_space(SoundUpload).map_err(refused)?;
        // Without a quorum no record could reference the audio, and the copies would only time out.
        let quorum = self.services.port.linearizable(READ_WITHIN).await.map(drop);
        quorum.map_err(|why| ServiceError::unavailable(not_stored(&why)))?;
        *self.staged.lock() = Arc::downgrade(&staged);
        self.copy_to_members(&staged.id).await.map_err(refused)?;
        let written = self
            .write(&self.store, &staged.id, staged.wav.clone(), SoundUpload)
            .await;
        written.map(|()| staged).map_err(refused)
    }

    async fn copy_to_members(&self, id: &str) -> Result {
        let copy = |node| async move {
            let copied = self.copy_to(node, id).await;
            copied.map_err(|error| format!("node {node}: {error}"))
        };
        let mut copies: FuturesUnordered<_> = self.other_members()?.into_iter().map(copy).collect();
        let mut failures = Vec::new();
        while let Some(copied) = copies.next().await {
            match copied {
                Ok(()) => {
                    let _ = tokio::time::timeout(STRAGGLER_TIMEOUT, copies.count()).await;
                    return Ok(());
                }
                Err(failure) => failures.push(failure),
            }
        }
        if failures.is_empty() {
            return Ok(());
        }
        Err(format!("no other member accepted a copy ({})", failures.join("; ")).into())
    }
}

/// Stores recordings from phones. The reference is weak, because `Sounds` holds the `Services` that hold this.
pub(super) struct Recordings(pub(super) Weak<Sounds>);

#[async_trait]
impl SoundStore for Recordings {
    async fn store(&self, file: Vec<u8>) -> Result<String> {
        let sounds = self.0.upgrade().ok_or("the node is stopping")?;
        let staged = sounds.upload(file).await.map_err(|error| error.message().to_owned())?;
        Ok(staged.id.clone())
    }
}
