//! Functions that 956eeb9a has released. A [`Plan`](super::Plan) now closes the files itself.

use std::fs::{File, Permissions};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use super::Access;
use super::staged::target_of;

/// The files of a folder that are to hold a password, belong to root, and are open to all.
pub fn open_to_all_of(folder: &Path) -> Vec<PathBuf> {
    let files = ["ari.conf", "manager.conf"].map(|name| folder.join(name));
    let is_open =
        |file: &PathBuf| Access::of(file).is_some_and(|access| (access.uid, access.gid) == (0, 0) && access.is_open());
    files.into_iter().filter(is_open).collect()
}

/// Leaves a file of [`open_to_all_of`] to root and a group.
///
/// # Errors
/// If it has become a link to a file of somebody else, or cannot be changed.
pub fn close(path: &Path, group: Option<u32>) -> std::io::Result<()> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = File::from(rustix::fs::open(target_of(path)?, flags, Mode::empty())?);
    fchown(&file, None, group)?;
    file.set_permissions(Permissions::from_mode(0o640))
}
