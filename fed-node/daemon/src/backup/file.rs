//! A backup as a file: written beside its place, synced, checked, and only then given its name; and opened again.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use fed_core::kinds::VoiceMessage;
use fed_node_base::codes::Code;
use fed_node_base::config::Secret;
use fed_node_base::datadir::temporary;
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_raft::Backup;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use super::archive::Unpacker;
use super::audio::{self, Entries, Verified};
use super::head::{self, Head};
use super::scratch::Scratch;
use super::seal::{Sealing, Unsealing};

/// The first file in it: a [`Head`] as JSON.
pub(crate) const HEAD: &str = "head.json";
/// The federation's key that seals credentials.
pub(crate) const CLUSTER_KEY: &str = "cluster.key";
/// Longest head and key that are read into memory.
const SMALL: u64 = 64 << 10;

/// A backup on its way to the disk.
pub struct Writing {
    temporary: PathBuf,
    out: GzEncoder<Sealing<BufWriter<File>>>,
}

impl Writing {
    /// Whether a backup may have that name.
    ///
    /// # Errors
    /// When something is there already, or the folder for it is not.
    pub fn may_begin(path: &Path) -> Outcome {
        if path.exists() {
            return Err(Failure::usage(format!(
                "{} already exists: choose another name, or remove it first",
                path.display()
            )));
        }
        let folder = folder_of(path);
        if !folder.is_dir() {
            return Err(Failure::usage(format!(
                "cannot create {}: there is no folder {}; create it, or choose another path",
                path.display(),
                folder.display()
            )));
        }
        Ok(())
    }

    /// Begins a file that will be `path`, which must not be there.
    pub fn begin(path: &Path, key: &Secret) -> Outcome<Self> {
        use std::os::unix::fs::OpenOptionsExt;
        Self::may_begin(path)?;
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".part");
        let temporary = PathBuf::from(temporary);
        temporary::note(&temporary);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary);
        let file = file.map_err(|error| {
            temporary::forget(&temporary);
            at(&temporary, &error)
        })?;
        let sealing = Sealing::new(BufWriter::new(file), key).map_err(|error| at(&temporary, &error))?;
        Ok(Self {
            temporary,
            out: GzEncoder::new(sealing, Compression::fast()),
        })
    }

    /// Ends the file, reads all of it again, opens the state in it and compares hash and counts; then it gets its name.
    /// The state is unpacked inside `staging` meanwhile. Also returns the messages and sounds whose audio is missing.
    pub fn keep(self, path: &Path, key: &Secret, staging: &Path) -> Outcome<(Head, Vec<String>)> {
        let written = self.out.finish().and_then(Sealing::finish);
        let synced = written
            .and_then(|buffer| buffer.into_inner().map_err(io::IntoInnerError::into_error))
            .and_then(|file| file.sync_all());
        let kept = synced.map_err(|error| at(&self.temporary, &error)).and_then(|()| {
            let opened = Opened::unpack(at_path(&self.temporary)?, &self.temporary, key, staging)?;
            opened.verify(&self.temporary)?;
            Ok((opened.head.clone(), opened.audio.missing.clone()))
        });
        let named = kept.and_then(|contents| {
            let rename = std::fs::rename(&self.temporary, path).and_then(|()| File::open(folder_of(path))?.sync_all());
            rename.map(|()| contents).map_err(|error| at(path, &error))
        });
        match &named {
            Ok(_) => temporary::forget(&self.temporary),
            Err(_) => discard(&self.temporary),
        }
        named
    }

    /// Gives it up.
    pub fn discard(self) {
        discard(&self.temporary);
    }
}

impl Write for Writing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn discard(temporary: &Path) {
    temporary::forget(temporary);
    if let Err(error) = std::fs::remove_file(temporary) {
        talk!("{}: {error}; remove this incomplete backup", temporary.display());
    }
}

