//! Keeps the removal of a node from dropping the last copy of any audio.
//!
//! A leaving node first stops accepting copies, and then lists its files. A peer confirms a copy only if it is not
//! leaving after it has stored it. Every confirmed copy is therefore in that peer's own list if it leaves later,
//! however many nodes leave at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fed_core::ids::NodeId;

use super::census::{Census, Counted};
use super::replicas::PAGE;
use super::{Result, Voicemail};
use crate::service::ServiceError;

const COPIES: usize = 2;
/// The longest time for which a node that is being cut off can delay its removal by sending audio.
const RESCUE_TIMEOUT: Duration = Duration::from_secs(10);

/// While this exists, the node accepts no copies.
pub(crate) struct Leaving<'a>(&'a AtomicBool);

impl Leaving<'_> {
    /// The node has left.
    pub(crate) fn permanently(self) {
        std::mem::forget(self);
    }
}

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl Voicemail {
    /// Gives each recording of this node two verified copies at other members, or one if no more accept it.
    pub(crate) async fn hand_over(&self) -> std::result::Result<Leaving<'_>, ServiceError> {
        self.check_spool().await?;
        self.leaving.store(true, Ordering::SeqCst);
        let leaving = Leaving(&self.leaving);
        match self.copy_all().await {
            // The copying may have taken minutes.
            Ok(()) => self.check_spool().await.map(|()| leaving),
            Err(why) => Err(ServiceError::failed_precondition(format!(
                "this node has not left, because it cannot hand over its voicemail audio: {why}. Retry when another \
                 node is up and has free space"
            ))),
        }
    }

    async fn check_spool(&self) -> std::result::Result<(), ServiceError> {
        match self.undelivered().await {
            0 => Ok(()),
            waiting => Err(ServiceError::failed_precondition(format!(
                "this node has not left, because {waiting} voicemail message(s) are being recorded here or cannot be \
                 delivered yet. Drain the node and retry; `fed-node doctor` names what keeps a message in the spool"
            ))),
        }
    }

    async fn copy_all(&self) -> Result {
        let held = self.collect_garbage().await?;
        if held.is_empty() {
            return Ok(());
        }
        tracing::info!(recordings = held.len(), "handing over voicemail audio");
        let mut peers = self.member_ids();
        peers.retain(|peer| *peer != self.cluster.id());
        let mut why = "no other node is reachable".to_owned();
        for page in held.chunks(PAGE) {
            let ids = page.iter().map(|(id, _)| id.clone()).collect();
            let mut inventory = self.inventory_at(&peers, ids).await;
            'messages: for (id, message) in page {
                let mut candidates = self.placement(id, None, inventory.keys().copied());
                // A node that has the audio only verifies it.
                candidates.sort_by_key(|peer| !inventory.get(peer).is_some_and(|held| held.contains(id)));
                let mut confirmed = 0;
                for peer in candidates {
                    match self.copy_to(peer, id, message).await {
                        Ok(()) if confirmed + 1 == COPIES => continue 'messages,
                        Ok(()) => confirmed += 1,
                        // It was deleted meanwhile, or set aside as damaged.
                        Err(_) if !self.store.contains(id) => continue 'messages,
                        Err(error) => {
                            why = format!("node {peer}: {error}");
                            // Do not wait for a dead node once per message.
                            inventory.remove(&peer);
                        }
                    }
                }
                if confirmed == 0 {
                    return Err(why.into());
                }
            }
        }
        Ok(())
    }

    /// The step of this node's plan to leave, if it has any audio.
    pub(crate) async fn plan_handover(&self) -> std::result::Result<Option<String>, ServiceError> {
        let files = self.on_disk(|store| Ok(store.files()?.len())).await.map_err(internal)?;
        Ok((files > 0).then(|| {
            format!("its {files} voicemail recording(s) are copied to other nodes; if none accepts one, the node stays")
        }))
    }

    /// Refuses the removal of another member that may have the last copy of a message. With `cut_off`, returns a
    /// warning instead.
    pub(crate) async fn check_removal(
        &self,
        node: NodeId,
        cut_off: bool,
    ) -> std::result::Result<Option<String>, ServiceError> {
        let census = Census::of(&self.only_at(node).await.map_err(internal)?, 0);
        if census.without_copy == 0 {
            return Ok(None);
        }
        let risk = format!(
            "node {node} may have the last copy of {} voicemail recording(s) (users include {})",
            census.without_copy,
            Vec::from_iter(census.users).join(", ")
        );
        if cut_off {
            return Ok(Some(format!(
                "{risk}: those that it does not send within 10 s are lost"
            )));
        }
        Err(ServiceError::failed_precondition(format!(
            "{risk}: start it and run `fed-node leave` there, or start the other nodes that are down. If the audio is \
             lost, `fed-node leave {node} --cut-off` removes the node anyway"
        )))
    }

    /// Fetches what only a member that is about to be cut off has. The checksums protect against forged audio.
    pub(crate) async fn rescue_from(&self, node: NodeId) {
        let rescue = async {
            for Counted { id, message, .. } in self.only_at(node).await? {
                self.check_space()?;
                match self.download(node, &id, &message).await {
                    Ok(audio) => self.write(&id, audio).await?,
                    Err(error) => tracing::warn!(%node, id, user = message.user, %error, "voicemail audio may be lost"),
                }
            }
            Result::Ok(())
        };
        let rescued = tokio::time::timeout(RESCUE_TIMEOUT, rescue).await;
        if let Err(error) = rescued.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!(%node, %error, "failed to fetch voicemail audio from a node that is cut off");
        }
    }

    /// The messages that no reachable member other than `node` has. A node that is not a member has no audio to lose.
    async fn only_at(&self, node: NodeId) -> Result<Vec<Counted>> {
        if !self.member_ids().contains(&node) {
            return Ok(Vec::new());
        }
        let snapshot = self.snapshot_for_caller().await;
        let mut counted = self.count_copies(snapshot, Some(node)).await?;
        counted.retain(|one| one.copies == 0);
        Ok(counted)
    }
}

fn internal(error: Box<dyn std::error::Error + Send + Sync>) -> ServiceError {
    ServiceError::internal(format!("failed to count the copies of voicemail audio: {error}"))
}
