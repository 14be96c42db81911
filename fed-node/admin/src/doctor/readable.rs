//! Checks that Asterisk's account can read the files that fed-node writes or extends.

use std::fs;
use std::path::{Path, PathBuf};

use fed_ari::stanzas::{BEGIN, FILES_WRITTEN_BY_AMI};
use fed_ari::trunk_encryption::FOLDER;
use fed_node_base::config::{Account, Config, asterisk_account, asterisk_group};
use fed_node_base::install::{self, Access, realtime};

use super::{Finding, fail, ok};

/// `None` if Asterisk's account is not known.
pub(super) fn check(config: &Config) -> Option<Finding> {
    let account = process(config).map(|(_, account)| account);
    let account = account.or_else(|| asterisk_account(config).filter(|of| !of.groups.is_empty()))?;
    let group = asterisk_group(config).filter(|group| account.groups.contains(group));
    let group = group.or(account.groups.first().copied())?;
    let (mut seen, mut paths) = (Vec::new(), Vec::new());
    for path in files(config) {
        let bits = if path.is_dir() { 0o1 } else { 0o4 };
        // An access control list can allow more than the mode shows.
        if let Some(access) = Access::of(&path).filter(|of| !of.allows(&account, bits) && install::acl(&path).is_none())
        {
            seen.push(format!("{} ({access})", path.display()));
            paths.push(path.display().to_string());
        }
    }
    let paths = paths.join(" ");
    Some(match seen.is_empty() {
        true => ok(format!("{account} can read them")),
        false => fail(
            format!("Asterisk runs as {account}, and cannot read {}", seen.join(", ")),
            format!("chgrp {group} {paths}; chmod g+rX {paths}; systemctl restart asterisk"),
        ),
    })
}

/// With their folders. Other checks cover the sounds and the standby configuration.
fn files(config: &Config) -> Vec<PathBuf> {
    let (folder, store) = (&config.asterisk.config_dir, realtime::store(config));
    let listed = |pattern: &str| install::included_paths(folder, pattern).unwrap_or_default();
    let has_block = |file: &PathBuf| fs::read(file).is_ok_and(|text| String::from_utf8_lossy(&text).contains(BEGIN));
    let mut files = Vec::from_iter(listed("*.conf").into_iter().filter(has_block));
    files.extend(FILES_WRITTEN_BY_AMI.map(|name| folder.join(name)));
    files.extend([folder.clone(), folder.join(FOLDER)]);
    files.extend(listed(&format!("{FOLDER}/*")));
    files.extend([realtime::folder(config), store.path(), store.directory_file()]);
    files
}

/// The folder in `/proc` and the account of the Asterisk that runs in this network namespace.
/// Any account can start a program of that name, so
/// only those count that may have Asterisk's port.
pub(super) fn process(config: &Config) -> Option<(PathBuf, Account)> {
    let network = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let own = network(Path::new("/proc/self"))?;
    let trusted = config.asterisk.user.accounts(&config.asterisk.config_dir);
    let processes = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
    let found = processes
        .filter(|process| network(process).as_ref() == Some(&own))
        .filter_map(|process| Some((of_status(&fs::read_to_string(process.join("status")).ok()?)?, process)))
        .filter(|((account, _), _)| trusted.as_ref().is_none_or(|trusted| trusted.contains(&account.uid)));
    // Its consoles have the same name, and few threads.
    let ((account, _), process) = found.max_by_key(|((_, threads), _)| *threads)?;
    Some((process, account))
}

/// The account and the number of threads in `/proc/PID/status`; `None` for another program.
fn of_status(status: &str) -> Option<(Account, u32)> {
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
    let numbers = |name| {
        field(name)
            .into_iter()
            .flat_map(str::split_whitespace)
            .flat_map(str::parse)
    };
    field("Name:").filter(|name| name.trim() == "asterisk")?;
    // The last id of each line is the one for files.
    let account = Account {
        uid: numbers("Uid:").last()?,
        groups: numbers("Gid:").last().into_iter().chain(numbers("Groups:")).collect(),
    };
    Some((account, numbers("Threads:").next()?))
}
