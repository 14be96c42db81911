//! The folder through which fed-node hands Asterisk its TLS transport, certificate and key.
//!
//! Asterisk's account usually owns the parent folder, so no symbolic link is followed.

use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::time::Duration;

use fed_ari::trunk_encryption::{FOLDER, TRANSPORT_FILE};
use rustix::fs::{Access, AtFlags, Mode, OFlags, accessat, openat, renameat, unlinkat};

use crate::config::{Config, asterisk_group};

const NO_LINKS: OFlags = OFlags::NOFOLLOW.union(OFlags::CLOEXEC);

/// The open folder.
pub struct TlsFolder(File);

impl TlsFolder {
    /// Creates the folder for the owner of the data folder to write and for Asterisk's group to read.
    pub fn create(config: &Config) -> io::Result<()> {
        let config_dir = &config.asterisk.config_dir;
        let new = match std::fs::create_dir(config_dir.join(FOLDER)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            created => created.is_ok(),
        };
        let folder = Self::open(config_dir)?;
        if rustix::process::geteuid().is_root() {
            let owner = std::fs::metadata(&config.data_dir).ok().map(|data| data.uid());
            // A group that the administrator has set stays.
            fchown(&folder.0, owner, asterisk_group(config).filter(|_| new))?;
        }
        if new {
            // With the set-group-ID bit, new files get the folder's group.
            folder.0.set_permissions(Permissions::from_mode(0o2750))?;
            folder.write(TRANSPORT_FILE, "")?;
        }
        Ok(())
    }

    /// Opens the folder in Asterisk's configuration folder; fails unless it is writable.
    pub fn open(config_dir: &Path) -> io::Result<Self> {
        let folder = rustix::fs::open(config_dir.join(FOLDER), NO_LINKS | OFlags::DIRECTORY, Mode::empty())?;
        accessat(&folder, ".", Access::WRITE_OK, AtFlags::empty())?;
        Ok(Self(folder.into()))
    }

    /// A file's content; empty if it cannot be read.
    pub fn read(&self, name: &str) -> String {
        let text = self.file(name).and_then(|file| io::read_to_string(file.take(1 << 20)));
        text.unwrap_or_default()
    }

    /// The time since a file was written; `None` if it is missing or dated in the future.
    pub fn age(&self, name: &str) -> Option<Duration> {
        self.file(name).ok()?.metadata().ok()?.modified().ok()?.elapsed().ok()
    }

    /// Replaces a file atomically.
    pub fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let temporary = format!("{name}.new");
        self.remove(&temporary)?;
        let flags = NO_LINKS | OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
        let mut file = File::from(openat(&self.0, &temporary, flags, Mode::RUSR)?);
        file.set_permissions(Permissions::from_mode(0o640))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        Ok(renameat(&self.0, &temporary, &self.0, name)?)
    }

    /// Removes a file if it exists.
    fn remove(&self, name: &str) -> io::Result<()> {
        match unlinkat(&self.0, name, AtFlags::empty()) {
            Err(rustix::io::Errno::NOENT) => Ok(()),
            removed => Ok(removed?),
        }
    }

    fn file(&self, name: &str) -> io::Result<File> {
        Ok(openat(&self.0, name, NO_LINKS | OFlags::NONBLOCK, Mode::empty())?.into())
    }
}
