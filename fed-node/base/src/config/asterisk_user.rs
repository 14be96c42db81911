//! Under which account of this machine Asterisk runs: whoever else has its port is not spoken to.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fmt;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::str::FromStr;

use fed_ari::stanzas::ConfigFile;
use nix::unistd::{Gid, Group, User, getgrouplist};

use super::Config;

/// What packages call it.
const USUAL: &str = "asterisk";

/// `asterisk.user`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AsteriskUser {
    /// Nothing was said: one that its configuration speaks for.
    Usual,
    /// This one, by number.
    Account(u32),
    /// Nobody looks.
    Any,
}

impl FromStr for AsteriskUser {
    type Err = String;

    /// Nothing, `any`, a number, or a name that the machine knows.
    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "" => Ok(Self::Usual),
            "any" => Ok(Self::Any),
            _ => match (text.parse(), User::from_name(text)) {
                (Ok(number), _) => Ok(Self::Account(number)),
                (Err(_), Ok(Some(user))) => Ok(Self::Account(user.uid.as_raw())),
                (Err(_), Ok(None)) => Err("must be a local account name or uid, or `any`".to_owned()),
                (Err(_), Err(why)) => Err(format!("this machine's accounts cannot be looked up: {why}")),
            },
        }
    }
}

impl AsteriskUser {
    /// Accounts, by number, that may have Asterisk's port; `None`: all. Root and whoever runs this have its password anyway.
    pub fn accounts(self, config_dir: &Path) -> Option<BTreeSet<u32>> {
        let mut accounts = BTreeSet::from([0, rustix::process::geteuid().as_raw()]);
        match self {
            Self::Any => return None,
            Self::Account(account) => drop(accounts.insert(account)),
            Self::Usual => {
                // Whoever may write there says what Asterisk does.
                accounts.extend(std::fs::metadata(config_dir).map(|folder| folder.uid()));
                let named = option(config_dir, "runuser").into_iter().chain([USUAL.to_owned()]);
                accounts.extend(named.filter_map(|name| Some(User::from_name(&name).ok()??.uid.as_raw())));
            }
        }
        Some(accounts)
    }
}

/// An account, as far as access to files goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    pub uid: u32,
    /// The primary one first. Empty if this machine does not know the account.
    pub groups: Vec<u32>,
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&user_name(self.uid))
    }
}

/// The number, if it has no name.
pub(crate) fn user_name(uid: u32) -> String {
    let user = User::from_uid(uid.into()).ok().flatten();
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// The account that reads Asterisk's files: that of `asterisk.user` or `runuser`, or else the owner of the configuration
/// folder, or else the usual one. Root needs no access, so it does not count.
pub fn asterisk_account(config: &Config) -> Option<Account> {
    let config_dir = &config.asterisk.config_dir;
    let named = |name: &str| Some(User::from_name(name).ok()??.uid.as_raw());
    let folder = config_dir.metadata().ok().filter(|of| of.uid() != 0 && of.gid() != 0);
    let uid = match config.asterisk.user {
        AsteriskUser::Account(uid) if uid != 0 => uid,
        _ => option(config_dir, "runuser")
            .and_then(|name| named(&name))
            .or(folder.map(|folder| folder.uid()))
            .or_else(|| named(USUAL))?,
    };
    // With `rungroup`, Asterisk gives up all other groups.
    let only = option(config_dir, "rungroup").and_then(|name| Some(vec![Group::from_name(&name).ok()??.gid]));
    let groups = only.or_else(|| {
        let user = User::from_uid(uid.into()).ok()??;
        getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()
    });
    let groups = groups.into_iter().flatten().map(Gid::as_raw).collect();
    Some(Account { uid, groups })
}

/// The group through which Asterisk reads its files: that of its configuration folder or, if that is root's or a
/// stranger's, the primary group of its account.
pub fn asterisk_group(config: &Config) -> Option<u32> {
    let account = asterisk_account(config).filter(|account| !account.groups.is_empty());
    let is_shared = |folder: &Metadata| {
        let is_own = |account: &Account| account.uid == folder.uid() || account.groups.contains(&folder.gid());
        folder.gid() != 0 && (config.asterisk.user == AsteriskUser::Any || account.as_ref().is_none_or(is_own))
    };
    let folder = config.asterisk.config_dir.metadata().ok().filter(is_shared);
    folder.map(|folder| folder.gid()).or_else(|| Some(account?.groups[0]))
}

/// An option of `asterisk.conf`.
fn option(config_dir: &Path, name: &str) -> Option<String> {
    let text = std::fs::read(config_dir.join("asterisk.conf")).ok()?;
    let file = ConfigFile::parse(&String::from_utf8_lossy(&text), |_| Vec::new());
    file.option("options", name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_whom_the_key_names_or_whom_its_configuration_speaks_for() {
        let folder = tempfile::tempdir().unwrap();
        let usual = User::from_name(USUAL).unwrap().map(|user| user.uid.as_raw());
        let known = [0, rustix::process::geteuid().as_raw()];
        let accounts = |user: &str| user.parse::<AsteriskUser>().unwrap().accounts(folder.path());
        let with = |more: &[u32]| Some(known.iter().chain(more).copied().collect::<BTreeSet<u32>>());
        assert_eq!(accounts("1234"), with(&[1234]));
        assert_eq!(accounts("nobody"), with(&[65_534]));
        assert_eq!(accounts("any"), None);

        let usual: Vec<u32> = usual.into_iter().collect();
        assert_eq!(accounts(""), with(&usual));
        std::fs::write(
            folder.path().join("asterisk.conf"),
            "[options]\nrunuser = nobody ; drops root\n",
        )
        .unwrap();
        assert_eq!(accounts(""), with(&[&usual[..], &[65_534]].concat()));
        // Only root gives folders away.
        if std::os::unix::fs::chown(folder.path(), Some(4_000_000_000), None).is_ok() {
            assert_eq!(accounts(""), with(&[&usual[..], &[65_534, 4_000_000_000]].concat()));
        }

        let error = "no such account".parse::<AsteriskUser>().unwrap_err();
        assert!(error.contains("local account"), "{error}");
    }
}
