//! Voicemail audio in a backup: one entry for each stored message, after the state's files. Reading a backup
//! verifies and restores these entries together with those of [`sounds`].

use std::collections::HashMap;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use fed_core::kinds::VoiceMessage;
use fed_core::map::MapView;
use fed_node_base::datadir::audio::{AudioStore, checksum};
use fed_raft::Backup;

use super::archive::Packer;
use super::scratch::Scratch;
use super::sounds;

/// What the names of the entries begin with.
pub(super) const PREFIX: &str = "voicemail.";

/// The result of a search for a message's audio.
pub(crate) enum Fetched {
    Audio(Vec<u8>),
    /// The message was deleted after the backup began.
    Deleted,
    Unavailable,
}

/// Gets a message's audio from any node that has it. Blocks.
pub(crate) type FetchAudio = Arc<dyn Fn(&str, &VoiceMessage) -> Fetched + Send + Sync>;

fn entry_name(id: &str) -> String {
    format!("{PREFIX}{id}.wav")
}

/// An empty entry in place of the audio of a deleted message. Older versions ignore it.
fn tombstone_name(id: &str) -> String {
    format!("{PREFIX}{id}.deleted")
}

/// The stored messages and greetings in a backup's state.
pub(super) fn messages(backup: &Backup) -> io::Result<Vec<(String, VoiceMessage)>> {
    let records = MapView::new(backup)
        .records::<VoiceMessage>()
        .map_err(io::Error::other)?;
    let messages = records.into_iter().map(|(id, record)| (id, record.value));
    Ok(messages.filter(|(_, message)| !message.pending).collect())
}

/// Skips audio that is unavailable, and returns how often: one lost message must not prevent every later backup.
pub(super) fn pack(
    packer: &mut Packer<impl Write>,
    messages: &[(String, VoiceMessage)],
    fetch: &FetchAudio,
) -> io::Result<usize> {
    let mut missing = 0;
    for (id, message) in messages {
        match fetch(id, message) {
            Fetched::Audio(audio) => packer.add(&entry_name(id), audio.len() as u64, &audio[..])?,
            Fetched::Deleted => packer.add(&tombstone_name(id), 0, io::empty())?,
            Fetched::Unavailable => missing += 1,
        }
    }
    Ok(missing)
}

/// The audio entries of a backup that is being read. They reach a disk only for a restore.
pub(super) struct Entries {
    /// SHA-256 in hex, by entry name.
    checksums: HashMap<String, String>,
    folder: Option<Scratch>,
}

impl Entries {
    pub(super) fn new(folder: Option<Scratch>) -> Self {
        let checksums = HashMap::new();
        Self { checksums, folder }
    }

    pub(super) fn add(&mut self, name: String, audio: &[u8]) -> io::Result<()> {
        if let Some(folder) = &self.folder {
            fs::write(folder.path().join(&name), audio)?;
        }
        self.checksums.insert(name, checksum(audio));
        Ok(())
    }

    /// Compares each entry with the checksum in the state.
    pub(super) fn verify(self, backup: &Backup) -> io::Result<Verified> {
        let (mut present, mut missing, mut deleted) = (Vec::new(), Vec::new(), Vec::new());
        for (id, message) in messages(backup)? {
            match self.checksums.get(&entry_name(&id)) {
                Some(checksum) if *checksum == message.sha256 => present.push(id),
                Some(_) => {
                    return Err(io::Error::other(format!(
                        "the audio of voicemail message {id} is damaged: use another backup"
                    )));
                }
                None if self.checksums.contains_key(&tombstone_name(&id)) => deleted.push(id),
                None => missing.push(id),
            }
        }
        let mut present_sounds = Vec::new();
        for (id, name) in sounds::referenced(backup).map_err(io::Error::other)? {
            match self.checksums.get(&sounds::entry_name(&id)) {
                Some(checksum) if *checksum == id => present_sounds.push(id),
                Some(_) => {
                    let why = format!("the audio of sound {name} is damaged: use another backup");
                    return Err(io::Error::other(why));
                }
                None => missing.push(format!("sound {name}")),
            }
        }
        Ok(Verified {
            present,
            present_sounds,
            missing,
            deleted,
            folder: self.folder,
        })
    }
}

/// The ids of a backup's messages and sounds, by what it has of them.
pub struct Verified {
    present: Vec<String>,
    present_sounds: Vec<String>,
    /// No reachable node had their audio. A sound is listed as `sound NAME`.
    pub missing: Vec<String>,
    /// They were deleted while the backup was made.
    pub deleted: Vec<String>,
    folder: Option<Scratch>,
}

impl Verified {
    /// Moves the audio into a node's data folder.
    pub fn restore(&self, data_dir: &Path) -> io::Result<()> {
        let folder = self.folder.as_ref();
        let folder = folder.ok_or_else(|| io::Error::other("the audio was not unpacked"))?;
        let restore = |store: AudioStore, id: &str, entry: String| {
            let file = folder.path().join(entry);
            // No node runs yet, so there is no reserve to keep.
            store.write(
                id,
                &fs::read(&file)?,
                (&Default::default(), fed_ari::services::DiskUse::Backup),
            )?;
            fs::remove_file(file)
        };
        for id in &self.present {
            restore(AudioStore::new(data_dir), id, entry_name(id))?;
        }
        for id in &self.present_sounds {
            restore(AudioStore::sounds(data_dir), id, sounds::entry_name(id))?;
        }
        Ok(())
    }
}
