//! Which release has written the installed stanzas. Those of every earlier one keep working.

use fed_ari::stanzas::{FILES, STAMP, installed};

use super::files::{included_paths, read};
use crate::config::Config;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    /// 8f4c0ed or 8137379, whose stanzas serve the features up to this level.
    UpToLevel(u32),
    /// A later one, whose stanzas serve all features.
    Earlier,
    /// This one, or there are none.
    This,
}

/// The block in a file, or in what FreePBX keeps for it.
fn block(config: &Config, file: &str) -> Option<String> {
    let paths = included_paths(&config.asterisk.config_dir, &file.replace(".conf", "*.conf")).ok()?;
    paths
        .iter()
        .find_map(|path| Some(installed(&read(path).ok()??).ok()??.to_owned()))
}

pub(crate) fn of(config: &Config) -> Release {
    match block(config, "extensions.conf") {
        Some(block) if !block.contains("[fed-session]") => Release::UpToLevel(4),
        Some(block) if !block.contains("[fed-site]") => Release::UpToLevel(7),
        Some(block) if !block.contains(STAMP) => Release::Earlier,
        _ => Release::This,
    }
}

/// Whether a file differs from what this release would write only because an earlier one wrote it.
pub(crate) fn explains_difference(config: &Config, file: &str) -> bool {
    of(config) != Release::This && (!FILES.contains(&file) || block(config, file).is_some())
}
