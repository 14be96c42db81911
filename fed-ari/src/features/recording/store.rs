//! The finished recordings: one WAV file each in the data folder, outside the Raft log and the backups.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{BTreeMap, HashSet},
    io::{self, SeekFrom},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use fed_core::features::recording::RecordingPolicy;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt},
    sync::OwnedMutexGuard,
};

use super::{
    name::Recording,
    recorder::{LONGEST, Recorder},
};
use crate::{
    ami::Ami,
    call::Result,
    client::AriClient,
    runtime::{
        Services,
        disk::{DiskUse, Space},
        peers::PeerError,
    },
};

/// The folder of the segments, among Asterisk's recordings.
pub(super) const SPOOL: &str = "fed-calls/";
const SERVICE: PeerRequest<Bytes, Bytes> = PeerRequest::new("recording-file", Senders::Members);
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Small enough not to delay the session keep-alives on the same connection.
const CHUNK: u64 = 256 << 10;
const HEADER: u64 = 58;
/// Of G.711.
const BYTES_A_SECOND: u64 = 8_000;

#[derive(Default)]
struct Store {
    has_warned: AtomicBool,
    discarded: Mutex<HashSet<String>>,
    staging: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Serialize, Deserialize)]
enum Request {
    /// Returns the name of the recording with this id, or nothing.
    Find(String),
    Read {
        name: String,
        offset: u64,
    },
    Delete {
        name: String,
    },
}

pub(super) fn folder(services: &Services) -> PathBuf {
    services.data_dir.join("recordings")
}

pub(super) fn path(services: &Services, recording: &Recording) -> PathBuf {
    folder(services).join(format!("{recording}.wav"))
}

/// Creates the folder, and checks its disk and that of Asterisk's spool.
pub(super) async fn prepare(services: &Services, ami: &Ami) -> Result {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder(services))
        .await?;
    let check_space = |folder: &Path| Ok(services.disk.take(DiskUse::Recording, folder, 0).map(drop)?);
    check_space(&folder(services))?;
    // This account may not be able to enter the spool, and Asterisk may have a file system of its own.
    let segments = Path::new(&ami.variable("", "ASTSPOOLDIR").await?)
        .join("recording")
        .join(SPOOL);
    match segments.ancestors().take(3).find(|folder| folder.exists()) {
        Some(folder) => check_space(folder),
        None => {
            if !services.state::<Store>().has_warned.swap(true, Relaxed) {
                tracing::warn!(folder = %segments.display(), "the free space for running recordings cannot be measured");
            }
            Ok(())
        }
    }
}

/// Has the segments of a duplicate deleted instead of stored.
pub(super) fn discard(services: &Services, recording: &Recording) {
    services.state::<Store>().discarded.lock().insert(recording.id());
}

/// Moves the closed recordings out of Asterisk's spool.
pub(super) async fn collect(services: &Services, ari: &AriClient) -> Result {
    let mut spooled: BTreeMap<String, BTreeMap<u32, (Recording, String)>> = BTreeMap::new();
    for file in services.spooled(true).await? {
        if let Some((name, segment)) = file.strip_prefix(SPOOL).and_then(|rest| rest.rsplit_once('~'))
            && let Some((recording, segment)) = Recording::parse(name).zip(segment.parse().ok())
        {
            spooled
                .entry(recording.id())
                .or_default()
                .insert(segment, (recording, file.clone()));
        }
    }
    let (store, mut result) = (services.state::<Store>(), Ok(()));
    for segments in spooled.into_values() {
        let (mut names, segments): (Vec<_>, Vec<_>) = segments.into_values().unzip();
        // The last segment names all parties.
        let Some(recording) = names.pop() else { continue };
        if !services.state::<Recorder>().is_closed(&recording).await {
            continue;
        }
        let collected = async {
            let is_discarded = store.discarded.lock().remove(&recording.id());
            if !is_discarded
                && !is_expired(services, &recording)?
                && !fs::try_exists(path(services, &recording)).await?
            {
                join(services, ari, &recording, segments.iter()).await?;
            }
            for segment in &segments {
                ari.delete_recording(segment).await?;
            }
            Ok(())
        };
        result = result.and(collected.await);
    }
    result
}

