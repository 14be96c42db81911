//! Keeps an intact copy of every referenced file in the data folder and in Asterisk's sound folder.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use fed_ari::port::{MapEvent, of_kinds};
use fed_ari::services::DiskUse::SoundCopy;
use fed_core::kinds::{Kind, Sound};
use fed_node_base::datadir::audio::AudioStore;

use super::{Result, Sounds, read, referenced};
use crate::service::records::lookup::READ_WITHIN;

/// The time between passes: after a failure, while there are sounds, and while there are none.
const RETRY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(10);
const IDLE: Duration = Duration::from_secs(600);
/// An unmodified file is verified this often.
const REVERIFY: Duration = Duration::from_secs(3600);

/// For each file, its modification time at its last verification, and the time of that verification.
type Verified = HashMap<PathBuf, (SystemTime, Instant)>;

impl Sounds {
    /// Runs a pass at the start, after each change of a sound, and periodically.
    pub(super) async fn run_sync(self: Arc<Self>) {
        let (port, mut verified, mut last_error) = (&self.services.port, Verified::new(), None);
        loop {
            let mut watch = port.watch_only(port.applied(), of_kinds(&[Sound::NAME]));
            let pause = match self.sync(&mut verified).await {
                Ok(pause) => {
                    last_error = None;
                    pause
                }
                Err(error) => {
                    if last_error.replace(error.to_string()) != last_error {
                        tracing::warn!(%error, "failed to store every sound at this node; retrying");
                    }
                    RETRY
                }
            };
            if tokio::time::timeout(pause, watch.next()).await == Ok(MapEvent::Stopped) {
                return;
            }
        }
    }

    /// Returns the time until the next pass. A file that cannot be fetched does not hold up the others.
    async fn sync(&self, verified: &mut Verified) -> Result<Duration> {
        verified.retain(|_, (_, at)| at.elapsed() < REVERIFY);
        let ids = referenced(&self.services.port.local())?;
        let mut result = Ok(());
        for id in &ids {
            self.retention.touch(id);
            let synced = self.sync_file(id, verified).await;
            result = result.and(synced);
        }
        let collected = self.collect_garbage().await;
        result.and(collected)?;
        Ok(if ids.is_empty() { IDLE } else { INTERVAL })
    }

    async fn sync_file(&self, id: &str, verified: &mut Verified) -> Result {
        if !is_intact(&self.store, id, verified).await {
            self.check_space(SoundCopy)?;
            let audio = match read(&self.shared, id).await.ok() {
                Some(audio) => audio,
                None => self.fetch(id).await?,
            };
            self.write(&self.store, id, audio, SoundCopy).await?;
        }
        if self.shared.folder().is_dir() && !is_intact(&self.shared, id, verified).await {
            let audio = read(&self.store, id).await?;
            let written = self.write(&self.shared, id, audio, SoundCopy).await;
            written.map_err(|error| format!("{}: {error}", self.shared.folder().display()))?;
        }
        Ok(())
    }

    async fn collect_garbage(&self) -> Result {
        let stores = [self.store.clone(), self.shared.clone()];
        let list = move || stores.map(|store| store.files().unwrap_or_default()).concat();
        let mut expired = tokio::task::spawn_blocking(list).await?;
        expired.retain(|(id, _)| self.retention.is_expired(id, Instant::now()));
        if expired.is_empty() {
            return Ok(());
        }
        // The local replica may lack a reference. Without a quorum, the files stay.
        let Ok(snapshot) = self.services.port.linearizable(READ_WITHIN).await else {
            return Ok(());
        };
        for id in referenced(&snapshot)? {
            self.retention.touch(&id);
        }
        for (id, path) in expired {
            tokio::task::block_in_place(|| self.retention.remove_if_expired(&id, &path, Instant::now()))?;
        }
        Ok(())
    }
}

async fn is_intact(store: &AudioStore, id: &str, verified: &mut Verified) -> bool {
    let Ok(path) = store.path(id) else { return false };
    let Ok(modified) = tokio::fs::metadata(&path).await.and_then(|file| file.modified()) else {
        return false;
    };
    if verified.get(&path).is_some_and(|(known, _)| *known == modified) {
        return true;
    }
    let is_intact = read(store, id).await.is_ok();
    if is_intact {
        verified.insert(path, (modified, Instant::now()));
    }
    is_intact
}
