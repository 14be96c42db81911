//! Voicemail audio in a backup: one entry for each stored message, after the state's files.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fed_core::kinds::VoiceMessage;
use fed_core::map::MapView;
use fed_raft::Backup;

use super::archive::Packer;
use crate::datadir::audio::AudioStore;

/// What the names of the entries begin with.
pub(super) const PREFIX: &str = "voicemail.";

/// Gets a message's audio from any node that has it. Blocks.
pub(crate) type FetchAudio = Arc<dyn Fn(&str, &VoiceMessage) -> Option<Vec<u8>> + Send + Sync>;

fn entry_name(id: &str) -> String {
    format!("{PREFIX}{id}.wav")
}

/// The stored messages and greetings in a backup's state.
pub(super) fn messages(backup: &Backup) -> io::Result<Vec<(String, VoiceMessage)>> {
    let records = MapView::new(backup)
        .records::<VoiceMessage>()
        .map_err(io::Error::other)?;
    let messages = records.into_iter().map(|(id, record)| (id, record.value));
    Ok(messages.filter(|(_, message)| !message.pending).collect())
}

/// Skips audio that is unavailable: one lost message must not prevent every later backup.
pub(super) fn pack(
    packer: &mut Packer<impl Write>,
    messages: &[(String, VoiceMessage)],
    fetch: &FetchAudio,
) -> io::Result<()> {
    for (id, message) in messages {
        if let Some(audio) = fetch(id, message) {
            packer.add(&entry_name(id), audio.len() as u64, &audio[..])?;
        }
    }
    Ok(())
}

/// The audio entries that were unpacked into a folder.
pub(crate) struct Unpacked {
    files: Vec<(String, PathBuf)>,
    /// The ids of the messages that have no entry.
    pub(super) missing: Vec<String>,
}

impl Unpacked {
    /// Compares each entry with the checksum in the state.
    pub(super) fn verify(folder: &Path, backup: &Backup) -> io::Result<Self> {
        let (mut files, mut missing) = (Vec::new(), Vec::new());
        for (id, message) in messages(backup)? {
            let file = folder.join(entry_name(&id));
            if !file.exists() {
                missing.push(id);
            } else if message.matches(&fs::read(&file)?) {
                files.push((id, file));
            } else {
                return Err(io::Error::other(format!(
                    "the audio of voicemail message {id} is damaged: use another backup"
                )));
            }
        }
        Ok(Self { files, missing })
    }

    /// Moves the audio into a node's data folder.
    pub(crate) fn restore(&self, data_dir: &Path) -> io::Result<()> {
        let store = AudioStore::new(data_dir);
        for (id, file) in &self.files {
            store.write(id, &fs::read(file)?)?;
            fs::remove_file(file)?;
        }
        Ok(())
    }
}
