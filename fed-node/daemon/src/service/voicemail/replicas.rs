//! Audio between nodes. The map does not record who has a copy; nodes ask each other, so the answer is never stale.

use std::collections::{BTreeMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fed_ari::services::DiskUse;
use fed_ari::services::{PeerRequest, Senders};
use fed_core::ids::NodeId;
use fed_core::kinds::VoiceMessage;
use fed_node_base::audio::MAX_WAV_BYTES;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use serde::{Deserialize, Serialize};

use super::{Result, Voicemail};
use crate::service::audio_transfer::{self, CHUNK_TIMEOUT, COPY_TIMEOUT, INVENTORY_TIMEOUT};

const SERVICE: PeerRequest<Bytes, Bytes> = PeerRequest::new("voicemail", Senders::Members);
/// Messages per inventory request.
pub(super) const PAGE: usize = 5_000;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// Which of these messages does the receiver have? The reply is a JSON array.
    Inventory { ids: Vec<String> },
    /// The reply is a chunk of audio.
    Read {
        id: String,
        message: VoiceMessage,
        offset: u64,
    },
    /// The receiver verifies its copy or reads the audio from the sender, and replies when it is on disk.
    Copy { id: String, message: VoiceMessage },
    /// The reply is the receiver's census in JSON, or `null`.
    Census,
}

/// The nodes that answered, each with the messages that it has.
pub(super) type Inventory = BTreeMap<NodeId, HashSet<String>>;

impl Voicemail {
    pub(super) fn serve_peers(self: &Arc<Self>) {
        let voicemail = Arc::downgrade(self);
        self.services.peers.handle_bytes(SERVICE, move |from, body: Bytes| {
            let voicemail = voicemail.upgrade();
            async move {
                let voicemail = voicemail.ok_or_else(|| "the node is stopping".to_owned())?;
                voicemail
                    .answer(from, &body)
                    .await
                    .map(Bytes::from)
                    .map_err(|error| error.to_string())
            }
        });
    }

    async fn answer(&self, from: NodeId, body: &[u8]) -> Result<Vec<u8>> {
        match serde_json::from_slice(body)? {
            Request::Inventory { mut ids } => {
                let list = self.on_disk(move |store| {
                    ids.retain(|id| store.contains(id));
                    Ok(serde_json::to_vec(&ids)?)
                });
                list.await
            }
            Request::Read { id, message, offset } => {
                let chunk =
                    self.on_disk(move |store| Ok(audio_transfer::read_chunk(store, &id, &message.sha256, offset)?));
                chunk.await
            }
            Request::Copy { id, message } => {
                self.check_staying()?;
                if self.read_here(&id, &message).await.is_err() {
                    self.check_space()?;
                    let audio = self.download(from, &id, &message).await?;
                    self.write(&id, audio).await?;
                }
                // A handover that began meanwhile may have missed the file.
                self.check_staying()?;
                Ok(Vec::new())
            }
            Request::Census => Ok(serde_json::to_vec(&*self.census.lock())?),
        }
    }

    fn check_staying(&self) -> Result {
        if self.leaving.load(Ordering::SeqCst) {
            return Err("it is leaving".into());
        }
        Ok(())
    }

    pub(super) async fn read_here(&self, id: &str, message: &VoiceMessage) -> Result<Vec<u8>> {
        let (id, message) = (id.to_owned(), message.clone());
        self.on_disk(move |store| Ok(store.read(&id, &message)?)).await
    }

    /// Whether a further message would fit.
    pub(super) fn check_space(&self) -> Result {
        Ok(self
            .services
            .disk
            .take(DiskUse::Voicemail, self.store.folder(), MAX_WAV_BYTES)
            .map(drop)?)
    }

    pub(super) async fn write(&self, id: &str, audio: Vec<u8>) -> Result {
        let (id, disk) = (id.to_owned(), self.services.disk.clone());
        self.on_disk(move |store| Ok(store.write(&id, &audio, (&disk, DiskUse::Voicemail))?))
            .await
    }

    pub(super) async fn ask(&self, node: NodeId, request: Request, timeout: Duration) -> Result<Bytes> {
        let body = Bytes::from(serde_json::to_vec(&request)?);
        let timeout = timeout + self.cluster.margin(node);
        Ok(self.services.peers.request(node, SERVICE.name, body, timeout).await?)
    }

    async fn inventory_of(&self, node: NodeId, ids: Vec<String>) -> Option<(NodeId, HashSet<String>)> {
        let reply = self
            .ask(node, Request::Inventory { ids }, INVENTORY_TIMEOUT)
            .await
            .ok()?;
        Some((node, serde_json::from_slice(&reply).ok()?))
    }

    /// The answers of these nodes, as they arrive.
    fn inventories(
        &self,
        nodes: Vec<NodeId>,
        ids: Vec<String>,
    ) -> impl Stream<Item = (NodeId, HashSet<String>)> + Send + Unpin {
        let answers: FuturesUnordered<_> = nodes
            .into_iter()
            .map(|node| self.inventory_of(node, ids.clone()))
            .collect();
        answers.filter_map(std::future::ready)
    }

