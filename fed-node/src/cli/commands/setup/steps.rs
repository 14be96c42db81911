//! The steps of a plan: how each reads, and what it does.

use std::fmt;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, chown, fchown};
use std::path::{Path, PathBuf};

use fed_node_base::config::DEFAULT_FILE;
use fed_node_base::install::Reader;
use fed_node_base::install::additions::Addition;
use fed_node_base::records::settings::SETUP_FEATURE_CODES;
use fed_node_base::{Exit, Failure, Outcome, install, talk};
use nix::unistd::User;
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::asterisk::Asterisk;
use super::host::{ACCOUNT, run, run_with_input};
use crate::cli::Intent;

pub(super) enum Step {
    Account,
    /// Adds the account to Asterisk's group.
    Group(String),
    Folder(PathBuf),
    /// A folder that root has filled, as by `fed-node join`.
    Own(PathBuf),
    /// The text of the configuration file, and its new keys.
    Configure(String, Vec<(&'static str, String)>),
    Program {
        from: PathBuf,
        to: PathBuf,
    },
    Unit(&'static str, String),
    Init {
        /// Unless it is the default.
        realm: Option<String>,
        /// The file that notes a pending [`Self::FeatureCodes`].
        pending_codes: Option<PathBuf>,
    },
    Join(String),
    Append {
        folder: PathBuf,
        reader: Reader,
        addition: Addition,
    },
    Stanzas {
        asterisk: Asterisk,
        is_restarted: bool,
    },
    Restart(Asterisk),
    Start {
        is_active: bool,
    },
    /// Replaces the stanzas of an earlier release, once this one runs.
    Refresh,
    /// With the file that notes it as pending. It needs the running node.
    FeatureCodes(PathBuf),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account => write!(f, "create the account {ACCOUNT}"),
            Self::Group(group) => write!(f, "add it to the group {group}, to read Asterisk's configuration"),
            Self::Folder(folder) => write!(f, "create {}", folder.display()),
            Self::Own(folder) => write!(f, "give {} to the account {ACCOUNT}", folder.display()),
            Self::Configure(_, keys) => {
                write!(f, "write {DEFAULT_FILE}")?;
                keys.iter().try_for_each(|(key, value)| write!(f, ", {key} = {value}"))
            }
            Self::Program { to, .. } => write!(f, "install this program as {}", to.display()),
            Self::Unit(path, _) => write!(f, "write {path}"),
            Self::Init { realm: None, .. } => write!(f, "create a new federation (fed-node init)"),
            Self::Init { realm: Some(realm), .. } => {
                write!(f, "create a new federation (fed-node init --realm {realm})")
            }
            Self::Join(_) => write!(f, "join the federation (fed-node join)"),
            Self::Append { addition, .. } => match addition {
                Addition::Transports(port) => write!(f, "add UDP and TCP transports on port {port} to pjsip.conf"),
                Addition::Ipv6Transport(port) => write!(f, "add a UDP transport for IPv6 on port {port} to pjsip.conf"),
                Addition::LoopbackTransports(_) => write!(f, "add transports on 127.0.0.1 for fed-node to pjsip.conf"),
                Addition::EntityId { .. } => write!(f, "add an entityid, which lamps need, to asterisk.conf"),
                Addition::NoChanSip => write!(
                    f,
                    "add a noload for chan_sip, which has no peers and holds PJSIP's port, to modules.conf"
                ),
            },
            Self::Stanzas { .. } => write!(
                f,
                "add marked blocks to Asterisk's files, and close those with a password to other accounts (fed-node \
                 asterisk-config --write)"
            ),
            Self::Restart(_) => write!(f, "restart Asterisk once it has no calls"),
            Self::Start { is_active: true } => write!(f, "restart fed-node; established calls continue"),
            Self::Start { .. } => write!(f, "enable and start fed-node"),
            Self::Refresh => write!(
                f,
                "update and reload the marked blocks (fed-node asterisk-config --refresh)"
            ),
            Self::FeatureCodes(_) => write!(
                f,
                "turn on the feature codes, such as *97 for voicemail (fed-node feature-codes add default)"
            ),
        }
    }
}

impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn account() -> Outcome<(u32, u32)> {
    let user = User::from_name(ACCOUNT).ok().flatten();
    let user = user.ok_or_else(|| Failure::failed(format!("the account {ACCOUNT} does not exist")))?;
    Ok((user.uid.as_raw(), user.gid.as_raw()))
}

/// Creates the folders above a path, open to all whatever the umask.
fn create_parents(path: &Path) -> io::Result<()> {
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(|folder| !folder.exists()));
    missing.into_iter().rev().try_for_each(|folder| {
        fs::create_dir(folder)?;
        fs::set_permissions(folder, Permissions::from_mode(0o755))
    })
}

/// Replaces a file, or the target of a link, atomically.
pub(in super::super) fn write(path: &Path, bytes: &[u8], mode: u32, group: Option<u32>) -> Outcome {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let new = path.with_added_extension("new");
    let write = || {
        create_parents(&path)?;
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&new)?;
        file.write_all(bytes)?;
        fchown(&file, None, group)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(&new, &path)
    };
    write().map_err(|error| {
        let _ = fs::remove_file(&new);
        at(&path, &error)
    })
}

