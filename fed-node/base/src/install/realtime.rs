//! A server's provisioning mode, and the folder of its realtime database.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fed_ari::realtime::Store;
use rustix::fs::{Mode, OFlags};

use super::files::{InstallError, read, unusable};
use crate::config::{Config, asterisk_group};

/// How devices get into Asterisk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Provisioning {
    Push,
    Realtime,
}

impl Provisioning {
    /// The mode of the stanzas in Asterisk's configuration folder.
    pub fn installed(config_dir: &Path) -> Self {
        match read(&config_dir.join("extconfig.conf")) {
            Ok(Some(text)) if text.lines().any(|line| line.starts_with("fed_endpoint")) => Self::Realtime,
            _ => Self::Push,
        }
    }
}

/// Beside the data folder, which Asterisk must not enter, and outside `/etc`, which is often copied elsewhere.
pub fn folder(config: &Config) -> PathBuf {
    let data = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    let mut name = data.file_name().unwrap_or_default().to_owned();
    name.push("-realtime");
    data.with_file_name(name)
}

pub fn store(config: &Config) -> Arc<Store> {
    Store::new(folder(config))
}

/// Creates the database for the owner of the data folder to write and for Asterisk's group to read.
pub fn create(config: &Config) -> Result<(), InstallError> {
    let store = store(config);
    create_folder(config)?;
    store.create().map_err(|error| unusable(&store.path(), error))
}

/// Creates a folder inside the shared one, with the same owner and group.
pub(super) fn create_subfolder(config: &Config, path: &Path) -> Result<(), InstallError> {
    create_folder(config)?;
    let create = || match std::fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => {
            created?;
            std::fs::set_permissions(path, Permissions::from_mode(0o2750))?;
            lchown(path, Some(folder(config).metadata()?.uid()), None)
        }
    };
    create().map_err(|error| unusable(path, error))
}

pub(super) fn delete_subfolder(path: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The folder also holds the standby configuration and the sounds.
fn create_folder(config: &Config) -> Result<(), InstallError> {
    let (folder, store) = (folder(config), store(config));
    let is_new = !store.path().exists() && !store.standby_folder().exists() && !store.sound_folder().exists();
    share_with_asterisk(config, &folder, is_new).map_err(|error| unusable(&folder, error))
}

fn share_with_asterisk(config: &Config, path: &Path, is_new: bool) -> io::Result<()> {
    match std::fs::DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let folder = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    // A group that the administrator has set since stays.
    if is_new {
        let owner = std::fs::metadata(&config.data_dir).ok().map(|data| data.uid());
        fchown(&folder, owner, asterisk_group(config))?;
    }
    // With the set-group-ID bit, new files get the folder's group.
    folder.set_permissions(Permissions::from_mode(0o2750))
}
