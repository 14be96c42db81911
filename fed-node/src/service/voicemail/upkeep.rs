//! Removes the audio of deleted messages, and copies audio that no other reachable node has.

use std::sync::Arc;
use std::time::Duration;

use fed_core::kinds::VoiceMessage;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{Result, Voicemail};

const INTERVAL: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_millis(500);
/// Messages per inventory request.
const PAGE: usize = 5_000;

impl Voicemail {
    /// Runs periodically, after a deletion, and when a node comes or goes.
    pub(super) async fn run_upkeep(self: Arc<Self>) {
        let nodes = || (self.services.live_nodes(), self.cluster.members().len());
        loop {
            let (before, started) = (nodes(), Instant::now());
            let pause = match self.upkeep().await {
                Ok(()) => INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "failed to maintain the copies of voicemail audio; retrying");
                    RETRY
                }
            };
            let nodes_changed = async {
                let mut checked = None;
                loop {
                    let revision = Some(self.cluster.revision());
                    if std::mem::replace(&mut checked, revision) != revision && nodes() != before {
                        break;
                    }
                    sleep(TICK).await;
                }
            };
            // Each pass reads every message, so deletions may keep it busy for only a fifth of the time.
            let earliest = started + 5 * started.elapsed();
            let deleted = async {
                sleep_until(earliest).await;
                self.upkeep_due.notified().await;
            };
            tokio::select! {
                _ = timeout(pause, nodes_changed) => {}
                () = deleted => {}
            }
        }
    }

    async fn upkeep(&self) -> Result {
        let held = self.collect_garbage().await?;
        let mut result = Ok(());
        for page in held.chunks(PAGE) {
            let ids = page.iter().map(|(id, _)| id.clone()).collect();
            let mut others = self.inventory(ids).await;
            others.remove(&self.cluster.id());
            for (id, message) in page {
                if !others.values().any(|held| held.contains(id)) {
                    let copied = self.copy_to_peer(id, message, &others).await;
                    if copied.is_err() && !others.is_empty() {
                        // Do not wait for a node that has just died once per message.
                        let reachable = self.inventory(Vec::new()).await;
                        others.retain(|node, _| reachable.contains_key(node));
                    }
                    result = result.and(copied);
                }
            }
        }
        result
    }

    /// Returns the stored messages whose audio remains here.
    ///
    /// A file is written only after its record is committed, and the files are listed before the linearizable read.
    /// A listed file without a record therefore belongs to a deleted message, whatever the clocks and delays.
    async fn collect_garbage(&self) -> Result<Vec<(String, VoiceMessage)>> {
        let files = self.on_disk(|store| Ok(store.files()?)).await?;
        if files.is_empty() {
            return Ok(Vec::new());
        }
        let snapshot = self.linearizable().await?;
        let sweep = self.on_disk(move |store| {
            let mut held = Vec::new();
            for (id, path) in files {
                match snapshot.view().record::<VoiceMessage>(&id)? {
                    Some(record) if !record.value.pending && store.contains(&id) => held.push((id, record.value)),
                    Some(_) => {}
                    None => {
                        if let Err(error) = std::fs::remove_file(&path) {
                            tracing::warn!(file = %path.display(), %error, "failed to remove deleted voicemail");
                        }
                    }
                }
            }
            Ok(held)
        });
        sweep.await
    }
}
