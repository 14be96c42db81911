//! Paths in the data folder that configuration defaults depend on.

use std::path::{Path, PathBuf};

/// The consensus folder inside the data folder.
#[must_use]
pub fn cluster_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("cluster")
}

/// Which program made the folder. Those from before there was such a file have Asterisks that ask at older ports.
pub fn made_by(data_dir: &Path) -> PathBuf {
    data_dir.join("made-by")
}

/// Whether a node of these times made its folder when the default ports were others.
pub(crate) fn has_older_ports(data_dir: &Path) -> bool {
    cluster_dir(data_dir).exists() && !made_by(data_dir).exists()
}
