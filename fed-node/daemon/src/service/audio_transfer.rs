//! Transfers an audio file between nodes in chunks, for voicemail and sounds.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use fed_node_base::datadir::audio::{AudioStore, checksum};

/// Small enough not to delay the session keep-alives on the same connection.
pub(super) const CHUNK: usize = 256 << 10;
pub(super) const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const INVENTORY_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const COPY_TIMEOUT: Duration = Duration::from_secs(120);

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The chunk at `offset`. Reading the first chunk verifies the file. Blocks.
pub(super) fn read_chunk(store: &AudioStore, id: &str, sha256: &str, offset: u64) -> io::Result<Vec<u8>> {
    if offset == 0 {
        store.read_verified(id, sha256)?;
    }
    store.read_at(id, offset, CHUNK)
}

/// Requests chunks until one is empty or `limit` bytes have arrived, and verifies the result.
pub(super) async fn download<F>(sha256: &str, limit: u64, request: impl Fn(u64) -> F) -> Result<Vec<u8>>
where
    F: Future<Output = Result<Bytes>>,
{
    let mut audio = Vec::new();
    while (audio.len() as u64) < limit {
        let chunk = request(audio.len() as u64).await?;
        if chunk.is_empty() {
            break;
        }
        audio.extend_from_slice(&chunk);
    }
    if checksum(&audio) != sha256 {
        return Err("the received audio does not match its checksum".into());
    }
    Ok(audio)
}
