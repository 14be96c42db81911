//! A node's copies of voicemail audio: `<data_dir>/voicemail/<message id>.wav`. Every method blocks.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};

use fed_core::kinds::{Schema, VoiceMessage};

#[derive(Debug, Clone)]
pub(crate) struct AudioStore {
    data_dir: PathBuf,
}

impl AudioStore {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
        }
    }

    fn folder(&self) -> PathBuf {
        self.data_dir.join("voicemail")
    }

    /// Ids also come from peers and backups, and must not lead out of the folder.
    fn path(&self, id: &str) -> io::Result<PathBuf> {
        let valid = Schema::of::<VoiceMessage>().reference(id);
        valid.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why.to_string()))?;
        Ok(self.folder().join(format!("{id}.wav")))
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.path(id).is_ok_and(|path| path.is_file())
    }

    /// Stores audio durably. The file has its name only when it is whole.
    pub(crate) fn write(&self, id: &str, audio: &[u8]) -> io::Result<()> {
        let path = self.path(id)?;
        if !self.folder().is_dir() {
            DirBuilder::new().recursive(true).mode(0o700).create(self.folder())?;
            File::open(&self.data_dir)?.sync_all()?;
        }
        let partial = path.with_extension(format!("part{:08x}", rand::random::<u32>()));
        let mut file = File::create_new(&partial)?;
        let written = file.write_all(audio).and_then(|()| file.sync_all());
        written
            .and_then(|()| fs::rename(&partial, &path))
            .inspect_err(|_| drop(fs::remove_file(&partial)))?;
        File::open(self.folder())?.sync_all()
    }

    /// The verified audio. A damaged file is set aside, so that replication replaces it.
    pub(crate) fn read(&self, id: &str, message: &VoiceMessage) -> io::Result<Vec<u8>> {
        let path = self.path(id)?;
        let audio = fs::read(&path)?;
        if message.matches(&audio) {
            return Ok(audio);
        }
        tracing::warn!(file = %path.display(), "voicemail audio is damaged; another node's copy will replace it");
        fs::rename(&path, path.with_extension("damaged"))?;
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the audio does not match its checksum",
        ))
    }

    /// Up to `length` bytes from `offset`, not verified.
    pub(crate) fn read_at(&self, id: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; length];
        let read = File::open(self.path(id)?)?.read_at(&mut chunk, offset)?;
        chunk.truncate(read);
        Ok(chunk)
    }

    /// Every file with the id of its message, including partial and damaged ones.
    pub(crate) fn files(&self) -> io::Result<Vec<(String, PathBuf)>> {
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
