//! Writes audit notes: entries that do not change the map.

use std::path::{Path, PathBuf};
use std::time::Duration;

use fed_core::audit::{Actor, Origin};
use fed_core::command::{Command, Reply};
use fed_core::ids::NodeId;
use fed_core::map::FederationMap;
use fed_node_base::identity::files::{folder, write_private};
use fed_raft::Cluster;
use tokio::sync::mpsc;

use crate::security::{Refusal, origin};

/// The feature level from which members know notes.
pub const NOTES_FROM_LEVEL: u32 = 3;

/// Writes into the audit log what somebody has asked the node `via` for, before it is done; what can never be written down is said in this node's
/// log instead.
///
/// # Errors
/// Why it cannot be written now.
pub(crate) async fn note_now(
    cluster: &Cluster<FederationMap>,
    who: Actor,
    via: NodeId,
    text: String,
) -> Result<(), String> {
    if cluster.feature_level() < NOTES_FROM_LEVEL {
        tracing::info!(%who, text, "audit note dropped: some members do not support notes yet");
        return Ok(());
    }
    match write(cluster, origin(who.clone(), via), text.clone()).await {
        Ok(()) => Ok(()),
        Err(Unwritten::Refused(why)) => {
            tracing::warn!(%who, text, why, "failed to write an audit note");
            Ok(())
        }
        Err(Unwritten::NotNow(why)) => Err(why),
    }
}

/// Why a note is not in the log.
enum Unwritten {
    /// The map does not take it.
    Refused(String),
    /// It may be taken later, or is there without this node knowing it.
    NotNow(String),
}

async fn write(cluster: &Cluster<FederationMap>, origin: Origin, text: String) -> Result<(), Unwritten> {
    let command = Command::By {
        origin,
        command: Box::new(Command::Note { text }),
    };
    match cluster.propose(command).await.map(|proposed| proposed.reply) {
        Ok(Reply::Refused(why)) => Err(Unwritten::Refused(why.to_string())),
        Ok(_) => Ok(()),
        Err(error) => Err(Unwritten::NotNow(error.to_string())),
    }
}

/// What was done to a node's folder while the node did not run, one note a line.
fn waiting(data_dir: &Path) -> Result<PathBuf, String> {
    Ok(folder(data_dir)?.join("notes-to-write"))
}

/// Has something written into the audit log when the node of this folder runs next.
///
/// # Errors
/// When it cannot be kept until then.
pub fn note_at_start(data_dir: &Path, text: &str) -> Result<(), String> {
    let file = waiting(data_dir)?;
    let before = std::fs::read_to_string(&file).unwrap_or_default();
    write_private(&file, &format!("{before}{text}\n")).map_err(|why| format!("{}: {why}", file.display()))
}

/// Pause before another try.
const PAUSE: Duration = Duration::from_secs(1);

/// Writes down what was done while this node did not run, as soon as it can be.
pub async fn write_waiting(cluster: Cluster<FederationMap>, data_dir: PathBuf) {
    let Ok(file) = waiting(&data_dir) else { return };
    let Ok(text) = std::fs::read_to_string(&file) else {
        return;
    };
    for line in text.lines().filter(|line| !line.is_empty()) {
        loop {
            if cluster.feature_level() >= NOTES_FROM_LEVEL {
                match write(&cluster, origin(Actor::Local, cluster.id()), line.to_owned()).await {
                    Ok(()) => break,
                    Err(Unwritten::Refused(why) | Unwritten::NotNow(why)) => {
                        tracing::debug!(why, "audit note is still pending");
                    }
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
    // Otherwise it is written down once more at the next start.
    let _ = std::fs::remove_file(&file);
}

/// Writes refusals, and what was given away, down as they come, until nobody tells of any more. Without a quorum they wait here; how many can, the
/// channel says.
pub async fn write_refusals(cluster: Cluster<FederationMap>, mut refusals: mpsc::Receiver<Refusal>) {
    while let Some(Refusal { who, text }) = refusals.recv().await {
        if cluster.feature_level() < NOTES_FROM_LEVEL {
            tracing::info!(%who, text, "audit note dropped: some members do not support notes yet");
            continue;
        }
        loop {
            match write(&cluster, origin(who.clone(), cluster.id()), text.clone()).await {
                Ok(()) => break,
                Err(Unwritten::Refused(why)) => {
                    tracing::warn!(%who, text, why, "failed to write an audit note");
                    break;
                }
                Err(Unwritten::NotNow(why)) => {
                    tracing::debug!(%who, text, why, "audit note is still pending");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }
}
