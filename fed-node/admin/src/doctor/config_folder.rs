//! Checks Asterisk's configuration folder: who can read the federation's secrets there, and that AMI can write there.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use fed_ari::client::AriClient;
use fed_ari::stanzas::{BEGIN, ConfigFile};
use fed_ari::trunk_encryption::{FOLDER, IDENTITY_FILE, TRANSPORT_FILE};
use fed_node_base::config::Config;
use fed_node_base::install::{self, freepbx::IAX_TRUNKS};

use super::{Finding, Grade, fail, ok, skipped, warn};

pub(super) fn secrets(folder: &Path) -> Finding {
    let allows = |path: &Path, bits: u32| path.metadata().is_ok_and(|found| found.mode() & bits != 0);
    // The IAX2 file stays when its last trunk is removed.
    let has = |file: &Path, word| std::fs::read_to_string(file).is_ok_and(|text| text.contains(word));
    let iax = Some(folder.join(IAX_TRUNKS)).filter(|file| has(file, "secret"));
    let mut logins = install::included_paths(folder, "*.conf*").unwrap_or_default();
    logins.retain(|file| install::holds_password(file) && has(file, BEGIN));
    let exposed: Vec<String> = (iax
        .into_iter()
        .chain(logins)
        .chain([folder.join(FOLDER).join(IDENTITY_FILE)]))
    .filter(|file| allows(file, 0o004) && file.ancestors().skip(1).all(|parent| allows(parent, 0o001)))
    .map(|file| file.display().to_string())
    .collect();
    if exposed.is_empty() {
        return ok("other accounts cannot read them");
    }
    warn(
        format!("every account can read {}", exposed.join(" and ")),
        format!(
            "chmod o-rwx {}; on FreePBX, `fed-node asterisk-config --write` keeps fwconsole from opening them, except old backups: delete those",
            exposed.join(" ")
        ),
    )
}

/// `None` while trunks are not encrypted.
pub(super) async fn transport(config: &Config) -> Option<Finding> {
    let folder = config.asterisk.config_dir.join(FOLDER);
    let file = ConfigFile::parse(&std::fs::read_to_string(folder.join(TRANSPORT_FILE)).ok()?, |_| {
        Vec::new()
    });
    let (name, client) = (
        file.objects().next()?.name(),
        AriClient::new(config.asterisk.ari()).ok()?,
    );
    Some(match fed_ari::services::has_transport(&client, name).await {
        None => skipped("AMI does not answer"),
        Some(true) => ok(format!("Asterisk has loaded {name}")),
        Some(false) => fail(
            format!("Asterisk has not loaded {name}"),
            format!(
                "chgrp -R asterisk {0}; chmod g+s {0}; asterisk -rx 'module reload res_pjsip.so'; then see its log",
                folder.display()
            ),
        ),
    })
}

pub(super) fn writable(config: &Config) -> Finding {
    let missing = install::written_by_ami::missing(config);
    let linked = link(&config.asterisk.config_dir);
    // An Asterisk that runs as root can write anywhere, so only `check calls` can tell.
    match missing.first().filter(|_| linked.grade == Grade::Ok) {
        Some(file) => skipped(format!(
            "only root can write {}; `fed-node check calls` tries it",
            file.display()
        )),
        None => linked,
    }
}

/// AMI refuses a file unless its resolved path starts with the text of `astetcdir`.
fn link(folder: &Path) -> Finding {
    let configured = install::parsed(folder, "asterisk.conf").ok();
    let configured = configured.and_then(|file| file.options("directories", "astetcdir").into_iter().last());
    let named = configured.unwrap_or_else(|| folder.display().to_string());
    match Path::new(&named).canonicalize() {
        Ok(real) if !real.to_string_lossy().starts_with(named.trim_end_matches('/')) => warn(
            format!("{named} is reached through a symbolic link, so Asterisk refuses to write there"),
            format!(
                "set astetcdir => {} in [directories] of asterisk.conf, remove that section's (!), and restart Asterisk",
                real.display()
            ),
        ),
        _ => ok("not a symbolic link"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn secrets_are_reported_only_while_other_accounts_can_reach_them() {
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let (etc, tls) = (folder.path(), folder.path().join(FOLDER));
        let chmod = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        fs::create_dir(&tls).unwrap();
        for file in [tls.join(IDENTITY_FILE), etc.join(IAX_TRUNKS)] {
            fs::write(&file, "secret = x").unwrap();
            chmod(&file, 0o664);
        }
        chmod(&tls, 0o775);
        chmod(etc, 0o750);
        assert_eq!(secrets(etc).grade, Grade::Ok);
        chmod(etc, 0o775);
        let found = secrets(etc);
        assert!(
            found.mend.contains(IDENTITY_FILE) && found.mend.contains(IAX_TRUNKS),
            "{found:?}"
        );
        chmod(&tls.join(IDENTITY_FILE), 0o660);
        fs::write(etc.join(IAX_TRUNKS), "").unwrap();
        assert_eq!(secrets(etc).grade, Grade::Ok);
    }

    #[test]
    fn a_linked_folder_is_reported_until_asterisk_is_given_the_real_path() {
        let folder = tempfile::tempdir().unwrap();
        let (real, etc) = (
            folder.path().canonicalize().unwrap().join("real"),
            folder.path().join("etc"),
        );
        fs::create_dir(&real).unwrap();
        symlink(&real, &etc).unwrap();
        assert_eq!(link(&etc).grade, Grade::Warn);
        let text = format!("[directories]\nastetcdir => {}\n", real.display());
        fs::write(etc.join("asterisk.conf"), text).unwrap();
        assert_eq!(link(&etc).grade, Grade::Ok);
    }
}
