//! The owner and mode of the files that get a block: Asterisk can read them, and other accounts cannot read a password.
//!
//! A file that is closed to other accounts has a note in its block, from which removal restores it.

use std::fmt;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use fed_ari::stanzas::installed;
use nix::unistd::Group;

use super::staged::{folder_of, holds_password};
use crate::config::{Account, AsteriskUser, Config, asterisk_account, asterisk_group, user_name};

pub(super) const ACL: &str = "system.posix_acl_access";
const NOTE: &str = "; Before fed-node, this file had the mode and group ";

/// The owner, group and mode of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl From<Metadata> for Access {
    fn from(file: Metadata) -> Self {
        Self {
            uid: file.uid(),
            gid: file.gid(),
            mode: file.mode() & 0o777,
        }
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = Group::from_gid(self.gid.into()).ok().flatten();
        let group = group.map_or_else(|| self.gid.to_string(), |group| group.name);
        write!(f, "{}:{group} {:04o}", user_name(self.uid), self.mode)
    }
}

impl Access {
    /// `None` if the file is missing or out of reach.
    pub fn of(path: &Path) -> Option<Self> {
        path.metadata().ok().map(Self::from)
    }

    /// Whether the account has these permissions, given as the bits for other accounts.
    pub fn allows(self, account: &Account, bits: u32) -> bool {
        let shift = match (account.uid == self.uid, account.groups.contains(&self.gid)) {
            (true, _) => 6,
            (false, true) => 3,
            (false, false) => 0,
        };
        account.uid == 0 || (self.mode >> shift) & bits == bits
    }

    pub(super) fn is_open(self) -> bool {
        self.mode & 0o007 != 0
    }

    fn closed(self) -> Self {
        let mode = self.mode & 0o770 | 0o040;
        Self { mode, ..self }
    }

    /// What the note in `text` asks for, unless the administrator has set another mode since.
    pub(super) fn restored(self, text: &str) -> Option<Self> {
        let (mode, gid) = note_in(text)?.strip_prefix(NOTE)?.trim().split_once(' ')?;
        let original = Self {
            uid: self.uid,
            gid: gid.parse().ok()?,
            mode: u32::from_str_radix(mode, 8).ok()? & 0o777,
        };
        (original.closed().mode == self.mode).then_some(original)
    }
}

/// A file's access control list, as the kernel stores it.
pub fn acl(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = vec![0; 1 << 16];
    let length = rustix::fs::getxattr(path, ACL, &mut bytes[..]).ok()?;
    bytes.truncate(length);
    Some(bytes)
}

fn note_in(text: &str) -> Option<&str> {
    let mut lines = installed(text).ok()??.split_inclusive('\n');
    lines.find(|line| line.starts_with(NOTE))
}

/// What is known of the account that has to read the files.
#[derive(Clone, Debug, Default)]
pub struct Reader {
    account: Option<Account>,
    group: Option<u32>,
    /// `asterisk.user` names it. A wrong guess must not lock Asterisk out of a file that it reads today.
    is_stated: bool,
}

impl Reader {
    pub fn of(config: &Config) -> Self {
        let group = asterisk_group(config);
        Self {
            account: asterisk_account(config),
            group,
            is_stated: matches!(config.asterisk.user, AsteriskUser::Account(uid) if uid == 0 || group.is_some()),
        }
    }

    /// What a file gets when it is written; `None` if it keeps what it has.
    pub(super) fn access(&self, path: &Path) -> Option<Access> {
        match Access::of(path) {
            Some(access) => self.closed(access).filter(|_| holds_password(path)),
            None => Access::of(folder_of(path)).map(|folder| self.shared(Access { mode: 0o640, ..folder })),
        }
    }

    /// The note for the block of a file that has this `text` now: the one it has, or a new one with its first block.
    pub(super) fn note(&self, path: &Path, text: &str) -> String {
        match (installed(text), Access::of(path).zip(self.access(path))) {
            (Ok(None), Some((before, _))) => format!("{NOTE}{:04o} {}\n", before.mode, before.gid),
            _ => note_in(text).unwrap_or_default().to_owned(),
        }
    }

    /// `None` if it is closed already, or if it is root's and Asterisk may need it to be open.
    fn closed(&self, access: Access) -> Option<Access> {
        let is_roots = (access.uid, access.gid) == (0, 0);
        (access.is_open() && (self.is_stated || !is_roots)).then(|| self.shared(access.closed()))
    }

    fn shared(&self, access: Access) -> Access {
        let is_readable = self.account.as_ref().is_none_or(|account| access.allows(account, 0o4));
        let gid = self.group.filter(|_| !is_readable).unwrap_or(access.gid);
        Access { gid, ..access }
    }
}

#[cfg(test)]
mod tests {
    use fed_ari::stanzas::install;

    use super::*;

    fn access((uid, gid, mode): (u32, u32, u32)) -> Access {
        Access { uid, gid, mode }
    }

    #[test]
    fn a_file_is_closed_only_so_that_asterisk_can_still_read_it() {
        for (is_stated, before, after) in [
            (true, (0, 0, 0o644), Some((0, 20, 0o640))),
            (false, (0, 0, 0o644), None),
            (false, (0, 50, 0o664), Some((0, 20, 0o660))),
            (false, (0, 21, 0o604), Some((0, 21, 0o640))),
            (false, (10, 50, 0o644), Some((10, 50, 0o640))),
            (true, (0, 0, 0o600), None),
        ] {
            let reader = Reader {
                account: Some(Account {
                    uid: 10,
                    groups: vec![20, 21],
                }),
                group: Some(20),
                is_stated,
            };
            assert_eq!(reader.closed(access(before)), after.map(access), "{before:?}");
        }
    }

    #[test]
    fn a_mode_that_the_administrator_has_set_since_is_not_restored() {
        let text = install("", &format!("{NOTE}0644 0\n[fed]\n")).unwrap();
        assert_eq!(access((0, 20, 0o640)).restored(&text), Some(access((0, 0, 0o644))));
        assert_eq!(access((0, 20, 0o600)).restored(&text), None);
        assert_eq!(access((0, 20, 0o640)).restored(&format!("{NOTE}0644 0\n")), None);
    }
}
