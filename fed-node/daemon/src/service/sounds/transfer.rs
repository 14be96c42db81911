//! The requests for sounds between nodes. Only members answer them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_ari::services::DiskUse::SoundUpload;
use fed_ari::services::{PeerRequest, Senders};
use fed_core::ids::NodeId;
use fed_node_base::audio::MAX_WAV_BYTES;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};

use super::{Result, Sounds, read, referenced};
use crate::service::audio_transfer::{self, CHUNK, CHUNK_TIMEOUT, COPY_TIMEOUT, INVENTORY_TIMEOUT};

/// Carries a [`Query`].
const READ_SERVICE: PeerRequest<Bytes, Bytes> = PeerRequest::new("sound-read", Senders::AllNodes);
/// Carries an id. The receiver reads that audio from the sender, and replies when it is on disk.
const COPY_SERVICE: PeerRequest<Bytes, Bytes> = PeerRequest::new("sound-copy", Senders::Members);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Query {
    /// The reply is `true` or `false`.
    Has { id: String },
    /// The reply is a chunk of audio.
    Read { id: String, offset: u64 },
}

impl Sounds {
    pub(super) fn serve_peers(self: &Arc<Self>) {
        for service in [READ_SERVICE, COPY_SERVICE] {
            let (sounds, is_read) = (Arc::downgrade(self), service.name == READ_SERVICE.name);
            self.services.peers.handle_bytes(service, move |from, body: Bytes| {
                let sounds = sounds.upgrade();
                async move {
                    let sounds = sounds.ok_or_else(|| "the node is stopping".to_owned())?;
                    let reply = match is_read {
                        true => sounds.answer(&body).await,
                        false => sounds.accept_copy(from, &body).await.map(|()| Vec::new()),
                    };
                    reply.map(Bytes::from).map_err(|error| error.to_string())
                }
            });
        }
    }

    async fn answer(&self, body: &[u8]) -> Result<Vec<u8>> {
        match serde_json::from_slice(body)? {
            Query::Has { id } => Ok(serde_json::to_vec(&self.store.contains(&id))?),
            Query::Read { id, offset } => {
                let staged = self.staged.lock().upgrade();
                if let Some(staged) = staged.filter(|staged| staged.id == id) {
                    let rest = staged.wav.get(usize::try_from(offset)?..).unwrap_or_default();
                    return Ok(rest[..rest.len().min(CHUNK)].to_vec());
                }
                let store = self.store.clone();
                let chunk = move || audio_transfer::read_chunk(&store, &id, &id, offset);
                Ok(tokio::task::spawn_blocking(chunk).await??)
            }
        }
    }

    async fn accept_copy(&self, from: NodeId, body: &[u8]) -> Result {
        let id = str::from_utf8(body)?;
        if self.claim(id) && read(&self.store, id).await.is_ok() {
            return Ok(());
        }
        self.check_space(SoundUpload)?;
        self.write(&self.store, id, self.download(from, id).await?, SoundUpload)
            .await
    }

    /// Succeeds once `node` has a verified copy on disk.
    pub(super) async fn copy_to(&self, node: NodeId, id: &str) -> Result {
        let body = Bytes::from(id.to_owned());
        self.services
            .peers
            .request(node, COPY_SERVICE.name, body, COPY_TIMEOUT)
            .await?;
        Ok(())
    }

    /// Makes sure that another member has every sound that this node has.
    pub(crate) async fn hand_over(&self) -> Result {
        let mut members = self.services.members();
        members.retain(|member| *member != self.services.port.here());
        let mut why = "no other node is up".to_owned();
        for id in referenced(&self.services.port.local())?
            .iter()
            .filter(|id| self.store.contains(id))
        {
            while let Err(error) = self.copy_to(*members.first().ok_or_else(|| why.clone())?, id).await {
                why = format!("node {}: {error}", members.remove(0));
            }
        }
        Ok(())
    }

    /// Verified audio from the first member that reports a copy.
    pub(super) async fn fetch(&self, id: &str) -> Result<Vec<u8>> {
        let probe = |node| async move {
            let reply = self
                .query(node, Query::Has { id: id.to_owned() }, INVENTORY_TIMEOUT)
                .await;
            reply.is_ok_and(|reply| reply == "true").then_some(node)
        };
        let mut probes: FuturesUnordered<_> = self.other_members()?.into_iter().map(probe).collect();
        while let Some(holder) = probes.next().await {
            let Some(node) = holder else { continue };
            match self.download(node, id).await {
                Ok(audio) => return Ok(audio),
                Err(error) => tracing::warn!(%node, id, %error, "failed to read a sound from a node"),
            }
        }
        Err(format!("no reachable member has the audio {id}").into())
    }

    async fn download(&self, node: NodeId, id: &str) -> Result<Vec<u8>> {
        let chunk = |offset| {
            let id = id.to_owned();
            self.query(node, Query::Read { id, offset }, CHUNK_TIMEOUT)
        };
        audio_transfer::download(id, MAX_WAV_BYTES, chunk).await
    }

    async fn query(&self, node: NodeId, query: Query, timeout: Duration) -> Result<Bytes> {
        let body = Bytes::from(serde_json::to_vec(&query)?);
        let timeout = timeout + 3 * self.services.port.round_trip(node);
        Ok(self
            .services
            .peers
            .request(node, READ_SERVICE.name, body, timeout)
            .await?)
    }
}
