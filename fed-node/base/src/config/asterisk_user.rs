//! Under which account of this machine Asterisk runs: whoever else has its port is not spoken to.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::str::FromStr;

use fed_ari::stanzas::ConfigFile;
use nix::unistd::User;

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
                let named = run_user(config_dir).into_iter().chain([USUAL.to_owned()]);
                accounts.extend(named.filter_map(|name| Some(User::from_name(&name).ok()??.uid.as_raw())));
            }
        }
        Some(accounts)
    }
}

/// The group through which Asterisk reads its files: that of its configuration folder or, if that is root's, the
/// primary group of its account.
pub fn asterisk_group(config: &Config) -> Option<u32> {
    let config_dir = &config.asterisk.config_dir;
    let of_folder = std::fs::metadata(config_dir).ok().map(|folder| folder.gid());
    of_folder.filter(|group| *group != 0).or_else(|| {
        let account = match config.asterisk.user {
            AsteriskUser::Account(uid) if uid != 0 => User::from_uid(uid.into()),
            _ => User::from_name(&run_user(config_dir).unwrap_or_else(|| USUAL.to_owned())),
        };
        Some(account.ok()??.gid.as_raw())
    })
}

/// The account that `asterisk.conf` has Asterisk change to.
fn run_user(config_dir: &Path) -> Option<String> {
    let text = std::fs::read(config_dir.join("asterisk.conf")).ok()?;
    let file = ConfigFile::parse(&String::from_utf8_lossy(&text), |_| Vec::new());
    file.option("options", "runuser")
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
