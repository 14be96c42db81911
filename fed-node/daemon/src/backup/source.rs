//! A backup at a running node: the state's files in a folder of its own, packed.

use std::fs::File;
use std::io::{self, Write};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::services::DiskBudget;
use fed_core::kinds::VoiceMessage;
use fed_core::map::FederationMap;
use fed_node_base::audio::MAX_WAV_BYTES;
use fed_node_base::datadir::audio::AudioStore;
use fed_raft::{Cluster, Consistency};

use super::archive::Packer;
use super::audio::{self, FetchAudio, Fetched};
use super::file::{CLUSTER_KEY, HEAD};
use super::head::Head;
use super::scratch::Scratch;
use super::sounds::{self, FetchSound};

/// Longest wait for a majority to confirm that nothing acknowledged is missing.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);

/// The folder, inside the data folder, of backups that are being made.
fn workshop(data_dir: &Path) -> PathBuf {
    data_dir.join("backup-in-progress")
}

/// What backups are made of.
#[derive(Clone)]
pub struct Source {
    cluster: Cluster<FederationMap>,
    data_dir: PathBuf,
    node_name: String,
    audio: FetchAudio,
    sounds: FetchSound,
    pub(super) disk: DiskBudget,
}

impl Source {
    /// Backups of the cluster whose member has its data in `data_dir`. What an interrupted one left there goes.
    #[must_use]
    pub fn new(cluster: Cluster<FederationMap>, data_dir: &Path, node_name: &str) -> Self {
        let left = workshop(data_dir);
        match std::fs::remove_dir_all(&left) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(folder = %left.display(), %error, "failed to remove the temporary files of an interrupted backup");
            }
            _ => {}
        }
        let (store, sounds) = (AudioStore::new(data_dir), AudioStore::sounds(data_dir));
        Self {
            audio: Arc::new(move |id, message| store.read(id, message).map_or(Fetched::Unavailable, Fetched::Audio)),
            sounds: Arc::new(move |id| sounds.read_verified(id, id).ok()),
            disk: DiskBudget::default(),
            cluster,
            data_dir: data_dir.to_owned(),
            node_name: node_name.to_owned(),
        }
    }

    /// Takes voicemail and sounds from these functions, and not only from this node's data folder.
    pub(crate) fn with_audio(self, audio: FetchAudio, sounds: FetchSound) -> Self {
        Self { audio, sounds, ..self }
    }

    /// Has scheduled backups take their space from this budget.
    pub(crate) fn with_budget(self, disk: DiskBudget) -> Self {
        Self { disk, ..self }
    }

    /// The folder for unencrypted temporary files. It is emptied at each start.
    pub(super) fn staging(&self) -> PathBuf {
        workshop(&self.data_dir)
    }

    /// Takes the state as it is now. With a quorum, everything that was acknowledged before this call is in it.
    ///
    /// # Errors
    /// What was in the way, in words.
    pub async fn make(&self) -> Result<Making, String> {
        let confirmed = self.cluster.read(Consistency::Linearizable, CONFIRMED_WITHIN).await;
        let complete = confirmed.is_ok();
        drop(confirmed);
        let words = |error: &dyn std::fmt::Display| format!("failed to create the backup: {error}");
        let scratch = Scratch::new(&workshop(&self.data_dir)).map_err(|error| words(&error))?;
        let folder = scratch.path().join("state");
        let backup = self.cluster.backup(&folder).await.map_err(|error| words(&error))?;
        let key = match std::fs::read(self.data_dir.join("security").join(CLUSTER_KEY)) {
            Ok(key) => Some(key),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(words(&format!("{CLUSTER_KEY}: {error}"))),
        };
        let head = Head::of(&backup, &self.node_name, complete, key.is_some()).map_err(|error| words(&error))?;
        let files = backup.info().files.clone();
        let sounds = sounds::referenced(&backup).map_err(|error| words(&error))?;
        let store = AudioStore::sounds(&self.data_dir);
        let size = |id: &String| {
            store
                .path(id)
                .and_then(std::fs::metadata)
                .map_or(MAX_WAV_BYTES, |file| file.len())
        };
        let sound_bytes = sounds.keys().map(size).sum();
        let messages = tokio::task::spawn_blocking(move || audio::messages(&backup)).await;
        Ok(Making {
            messages: messages
                .map_err(|error| words(&error))?
                .map_err(|error| words(&error))?,
            audio: AssertUnwindSafe((self.audio.clone(), self.sounds.clone())),
            sounds,
            sound_bytes,
            head,
            files,
            folder,
            key,
            _scratch: scratch,
        })
    }
}

/// A backup in a folder that goes with it.
pub struct Making {
    head: Head,
    files: Vec<(String, u64)>,
    folder: PathBuf,
    key: Option<Vec<u8>>,
    messages: Vec<(String, VoiceMessage)>,
    sounds: sounds::Referenced,
    sound_bytes: u64,
    /// They only read. The wrapper keeps the auto traits of this public type.
    audio: AssertUnwindSafe<(FetchAudio, FetchSound)>,
    _scratch: Scratch,
}

impl Making {
    /// What is in it.
    #[must_use]
    pub fn head(&self) -> &Head {
        &self.head
    }

    /// Writes all of it. Blocks.
    ///
    /// # Errors
    /// When a file cannot be read, or `out` not be written.
    pub fn pack(&self, out: impl Write) -> io::Result<()> {
        self.pack_counting(out).map(drop)
    }

    /// An upper bound for the size of the file, with a margin for framing and for data that does not compress.
    pub(super) fn most_bytes(&self) -> u64 {
        let audio: u64 = self.messages.iter().map(|(_, message)| message.bytes).sum();
        (self.head.bytes + audio + self.sound_bytes) / 50 * 51 + (64 << 10)
    }

    /// As [`Making::pack`]; returns the number of messages and sounds whose audio is missing.
    pub(super) fn pack_counting(&self, out: impl Write) -> io::Result<usize> {
        let mut packer = Packer::new(out);
        let head = serde_json::to_vec_pretty(&self.head)?;
        packer.add(HEAD, head.len() as u64, &head[..])?;
        if let Some(key) = &self.key {
            packer.add(CLUSTER_KEY, key.len() as u64, &key[..])?;
        }
        for (name, size) in &self.files {
            packer.add(name, *size, File::open(self.folder.join(name))?)?;
        }
        let (fetch_message, fetch_sound) = &self.audio.0;
        let missing = audio::pack(&mut packer, &self.messages, fetch_message)?
            + sounds::pack(&mut packer, &self.sounds, fetch_sound)?;
        packer.finish().map(|_| missing)
    }
}
