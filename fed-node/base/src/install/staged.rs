//! Changes that stand ready beside the files, and take their places together: all of them, or none.

use std::fs::{File, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use fed_ari::stanzas::remove;
use serde::Serialize;

use super::access::{ACL, Access, acl};
use super::files::{Change, InstallError};
use super::text;

/// What was done to a file.
#[derive(Debug, Serialize)]
pub struct Installed {
    /// The file.
    pub path: String,
    /// False: it was right already, and was not touched.
    pub changed: bool,
    /// The copy of what was.
    pub backup: Option<String>,
    /// The module to reload.
    pub reload: Option<String>,
    /// Asterisk must be restarted.
    pub restart: bool,
    /// What the administrator has to look after.
    pub warning: Option<String>,
}

/// Everything is written, but beside the files. Dropped before [`Staged::commit`], it leaves nothing behind.
#[derive(Debug, Default)]
pub struct Staged {
    files: Vec<(Change, Option<Prepared>)>,
}

/// A file's new text, in the folder where the file is.
#[derive(Debug)]
pub struct Prepared {
    new: PathBuf,
    /// Where it goes: the file, or what a symbolic link in its place names.
    target: PathBuf,
    /// What that had.
    access: Option<Access>,
    backup: Option<PathBuf>,
    /// The copy was made now.
    backup_is_new: bool,
    committed: bool,
}

impl Drop for Prepared {
    fn drop(&mut self) {
        if self.committed {
            return;
        }
        let _ = std::fs::remove_file(&self.new);
        if let Some(backup) = self.backup.as_ref().filter(|_| self.backup_is_new) {
            let _ = std::fs::remove_file(backup);
        }
    }
}

/// Writes the new text beside the file, and a copy of what was; `None` where nothing differs.
///
/// # Errors
/// When that cannot be done; nothing is left behind then.
pub(super) fn prepare(file: &Change) -> Result<Option<Prepared>, InstallError> {
    let (path, before) = (file.path.as_path(), file.before.as_deref());
    if before.unwrap_or_default() == file.after {
        return Ok(None);
    }
    let target = target_of(path).map_err(|error| InstallError::File {
        path: path.display().to_string(),
        why: error.to_string(),
    })?;
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    let mut prepared = Prepared {
        new: folder_of(&target).join(format!(".{name}.fed-node-new")),
        target: target.clone(),
        access: Access::of(&target),
        backup: None,
        backup_is_new: false,
        committed: false,
    };
    let failed = |error: std::io::Error| failed(path, &target, &error);
    write_new(&prepared.new, &target, &file.after, file.access).map_err(failed)?;
    if let Some(before) = before {
        let (backup, is_new) = keep_copy(path, before).map_err(failed)?;
        (prepared.backup, prepared.backup_is_new) = (Some(backup), is_new);
    }
    Ok(Some(prepared))
}

/// The file, or the target of a link in its place. Asterisk's account may own the folder, and must not lead root to a file
/// of somebody else.
pub(super) fn target_of(path: &Path) -> std::io::Result<PathBuf> {
    let Ok(target) = path.canonicalize() else {
        return Ok(path.to_owned());
    };
    if folder_of(&target) == folder_of(path).canonicalize()? {
        return Ok(target);
    }
    let link = path.symlink_metadata()?;
    let owners = [
        0,
        rustix::process::geteuid().as_raw(),
        folder_of(&target).metadata()?.uid(),
        target.symlink_metadata()?.uid(),
    ];
    match link.is_symlink() && owners.contains(&link.uid()) {
        true => Ok(target),
        false => Err(std::io::Error::other(format!(
            "it links to {}, which has another owner; no file was changed. If that is intended: chown -h root {}",
            target.display(),
            path.display()
        ))),
    }
}

fn failed(path: &Path, target: &Path, error: &std::io::Error) -> InstallError {
    let link = if path == target {
        String::new()
    } else {
        format!(" (a link to {})", target.display())
    };
    let remedy = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "Free some space there",
        ErrorKind::ReadOnlyFilesystem => "Make its file system writable",
        _ => "Run this as a user with write access",
    };
    InstallError::File {
        path: path.display().to_string(),
        why: format!(
            "{error}{link}; no file was changed. {remedy}, or add by hand what asterisk-config prints without \
             --write, using the password in asterisk.password_file"
        ),
    }
}

impl Staged {
    pub fn add(&mut self, file: Change, change: Option<Prepared>) {
        self.files.push((file, change));
    }

    /// Puts every file in its place.
    ///
    /// # Errors
    /// When one cannot be; those before it are then put back as they were.
    pub fn commit(mut self) -> Result<Vec<Installed>, InstallError> {
        for at in 0..self.files.len() {
            let (file, Some(change)) = &self.files[at] else {
                continue;
            };
            if let Err(error) = put(&change.new, &change.target) {
                let error = failed(&file.path, &change.target, &error);
                self.take_back(at);
                return Err(error);
            }
        }
        let mut installed = Vec::new();
        for (file, change) in &mut self.files {
            if let Some(change) = change {
                change.committed = true;
            }
            installed.push(Installed {
                path: file.path.display().to_string(),
                changed: change.is_some(),
                backup: change
                    .as_ref()
                    .and_then(|change| Some(change.backup.as_ref()?.display().to_string())),
                reload: file.stanza.reload.map(str::to_owned),
                restart: file.stanza.reload.is_none(),
                warning: gets_password(file).then(|| open_to_all(&file.path)).flatten(),
            });
        }
        Ok(installed)
    }

