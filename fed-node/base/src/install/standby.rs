//! Whether a server has a standby configuration, and its folder.

use std::io;
use std::path::{Path, PathBuf};

use fed_ari::stanzas::{BEGIN, standby};

use super::files::{InstallError, included_paths, read};
use super::realtime;
use crate::config::Config;

pub fn folder(config: &Config) -> PathBuf {
    realtime::store(config).standby_folder()
}

/// Whether Asterisk loads it at its start.
pub fn is_installed(config_dir: &Path) -> bool {
    matches!(read(&config_dir.join(standby::FILE)), Ok(Some(text)) if text.contains(standby::COMMAND))
}

/// On for a new installation. An existing one keeps its choice, because the files hold secrets.
pub(super) fn is_default(config: &Config) -> bool {
    let config_dir = &config.asterisk.config_dir;
    let has_block = |path: &PathBuf| matches!(read(path), Ok(Some(text)) if text.contains(BEGIN));
    let is_new = || {
        !included_paths(config_dir, "extensions*.conf")
            .unwrap_or_default()
            .iter()
            .any(has_block)
    };
    is_installed(config_dir) || (is_new() && standby::is_usable(&folder(config)))
}

/// Creates the folder, for the owner of the data folder to write and for Asterisk's group to read.
pub fn create(config: &Config) -> Result<(), InstallError> {
    realtime::create_subfolder(config, &folder(config))
}

pub fn delete(config: &Config) -> io::Result<()> {
    realtime::delete_subfolder(&folder(config))
}
