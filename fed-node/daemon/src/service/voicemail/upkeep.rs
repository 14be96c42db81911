//! Removes the audio of deleted messages, verifies the rest, and copies audio that no other reachable node has.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use fed_core::kinds::VoiceMessage;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::replicas::PAGE;
use super::{Result, Voicemail};

const INTERVAL: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(10);
const RECOUNT: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(500);
/// The files that are verified in each [`INTERVAL`]: 72,000 in a day.
const VERIFIED: usize = 50;

impl Voicemail {
    /// Runs periodically, after a deletion, and when a node comes or goes or the leader changes.
    pub(super) async fn run_upkeep(self: Arc<Self>) {
        let cluster = || (self.cluster.leader(), self.cluster.members().len());
        let (mut led, mut verified) = (false, None);
        loop {
            let (live, before, started) = (self.services.live_nodes(), cluster(), Instant::now());
            let leads = before.0 == Some(self.cluster.id());
            if !std::mem::replace(&mut led, leads) && leads {
                self.email_due.notify_one();
            }
            let (copied, resolved, healthy) =
                tokio::join!(self.upkeep(&mut verified), self.resolve_orphans(), self.take_census());
            let pause = match copied.and(resolved).and(healthy) {
                Ok(true) => INTERVAL,
                // Counts again soon, so that a repair shows.
                Ok(false) => RECOUNT.max(4 * started.elapsed()).min(INTERVAL),
                Err(error) => {
                    tracing::warn!(%error, "failed to maintain the copies of voicemail audio; retrying");
                    RETRY
                }
            };
            let nodes_changed = async {
                let mut checked = None;
                loop {
                    let revision = Some(self.cluster.revision());
                    let written = std::mem::replace(&mut checked, revision) != revision;
                    if cluster() != before || (written && self.services.live_nodes() != live) {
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

    /// `verified` is when files were last verified.
    async fn upkeep(&self, verified: &mut Option<Instant>) -> Result {
        let mut held = self.collect_garbage().await?;
        held.retain(|(_, message)| !message.pending);
        if verified.is_none_or(|at| at.elapsed() >= INTERVAL) {
            *verified = Some(Instant::now());
            self.verify_some(&mut held).await;
        }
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

    /// Reads a few files, and drops the damaged ones, which the store sets aside. The other copy's node then replaces them.
    /// The clock chooses the files, so that a restart does not begin with the same ones.
    async fn verify_some(&self, held: &mut Vec<(String, VoiceMessage)>) {
        held.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        let round = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / INTERVAL.as_secs();
        let first = (round as usize * VERIFIED) % held.len().max(1);
        let mut damaged = Vec::new();
        for (id, message) in held.iter().cycle().skip(first).take(VERIFIED.min(held.len())) {
            if self.read_here(id, message).await.is_err() {
                damaged.push(id.clone());
            }
        }
        held.retain(|(id, _)| !damaged.contains(id));
    }

    /// Returns the messages whose audio remains here.
    ///
    /// A file is written only after its record is committed, and the files are listed before the linearizable read.
    /// A listed file without a record therefore belongs to a deleted message, whatever the clocks and delays.
    pub(super) async fn collect_garbage(&self) -> Result<Vec<(String, VoiceMessage)>> {
        let files = self.on_disk(|store| Ok(store.files()?)).await?;
        if files.is_empty() {
            return Ok(Vec::new());
        }
        let snapshot = self.linearizable().await?;
        let sweep = self.on_disk(move |store| {
            let mut held = Vec::new();
            for (id, path) in files {
                match snapshot.view().record::<VoiceMessage>(&id)? {
                    Some(record) if store.contains(&id) => held.push((id, record.value)),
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
