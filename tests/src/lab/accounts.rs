//! The accounts of a server, as the packages of Asterisk and fed-node set them up.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use anyhow::{Context, Result};

use super::command;

/// A user and its primary group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Account {
    /// The user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
}

impl Account {
    /// The account of every lab's fed-node. Debian never allocates this id, so the lab adds no user to this machine.
    pub const FED_NODE: Self = Self {
        uid: 65_100,
        gid: 65_100,
    };

    /// The account `asterisk` of a root folder.
    pub(super) fn asterisk(root: &Path) -> Result<Self> {
        let file = root.join("etc/passwd");
        let users = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        let mut ids = users
            .lines()
            .filter_map(|line| line.strip_prefix("asterisk:"))
            .flat_map(|line| line.split(':').skip(1).map_while(|id| id.parse().ok()));
        let account = ids.next().zip(ids.next()).map(|(uid, gid)| Self { uid, gid });
        account.with_context(|| format!("{} has no user asterisk", file.display()))
    }

    /// Makes this account the owner of a folder and its contents.
    ///
    /// # Errors
    /// If `chown` fails.
    pub fn give(self, folder: &Path) -> Result<()> {
        let owner = format!("{}:{}", self.uid, self.gid);
        command::run("chown", &["-R", &owner, &folder.to_string_lossy()]).map(drop)
    }

    /// Creates a folder that only this account can enter.
    pub(super) fn create_folder(self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        chown(folder, Some(self.uid), Some(self.gid))?;
        Ok(fs::set_permissions(folder, fs::Permissions::from_mode(0o700))?)
    }

    /// Lets this account's group read a file, and nobody else but its owner.
    ///
    /// # Errors
    /// If the file does not exist.
    pub fn allow_reading(self, file: &Path) -> Result<()> {
        chown(file, None, Some(self.gid))?;
        Ok(fs::set_permissions(file, fs::Permissions::from_mode(0o640))?)
    }

    /// The words that run a program as `fed-node.service` does: as this account, in Asterisk's group too.
    pub(super) fn as_service(self, asterisk: Self) -> Vec<String> {
        let capability = "-all,+net_bind_service";
        let setpriv = format!(
            "setpriv --reuid={} --regid={} --groups={} --no-new-privs --inh-caps={capability} \
             --ambient-caps={capability} --bounding-set={capability} -- sh -c",
            self.uid, self.gid, asterisk.gid
        );
        let words = setpriv.split(' ').chain([r#"umask 077 && exec "$0" "$@""#]);
        words.map(str::to_owned).collect()
    }
}