    pub(super) async fn inventory_at(&self, nodes: &[NodeId], ids: Vec<String>) -> Inventory {
        self.inventories(nodes.to_vec(), ids).collect().await
    }

    /// Asks all members, this node included.
    pub(super) async fn inventory(&self, ids: Vec<String>) -> Inventory {
        self.inventory_at(&self.member_ids(), ids).await
    }

    pub(super) async fn download(&self, node: NodeId, id: &str, message: &VoiceMessage) -> Result<Vec<u8>> {
        let chunk = |offset| {
            let (id, message) = (id.to_owned(), message.clone());
            self.ask(node, Request::Read { id, message, offset }, CHUNK_TIMEOUT)
        };
        audio_transfer::download(&message.sha256, message.bytes.min(VoiceMessage::MAX_BYTES), chunk).await
    }

    /// A message's verified audio, from this node or from the first one that reports a copy.
    pub(super) async fn audio(&self, id: &str, message: &VoiceMessage) -> Result<Vec<u8>> {
        if let Ok(audio) = self.read_here(id, message).await {
            return Ok(audio);
        }
        let mut answers = self.inventories(self.member_ids(), vec![id.to_owned()]);
        while let Some((node, held)) = answers.next().await {
            if held.contains(id) {
                match self.download(node, id, message).await {
                    Ok(audio) => return Ok(audio),
                    Err(error) => tracing::warn!(%node, id, %error, "failed to read voicemail audio from a node"),
                }
            }
        }
        Err(format!("no reachable node has the audio of voicemail message {id}").into())
    }

    /// Writes audio here and, unless this is the only member, at one more node.
    pub(super) async fn store_twice(&self, id: &str, message: &VoiceMessage, audio: Vec<u8>) -> Result {
        self.write(id, audio).await?;
        self.copy_to_peer(id, message, &self.inventory(Vec::new()).await).await
    }

    /// Copies this node's audio to the first reachable peer that accepts it.
    pub(super) async fn copy_to_peer(&self, id: &str, message: &VoiceMessage, reachable: &Inventory) -> Result {
        if self.cluster.members().len() == 1 {
            return Ok(());
        }
        let others = reachable.keys().copied().filter(|node| *node != self.cluster.id());
        let peers = self.placement(id, Some(self.cluster.id()), others);
        let mut why = "no other node is reachable".to_owned();
        for node in peers {
            match self.copy_to(node, id, message).await {
                Ok(()) => return Ok(()),
                Err(error) => why = format!("node {node}: {error}"),
            }
        }
        Err(format!("no second copy of message {id}: {why}").into())
    }

    /// Succeeds once `node` has a verified copy and is not leaving.
    pub(super) async fn copy_to(&self, node: NodeId, id: &str, message: &VoiceMessage) -> Result {
        let (id, message) = (id.to_owned(), message.clone());
        self.ask(node, Request::Copy { id, message }, COPY_TIMEOUT)
            .await
            .map(drop)
    }

    /// The order in which to offer a message to these nodes, if `holder` keeps its copy.
    pub(super) fn placement(
        &self,
        id: &str,
        holder: Option<NodeId>,
        nodes: impl Iterator<Item = NodeId>,
    ) -> Vec<NodeId> {
        let snapshot = self.services.port.local();
        spread(id, holder, nodes, |node| snapshot.view().node(node).ok()??.value.zone)
    }
}

/// Orders the nodes so that messages spread evenly, and that a zone gets a further copy only after all others have one.
fn spread(
    id: &str,
    holder: Option<NodeId>,
    nodes: impl Iterator<Item = NodeId>,
    zone_of: impl Fn(NodeId) -> Option<String>,
) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = nodes.collect();
    nodes.sort_by_key(|node| {
        let mut hasher = DefaultHasher::new();
        (id, node).hash(&mut hasher);
        hasher.finish()
    });
    let (mut zones, mut ranked) = (Vec::from_iter(holder.map(&zone_of)), Vec::new());
    for node in nodes {
        let zone = zone_of(node);
        ranked.push((zones.iter().filter(|other| **other == zone).count(), node));
        zones.push(zone);
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, node)| node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_copies_of_a_message_are_in_different_zones() {
        let zone_of = |node: NodeId| Some(if node.0 <= 3 { "north" } else { "south" }.to_owned());
        let mut chosen = HashSet::new();
        for id in (0..50).map(|n| n.to_string()) {
            chosen.insert(spread(&id, Some(NodeId(1)), (2..=5).map(NodeId), zone_of)[0]);
            let after_leaving = spread(&id, None, (2..=5).map(NodeId), zone_of);
            assert_ne!(zone_of(after_leaving[0]), zone_of(after_leaving[1]));
        }
        assert_eq!(chosen, HashSet::from([NodeId(4), NodeId(5)]));
    }
}