/// Stores the segments as one file, unless they last less than a second.
async fn join(
    services: &Services,
    ari: &AriClient,
    recording: &Recording,
    segments: impl Iterator<Item = &String>,
) -> Result {
    // Asterisk does not tell the size beforehand.
    let mut staged = Staged::create(services, LONGEST.as_secs() * BYTES_A_SECOND).await?;
    let file = &mut staged.file;
    file.write_all(&header(0)).await?;
    for segment in segments {
        ari.copy_recording(segment, file).await?;
    }
    let samples = file.stream_position().await? - HEADER;
    if samples < BYTES_A_SECOND {
        return Ok(());
    }
    file.rewind().await?;
    file.write_all(&header(u32::try_from(samples + HEADER)? - HEADER as u32))
        .await?;
    staged.keep(services, recording).await
}

/// The file of a recording while it is written. There is one at a time, which is deleted unless it is kept.
pub(super) struct Staged {
    pub(super) file: File,
    path: PathBuf,
    _held: (Space, OwnedMutexGuard<()>),
}

impl Staged {
    pub(super) async fn create(services: &Services, bytes: u64) -> Result<Self> {
        let turn = Arc::clone(&services.state::<Store>().staging).lock_owned().await;
        let (folder, mut options) = (folder(services), OpenOptions::new());
        let space = services.disk.take(DiskUse::StoredRecording, &folder, bytes)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&folder).await?;
        let path = folder.join("staged");
        let file = options
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)
            .await?;
        Ok(Self {
            file,
            path,
            _held: (space, turn),
        })
    }

    pub(super) async fn keep(mut self, services: &Services, recording: &Recording) -> Result {
        self.file.flush().await?;
        self.file.sync_all().await?;
        fs::rename(&self.path, path(services, recording)).await?;
        Ok(File::open(folder(services)).await?.sync_all().await?)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// The start of a WAV file with this many samples of mu-law.
fn header(samples: u32) -> Vec<u8> {
    let numbers = |numbers: &[u32]| Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()));
    // Its size; mu-law and one channel; samples and bytes a second; bytes and bits a sample; no extension.
    let format = [numbers(&[18, 0x0001_0007, 8_000, 8_000, 0x0008_0001]), vec![0, 0]].concat();
    let (riff, fact, data) = (
        numbers(&[samples + HEADER as u32 - 8]),
        numbers(&[4, samples]),
        numbers(&[samples]),
    );
    [b"RIFF", &riff[..], b"WAVEfmt ", &format, b"fact", &fact, b"data", &data].concat()
}

/// The policy's current retention applies for as long as the policy exists.
fn is_expired(services: &Services, recording: &Recording) -> Result<bool> {
    let policy = services
        .port
        .local()
        .view()
        .record::<RecordingPolicy>(&recording.policy)?;
    let days = policy.map_or(recording.days, |policy| policy.value.retention_days);
    Ok(((recording.started_ms / 1_000) as i64) < services.clock.cutoff(days))
}

pub(super) async fn expire(services: &Services) -> Result {
    let all = services.recordings().await?;
    // A stale replica could have a shorter retention than the federation.
    if !all.is_empty() && services.port.linearizable(PEER_TIMEOUT).await.is_ok() {
        for (recording, _) in all {
            tokio::task::consume_budget().await;
            if is_expired(services, &recording)? {
                fs::remove_file(path(services, &recording)).await?;
            }
        }
    }
    Ok(())
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle_bytes(SERVICE, move |_, body| {
        let services = Arc::clone(&shared);
        async move { answer(&services, &body).await.map_err(|why| why.to_string()) }
    });
}

async fn answer(services: &Services, request: &[u8]) -> Result<Bytes> {
    let path = |name: &str| {
        Recording::parse(name)
            .map(|recording| path(services, &recording))
            .ok_or("invalid name")
    };
    let mut reply = Vec::new();
    match serde_json::from_slice(request)? {
        Request::Find(id) => {
            let found = services
                .recordings()
                .await?
                .into_iter()
                .find(|(recording, _)| recording.id() == id);
            reply = found
                .map(|(recording, _)| recording.to_string().into())
                .unwrap_or_default();
        }
        Request::Read { name, offset } => {
            let mut file = File::open(path(&name)?).await?;
            file.seek(SeekFrom::Start(offset)).await?;
            file.take(CHUNK).read_to_end(&mut reply).await?;
        }
        Request::Delete { name } => fs::remove_file(path(&name)?).await?,
    }
    Ok(reply.into())
}

type Answered<T> = std::result::Result<T, PeerError>;

impl Services {
    /// Makes recordings stop when a disk has less than this free, or 64 MiB more than a quarter of it if that is more.
    pub fn keep_free_of_recordings(&self, mib: u64) {
        self.disk.set_reserve(mib.saturating_mul(1 << 20) / 4);
    }