    fn take_back(&mut self, failed: usize) {
        for (file, change) in self.files.iter_mut().take(failed) {
            let Some(change) = change else { continue };
            let back = match &file.before {
                None => std::fs::remove_file(&change.target),
                Some(before) => write_new(&change.new, &change.target, before, change.access)
                    .and_then(|()| put(&change.new, &change.target)),
            };
            // Where even that fails, the copy is what the administrator has.
            change.committed = back.is_err();
        }
    }
}

pub(super) fn first_backup(path: &Path) -> PathBuf {
    path.with_added_extension("before-fed-node")
}

/// Copies the file to `NAME.before-fed-node`, or `.2`, `.3` ... where an earlier copy stands; true where the copy was made now.
fn keep_copy(path: &Path, text: &str) -> std::io::Result<(PathBuf, bool)> {
    let secret = holds_password(path);
    let closed = Access::of(path).filter(|_| secret).map(|access| Access {
        mode: access.mode & 0o770,
        ..access
    });
    // Other tools may open a copy to all, so it must not have fed-node's password.
    let without = remove(text).ok().filter(|_| secret);
    let text = without.as_deref().unwrap_or(text);
    for number in 1..1_000 {
        let mut name = first_backup(path).into_os_string();
        if number > 1 {
            name.push(format!(".{number}"));
        }
        let copy = PathBuf::from(name);
        if copy.exists() {
            // The same text again needs no second copy.
            if std::fs::read(&copy)? == text::to_bytes(text) {
                return Ok((copy, false));
            }
            continue;
        }
        write_new(&copy, path, text, closed)?;
        return Ok((copy, true));
    }
    Err(std::io::Error::other(
        "999 backups of this file already exist; remove some",
    ))
}

/// Writes the text to `new` with `access` or that of `target`, synced. Nothing is left behind where it fails.
fn write_new(new: &Path, target: &Path, text: &str, access: Option<Access>) -> std::io::Result<()> {
    // A link in its place must not be followed.
    let _ = std::fs::remove_file(new);
    let write = || -> std::io::Result<()> {
        // It may hold a password, and does not have its group yet.
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(new)?;
        if let Some(access) = access.or_else(|| Access::of(target)) {
            // Without the right to give the file away it stays ours.
            let _ = fchown(&file, Some(access.uid), Some(access.gid));
            if let Some(acl) = acl(target) {
                // A backup can be on a file system without such lists.
                let _ = rustix::fs::fsetxattr(&file, ACL, &acl, rustix::fs::XattrFlags::empty());
            }
            file.set_permissions(Permissions::from_mode(access.mode))?;
        }
        file.write_all(&text::to_bytes(text))?;
        file.sync_all()
    };
    let written = write();
    if written.is_err() {
        let _ = std::fs::remove_file(new);
    }
    written
}

fn put(new: &Path, target: &Path) -> std::io::Result<()> {
    std::fs::rename(new, target)?;
    std::fs::File::open(folder_of(target))?.sync_all()
}

pub(super) fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("."))
}

/// Also true for FreePBX's custom files, such as `manager_custom.conf`.
pub fn holds_password(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    matches!(name.split(['.', '_']).next(), Some("ari" | "manager"))
}

fn gets_password(file: &Change) -> bool {
    holds_password(&file.path) && !file.stanza.text.is_empty()
}

/// Names at once all files that would get the password, and that the plan could not close.
pub(super) fn refuse_open<'a>(files: impl Iterator<Item = &'a Change>) -> Result<(), InstallError> {
    let stays_open = |file: &&Change| {
        gets_password(file) && file.access.is_none() && Access::of(&file.path).is_some_and(Access::is_open)
    };
    let open = Vec::from_iter(files.filter(stays_open).map(|file| file.path.display().to_string()));
    if open.is_empty() {
        return Ok(());
    }
    let all = open.join(" ");
    Err(InstallError::File {
        path: open.join(" and "),
        why: format!(
            "world-readable, and would contain the ARI password; no file was changed. Name Asterisk's account with \
             --asterisk-user. Or use its group (chgrp asterisk {all}; not needed if Asterisk runs as root), then: chmod \
             640 {all}"
        ),
    })
}

fn open_to_all(path: &Path) -> Option<String> {
    let mode = std::fs::metadata(path).ok()?.permissions().mode();
    (mode & 0o004 != 0).then(|| {
        format!(
            "{path} is world-readable and contains the ARI password: chown it to Asterisk's user, then chmod 640 \
             {path}",
            path = path.display()
        )
    })
}

#[cfg(test)]
#[path = "staged_tests.rs"]
mod tests;