/// The folder that a file is in.
pub fn folder_of(path: &Path) -> &Path {
    path.parent()
        .filter(|above| !above.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

pub fn at(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, format!("{}: {error}", path.display()))
}

/// The file, by what is wrong with it, is no backup that can be used.
fn unusable(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::usage(format!("{} {why}", path.display())).coded(Code::BackupUnusable)
}

type Contents = Unpacker<GzDecoder<Unsealing<BufReader<File>>>>;

/// The file itself.
///
/// # Errors
/// When it is not there, or not for this user.
pub fn at_path(path: &Path) -> Outcome<File> {
    File::open(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

/// Reads the file, which is the one at this path, up to its head.
fn begin(file: File, path: &Path, key: &Secret) -> Outcome<(Head, Contents)> {
    let unsealed = Unsealing::new(BufReader::new(file), key).map_err(|error| unusable(path, &error))?;
    let mut contents = Unpacker::new(GzDecoder::new(unsealed));
    let head = read_head(&mut contents).map_err(|error| broken(path, &error))?;
    if head.format > head::FORMAT {
        let why = format!(
            "has content format {}, written by fed-node {}; this program reads up to {}: use that version or later",
            head.format,
            head.program,
            head::FORMAT
        );
        return Err(unusable(path, &why));
    }
    Ok((head, contents))
}

/// What is said in the first file of what was packed.
pub(super) fn read_head(contents: &mut Unpacker<impl Read>) -> io::Result<Head> {
    let strange = || io::Error::new(io::ErrorKind::InvalidData, "has no valid header: use another copy");
    match contents.next_file()? {
        Some((name, size)) if name == HEAD && size <= SMALL => {
            let mut bytes = Vec::new();
            contents.content(&mut bytes)?;
            serde_json::from_slice(&bytes).map_err(|_| strange())
        }
        _ => Err(strange()),
    }
}

/// What reading met. Behind the seal everything is authenticated, so an early end of the packed stream is damage too.
fn broken(path: &Path, error: &io::Error) -> Failure {
    let words = match error.kind() {
        io::ErrorKind::UnexpectedEof => "is damaged or truncated: use another copy".to_owned(),
        io::ErrorKind::InvalidData => error.to_string(),
        _ => format!("cannot be read: {error}"),
    };
    unusable(path, &words)
}

/// The file opens, and the state in it does not hold.
fn not_whole(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    at(path, why).coded(Code::BackupUnusable)
}

/// What the file says that is in it; the rest is neither read nor checked.
pub fn head_of(path: &Path, key: &Secret) -> Outcome<Head> {
    Ok(begin(at_path(path)?, path, key)?.0)
}

/// A backup, unpacked into a folder that goes with it.
pub struct Opened {
    pub head: Head,
    pub cluster_key: Option<Vec<u8>>,
    pub backup: Backup,
    pub audio: Verified,
    _scratch: Scratch,
}

impl Opened {
    /// Reads the whole file, which is the one at this path, and puts the state into a folder inside `parent`. Audio is
    /// verified in memory.
    pub fn unpack(file: File, path: &Path, key: &Secret, parent: &Path) -> Outcome<Self> {
        Self::read(file, path, key, parent, Entries::new(None))
    }

    /// As [`Opened::unpack`], but also keeps the audio, for a restore.
    pub fn unpack_with_audio(file: File, path: &Path, key: &Secret, parent: &Path) -> Outcome<Self> {
        let folder = Scratch::new(parent).map_err(|error| at(parent, &error))?;
        Self::read(file, path, key, parent, Entries::new(Some(folder)))
    }

    fn read(file: File, path: &Path, key: &Secret, parent: &Path, mut audio: Entries) -> Outcome<Self> {
        let (head, mut contents) = begin(file, path, key)?;
        let scratch = Scratch::new(parent).map_err(|error| at(parent, &error))?;
        let mut cluster_key = None;
        while let Some((name, size)) = contents.next_file().map_err(|error| broken(path, &error))? {
            if name == CLUSTER_KEY && size <= SMALL {
                let mut bytes = Vec::new();
                contents.content(&mut bytes).map_err(|error| broken(path, &error))?;
                cluster_key = Some(bytes);
                continue;
            }
            if name.starts_with(audio::PREFIX) || name.starts_with(super::sounds::PREFIX) {
                if size > VoiceMessage::MAX_BYTES {
                    return Err(not_whole(path, &format!("{name} is too large: use another backup")));
                }
                let mut bytes = Vec::new();
                contents.content(&mut bytes).map_err(|error| broken(path, &error))?;
                audio.add(name, &bytes).map_err(|error| at(parent, &error))?;
                continue;
            }
            let to = scratch.path().join(&name);
            let mut out = BufWriter::new(File::create(&to).map_err(|error| at(&to, &error))?);
            contents.content(&mut out).map_err(|error| broken(path, &error))?;
            out.flush().map_err(|error| at(&to, &error))?;
        }
        contents.ends().map_err(|error| broken(path, &error))?;
        let backup = Backup::open(scratch.path()).map_err(|error| not_whole(path, &error))?;
        let audio = audio.verify(&backup).map_err(|error| not_whole(path, &error))?;
        Ok(Self {
            head,
            cluster_key,
            backup,
            audio,
            _scratch: scratch,
        })
    }

    /// Reads every row; the hash of all of them, and how many there are, must be what the head says.
    pub fn verify(&self, path: &Path) -> Outcome {
        self.backup.verify().map_err(|error| not_whole(path, &error))?;
        let head = &self.head;
        let found = Head::of(&self.backup, &head.node_name, head.complete, self.cluster_key.is_some());
        let found = found.map_err(|error| not_whole(path, &error))?;
        let told = Head {
            format: found.format,
            program: found.program.clone(),
            made_at: found.made_at.clone(),
            ..head.clone()
        };
        if told == found {
            Ok(())
        } else {
            Err(not_whole(
                path,
                &format!(
                    "the header declares {} with hash {}, but the backup contains {} with hash {}: use another \
                     backup",
                    told.summary(),
                    told.state_hash,
                    found.summary(),
                    found.state_hash
                ),
            ))
        }
    }
}
