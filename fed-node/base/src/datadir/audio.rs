//! A folder of audio files, each named `<id>.wav`. Every method blocks.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use fed_ari::services::{DiskBudget, DiskUse};
use fed_core::kinds::{Schema, VoiceMessage};
use sha2::{Digest, Sha256};

/// SHA-256 in lower-case hex.
pub fn checksum(audio: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(audio))
}

#[derive(Debug, Clone)]
pub struct AudioStore {
    folder: PathBuf,
    contents: Contents,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contents {
    Voicemail,
    Sounds,
    /// Sounds that Asterisk's group reads.
    SharedSounds,
}

impl AudioStore {
    /// Voicemail, by message id.
    pub fn new(data_dir: &Path) -> Self {
        let (folder, contents) = (data_dir.join("voicemail"), Contents::Voicemail);
        Self { folder, contents }
    }

    /// Sounds, by checksum.
    pub fn sounds(data_dir: &Path) -> Self {
        let (folder, contents) = (data_dir.join("sounds"), Contents::Sounds);
        Self { folder, contents }
    }

    /// Asterisk's copies of the sounds. Only `asterisk-config` creates their folder.
    pub fn shared(folder: PathBuf) -> Self {
        let contents = Contents::SharedSounds;
        Self { folder, contents }
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Ids also come from clients, peers and backups, and must not lead out of the folder.
    pub fn path(&self, id: &str) -> io::Result<PathBuf> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
        if self.contents == Contents::Voicemail {
            let valid = Schema::of::<VoiceMessage>().reference(id);
            valid.map_err(|why| invalid(why.to_string()))?;
        } else if id.len() != 64 || HEXLOWER.decode(id.as_bytes()).is_err() {
            return Err(invalid("an audio id has 64 lower-case hex digits".to_owned()));
        }
        Ok(self.folder.join(format!("{id}.wav")))
    }

    pub fn contains(&self, id: &str) -> bool {
        self.path(id).is_ok_and(|path| path.is_file())
    }

    /// 0 if it is missing.
    pub fn size(&self, id: &str) -> u64 {
        self.path(id).and_then(fs::metadata).map_or(0, |file| file.len())
    }

    /// Stores audio durably, within the budget. The file has its name only when it is whole.
    pub fn write(&self, id: &str, audio: &[u8], (disk, purpose): (&DiskBudget, DiskUse)) -> io::Result<()> {
        let (path, _space) = (self.path(id)?, disk.take(purpose, &self.folder, audio.len() as u64)?);
        let is_shared = self.contents == Contents::SharedSounds;
        if !is_shared && !self.folder.is_dir() {
            DirBuilder::new().recursive(true).mode(0o700).create(self.folder())?;
            File::open(self.folder.join(".."))?.sync_all()?;
        }
        let partial = path.with_extension(format!("part{:08x}", rand::random::<u32>()));
        let mut file = File::create_new(&partial)?;
        file.set_permissions(Permissions::from_mode(if is_shared { 0o640 } else { 0o600 }))
            .and_then(|()| file.write_all(audio))
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&partial, &path))
            .inspect_err(|_| drop(fs::remove_file(&partial)))?;
        File::open(self.folder())?.sync_all()
    }

    /// A message's verified audio.
    pub fn read(&self, id: &str, message: &VoiceMessage) -> io::Result<Vec<u8>> {
        self.read_verified(id, &message.sha256)
    }

    /// Sets a damaged file aside, so that replication replaces it.
    pub fn read_verified(&self, id: &str, sha256: &str) -> io::Result<Vec<u8>> {
        let path = self.path(id)?;
        let audio = fs::read(&path)?;
        if checksum(&audio) == sha256 {
            return Ok(audio);
        }
        tracing::warn!(file = %path.display(), "an audio file is damaged; another node's copy will replace it");
        fs::rename(&path, path.with_extension("damaged"))?;
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the audio does not match its checksum",
        ))
    }

    /// Up to `length` bytes from `offset`, not verified.
    pub fn read_at(&self, id: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; length];
        let read = File::open(self.path(id)?)?.read_at(&mut chunk, offset)?;
        chunk.truncate(read);
        Ok(chunk)
    }

    /// Every file with its id, including partial and damaged ones.
    pub fn files(&self) -> io::Result<Vec<(String, PathBuf)>> {
        let entries = match fs::read_dir(self.folder()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let path = entry?.path();
            if let Some(id) = path
                .file_stem()
                .and_then(|stem| stem.to_str())
                .filter(|_| path.is_file())
            {
                files.push((id.to_owned(), path.clone()));
            }
        }
        Ok(files)
    }
}