fn at(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("{}: {error}", path.display()))
}

impl Step {
    pub(super) fn apply(&self, program: &Path, intent: Intent) -> Outcome {
        match self {
            Self::Account => {
                let words = "--system --user-group --no-create-home --home-dir /var/lib/fed-node --shell /sbin/nologin";
                run("useradd", &Vec::from_iter(words.split(' ').chain([ACCOUNT]))).map(drop)
            }
            Self::Group(group) => run("usermod", &["--append", "--groups", group, ACCOUNT]).map(drop),
            Self::Folder(folder) => {
                let (uid, gid) = account()?;
                let created = create_parents(folder).and_then(|()| fs::create_dir_all(folder));
                let closed = created.and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o700)));
                closed
                    .and_then(|()| chown(folder, Some(uid), Some(gid)))
                    .map_err(|error| at(folder, &error))
            }
            Self::Own(folder) => run("chown", &["-R", "--from=root", ACCOUNT, &folder.to_string_lossy()]).map(drop),
            Self::Configure(text, _) => write(Path::new(DEFAULT_FILE), text.as_bytes(), 0o640, Some(account()?.1)),
            Self::Program { from, to } => write(to, &fs::read(from)?, 0o755, None),
            Self::Unit(path, text) => write(Path::new(path), text.as_bytes(), 0o644, None),
            Self::Init { realm, pending_codes } => {
                let realm = realm.as_ref().map(|realm| format!("--realm={realm}"));
                run(program, &Vec::from_iter(["init"].into_iter().chain(realm.as_deref())))?;
                talk!("  keep a safe copy of security/cluster.key in the data folder: credentials are sealed with it");
                pending_codes.iter().try_for_each(|file| write(file, b"", 0o644, None))
            }
            Self::Join(token) => run_with_input(program, &["join", "-"], token).map(drop),
            Self::Append {
                folder,
                reader,
                addition,
            } => install::append(folder, reader, *addition).map_err(|error| Failure::of(Exit::Failed, &error)),
            Self::Stanzas { asterisk, is_restarted } => install_stanzas(program, asterisk, *is_restarted, intent),
            Self::Restart(asterisk) => restart(asterisk, intent),
            Self::Refresh => {
                // The previous stanzas keep working.
                if let Err(failure) = run(program, &["asterisk-config", "--refresh"]) {
                    talk!("  warning: {}", failure.message);
                }
                Ok(())
            }
            Self::Start { .. } => {
                for words in [&["daemon-reload"][..], &["enable", ACCOUNT], &["restart", ACCOUNT]] {
                    run("systemctl", words)?;
                }
                Ok(())
            }
            Self::FeatureCodes(pending) => {
                // The administrator may have added a set after an interrupted run.
                if run(program, &["feature-codes", "list", "--output=json"])?.trim() == "[]" {
                    add_feature_codes(program)?;
                }
                fs::remove_file(pending).map_err(|error| at(pending, &error))
            }
        }
    }
}

/// Adds the standard set, and marks it as one that yields to the administrator's.
fn add_feature_codes(program: &Path) -> Outcome {
    run(program, &["feature-codes", "add", "default"])?;
    let set = run(program, &["feature-codes", "show", "default", "--output=json"])?;
    let set: Value = serde_json::from_str(&set).map_err(Failure::failed)?;
    let revision = set["revision"].to_string();
    run(program, &["setting", "set", SETUP_FEATURE_CODES, &revision]).map(drop)
}

fn restart(asterisk: &Asterisk, intent: Intent) -> Outcome {
    let declined = |failure| Failure {
        message: "Asterisk was not restarted, and works as before".to_owned(),
        ..failure
    };
    intent
        .confirm("Restart Asterisk? It takes no calls for some seconds.")
        .map_err(declined)?;
    asterisk.restart()
}

/// Unless a restart follows, it applies the changed files as `asterisk-config` says.
fn install_stanzas(program: &Path, asterisk: &Asterisk, is_restarted: bool, intent: Intent) -> Outcome {
    let version = asterisk.version.map(|version| format!("--asterisk-version={version}"));
    let user = format!("--asterisk-user={}", asterisk.account.uid);
    let words = ["asterisk-config", "--write", "--output=json", &user]
        .into_iter()
        .chain(version.as_deref());
    let files: Vec<Value> = serde_json::from_str(&run(program, &Vec::from_iter(words))?).map_err(Failure::failed)?;
    let changed = Vec::from_iter(files.iter().filter(|file| file["changed"] == true && !is_restarted));
    if changed.iter().any(|file| file["restart"] == true) {
        return restart(asterisk, intent);
    }
    let modules = std::collections::BTreeSet::from_iter(changed.iter().filter_map(|file| file["reload"].as_str()));
    asterisk.reload(&Vec::from_iter(modules))
}
