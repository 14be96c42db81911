//! Whether Asterisk raises only the events that fed-node uses.

use std::path::Path;

use fed_ari::stanzas::{BEGIN, events};

use super::files::{InstallError, read, with_included};

pub fn are_reduced(config_dir: &Path) -> bool {
    matches!(read(&config_dir.join(events::FILE)), Ok(Some(text)) if text.contains(BEGIN))
}

/// See [`events::other_clients`].
pub fn other_clients(config_dir: &Path) -> Result<Vec<String>, InstallError> {
    let parse = |name| with_included(config_dir, name, &read(&config_dir.join(name))?.unwrap_or_default());
    let (manager, ari, users) = (parse("manager.conf")?, parse("ari.conf")?, parse("users.conf")?);
    let read = |name| match name {
        "ari.conf" => ari.clone(),
        "users.conf" => users.clone(),
        _ => manager.clone(),
    };
    Ok(events::other_clients(read))
}
