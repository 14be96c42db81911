//! Ownership of the data folder. Files that root created there would be unreadable for the node's user.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use crate::{Failure, Outcome};

/// User and group of a folder that is another's than root's, asked by root; `None` where there is nothing to mind.
fn owner(folder: &Path) -> Option<(u32, u32)> {
    let found = std::fs::metadata(folder).ok()?;
    (rustix::process::geteuid().is_root() && found.uid() != 0).then(|| (found.uid(), found.gid()))
}

/// Starts this very command again as the owner of the folder, where root gave it and the folder is another's.
///
/// # Errors
/// When this program cannot be started as that user.
pub fn act_as_owner(folder: &Path) -> Outcome {
    let Some((uid, gid)) = owner(folder) else {
        return Ok(());
    };
    let program = std::env::current_exe()?;
    let arguments = std::env::args_os().skip(1);
    let error = Command::new(program).args(arguments).uid(uid).gid(gid).exec();
    Err(Failure::failed(format!(
        "{} belongs to user {uid}, and this command cannot be run as that user: {error}",
        folder.display()
    )))
}

/// Does `work` on a thread that is the owner of the folder, where root gave the command and the folder is another's: what root alone can read is opened
/// before. For work that is done on this one thread, and on those that it starts: to Linux each thread is somebody of its own.
///
/// # Errors
/// Those of `work`; or when the thread cannot become that user.
pub fn as_owner<T: Send>(folder: &Path, work: impl FnOnce() -> Outcome<T> + Send) -> Outcome<T> {
    let Some((uid, gid)) = owner(folder) else {
        return work();
    };
    let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
    std::thread::scope(|scope| {
        let owned = scope.spawn(|| {
            set_thread_groups(&[gid])
                .and_then(|()| set_thread_res_gid(gid, gid, gid))
                .and_then(|()| set_thread_res_uid(uid, uid, uid))
                .map_err(std::io::Error::from)?;
            work()
        });
        match owned.join() {
            Ok(done) => done,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}

/// Root does not serve from another's folder: it would leave files there that the owner cannot read.
///
/// # Errors
/// In that case, with how to start it.
pub fn refuse_root(folder: &Path) -> Outcome {
    match owner(folder) {
        None => Ok(()),
        Some((uid, _)) => Err(Failure::usage(format!(
            "{} belongs to user {uid} and not to root: start the service with `systemctl start fed-node`, or run this as that user",
            folder.display()
        ))),
    }
}

/// Gives a file that root made in the folder to the folder's owner.
///
/// # Errors
/// When that is not allowed.
pub fn give_to_owner(folder: &Path, file: &Path) -> std::io::Result<()> {
    match owner(folder) {
        None => Ok(()),
        Some((uid, gid)) => std::os::unix::fs::chown(file, Some(uid), Some(gid)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ones_own_folder_and_one_that_is_not_there_yet_change_nothing() {
        let folder = tempfile::tempdir().unwrap();
        act_as_owner(folder.path()).unwrap();
        refuse_root(folder.path()).unwrap();
        act_as_owner(&folder.path().join("none")).unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        give_to_owner(folder.path(), &file).unwrap();
    }

    #[test]
    fn root_does_not_serve_from_anothers_folder_and_gives_files_away() {
        if !rustix::process::geteuid().is_root() {
            return crate::skip::skip("changing the owner of a folder needs root");
        }
        let folder = tempfile::tempdir().unwrap();
        std::os::unix::fs::chown(folder.path(), Some(65_534), Some(65_534)).unwrap();
        let refused = refuse_root(folder.path()).unwrap_err();
        assert!(
            refused.message.contains("systemctl start fed-node"),
            "{}",
            refused.message
        );
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        give_to_owner(folder.path(), &file).unwrap();
        assert_eq!(std::fs::metadata(&file).unwrap().uid(), 65_534);
    }
}
