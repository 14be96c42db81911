//! The folder from which Asterisk plays sounds. The running node fills it.

use std::io;

use super::files::InstallError;
use super::realtime;
use crate::config::Config;

pub fn create(config: &Config) -> Result<(), InstallError> {
    realtime::create_subfolder(config, &realtime::store(config).sound_folder())
}

/// The data folder keeps its own copies.
pub fn delete(config: &Config) -> io::Result<()> {
    realtime::delete_subfolder(&realtime::store(config).sound_folder())
}