    /// The finished recordings at this node, each with its length in seconds.
    ///
    /// # Errors
    /// If their folder cannot be read.
    pub async fn recordings(&self) -> io::Result<Vec<(Recording, u64)>> {
        let (folder, node) = (folder(self), self.port.here());
        let describe = move |file: std::fs::DirEntry| {
            let recording = Recording::parse(file.file_name().to_str()?.strip_suffix(".wav")?)?;
            Some((
                Recording { node, ..recording },
                file.metadata().ok()?.len().saturating_sub(HEADER) / BYTES_A_SECOND,
            ))
        };
        let list = move || match std::fs::read_dir(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            files => Ok(files?.flatten().filter_map(describe).collect()),
        };
        tokio::task::spawn_blocking(list).await?
    }

    /// Asks the node that an id names for that recording, and else the members, to which it may have handed it over.
    ///
    /// # Errors
    /// If none has it, and one does not answer.
    pub async fn find_recording(&self, id: &str) -> Answered<Option<Recording>> {
        let exists = |node: &_| matches!(self.port.local().view().node(*node), Ok(Some(_)));
        let origin = Recording::node_of(id).filter(exists);
        let others = self.members().into_iter().filter(|node| Some(*node) != origin);
        let mut result = Ok(None);
        for node in origin.into_iter().chain(others) {
            match self.ask_about_file(node, &Request::Find(id.to_owned())).await {
                Ok(name) => {
                    if let Some(found) = Recording::parse(&String::from_utf8_lossy(&name)).filter(|of| of.id() == id) {
                        return Ok(Some(Recording { node, ..found }));
                    }
                }
                // While its own node is a member, another has it only after an interrupted handover.
                Err(_) if origin.is_some_and(|origin| origin != node) => {}
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }

    /// A part of a recording's WAV file; empty at its end.
    ///
    /// # Errors
    /// If its node does not answer, or no longer has it.
    pub async fn read_recording(&self, recording: &Recording, offset: u64) -> Answered<Bytes> {
        self.ask_about_file(
            recording.node,
            &Request::Read {
                name: recording.to_string(),
                offset,
            },
        )
        .await
    }

    /// Deletes a recording.
    ///
    /// # Errors
    /// As [`Services::read_recording`].
    pub async fn delete_recording(&self, recording: &Recording) -> Answered<()> {
        self.ask_about_file(
            recording.node,
            &Request::Delete {
                name: recording.to_string(),
            },
        )
        .await
        .map(drop)
    }

    async fn ask_about_file(&self, node: fed_core::ids::NodeId, request: &Request) -> Answered<Bytes> {
        let body = serde_json::to_vec(request).map_err(|why| PeerError::Failed(why.to_string()))?;
        self.peers.request(node, SERVICE.name, body.into(), PEER_TIMEOUT).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    const DAY_MS: u64 = 86_400_000;

    #[tokio::test]
    async fn the_current_retention_applies_and_that_of_the_recording_after_its_policy_is_gone() {
        let office = Office::new();
        let (services, now) = (
            &office.services,
            std::time::UNIX_EPOCH.elapsed().expect("a time").as_millis() as u64,
        );
        office.put("recording-policy", "short", r#"{"user":["ann"],"retention_days":2}"#);
        serve(services);
        std::fs::create_dir(folder(services)).expect("creates");
        let ids = [("short", 1), ("short", 3), ("gone", 4), ("gone", 31)].map(|(policy, days)| {
            let id = format!("{}-1", now - days * DAY_MS);
            let file = folder(services).join(format!("{id}~1-7.1~{policy}~30~user~ann~1001~1002.wav"));
            std::fs::write(file, [header(16_000), vec![0xff; 16_000]].concat()).expect("writes");
            id
        });
        expire(services).await.expect("expires");
        for (id, is_kept) in ids.iter().zip([true, false, true, false]) {
            assert_eq!(
                services.find_recording(id).await.expect("answers").is_some(),
                is_kept,
                "{id}"
            );
        }
        let (recording, seconds) = services.recordings().await.expect("lists").remove(0);
        assert_eq!(
            (
                seconds,
                services.read_recording(&recording, HEADER).await.expect("reads").len()
            ),
            (2, 16_000)
        );
        assert!(answer(services, br#"{"Delete":{"name":"../cdr"}}"#).await.is_err());
    }
}
