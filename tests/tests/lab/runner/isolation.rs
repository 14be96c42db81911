//! Returns a lab to its state before a case, and names what the case left behind without owning it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use fed_tests::eventually;
use fed_tests::lab::{FedNode, Host, Lab, all_objects};

use crate::support::{DEADLINE, HANG_UP, no_channels, restore};

/// The files that a case may own, and the command with which Asterisk reads each again.
const RELOADS: [(&str, &str); 6] = [
    ("extensions.conf", "dialplan reload"),
    ("iax.conf", "iax2 reload"),
    ("musiconhold.conf", "moh reload"),
    ("pjsip.conf", "module reload res_pjsip.so"),
    ("queues.conf", "queue reload all"),
    ("voicemail.conf", "voicemail reload"),
];

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The state in which every case finds its lab.
pub(crate) struct Baseline {
    /// The output of `config export`, if the lab has a federation.
    records: Option<String>,
    /// The configuration and the spool of each Asterisk.
    files: Vec<Files>,
}

impl Baseline {
    pub(crate) fn of(lab: &Lab) -> Result<Self> {
        Ok(Self {
            records: member(lab).map(|node| node.run(&["config", "export"])).transpose()?,
            files: hosts(lab).map(files).collect::<Result<_>>()?,
        })
    }

    /// Heals the faults of a case and undoes its changes.
    ///
    /// Fails if the case left a channel, or changed something that it does not own. The lab is then unfit for use.
    pub(crate) fn reset(&self, lab: &mut Lab) -> Result<()> {
        restore(lab).context("the lab did not recover")?;
        no_calls(lab)?;
        if let Some(records) = &self.records {
            reset_records(lab, records)?;
        }
        let owned = lab.owned();
        (hosts(lab).zip(&self.files)).try_for_each(|(host, before)| reset_files(host, before, &owned))
    }
}

fn hosts(lab: &Lab) -> impl Iterator<Item = &Host> {
    lab.hosts.iter().chain(&lab.controls)
}

/// The last one, because the first may run an older release.
fn member(lab: &Lab) -> Option<&FedNode> {
    lab.hosts.iter().rfind(|host| !host.setup.edge)?.node().ok()
}

/// `name` is the id of a record, or the path of a file.
fn is_owned(name: &str, owned: &[String]) -> bool {
    owned.iter().any(|own| match own.parse::<u64>() {
        Ok(_) => name.contains(own),
        Err(_) => name.split('/').any(|part| part.starts_with(own)),
    })
}

/// Fails if an Asterisk that is running has a channel.
pub(crate) fn no_calls(lab: &Lab) -> Result<()> {
    no_channels(&Vec::from_iter(hosts(lab).filter(|host| host.asterisk.pid().is_some())))
}

fn reset_records(lab: &Lab, baseline: &str) -> Result<()> {
    let node = member(lab).context("no member")?;
    if node.run(&["config", "export"])? == baseline {
        return Ok(());
    }
    erase_messages(node, &lab.owned())?;
    let applied = node.run_with_input(&["config", "apply", "-", "--prune", "--yes", "-o", "json"], baseline)?;
    let applied: serde_json::Value = serde_json::from_str(&applied)?;
    let (owned, changes) = (lab.owned(), applied["changes"].as_array().context("no changes")?);
    let objects = changes.iter().filter_map(|change| change["object"].as_str());
    let leaked = Vec::from_iter(objects.filter(|object| !object.split(' ').skip(1).any(|id| is_owned(id, &owned))));
    ensure!(leaked.is_empty(), "left behind: {}", leaked.join(", "));

    let now = node.run(&["config", "export"])?;
    let added = Vec::from_iter(now.lines().filter(|line| !baseline.lines().any(|old| old == *line)));
    ensure!(now == baseline, "left behind, and not removable: {added:#?}");
    // The next case may use the same names, so each Asterisk must have deleted these objects.
    eventually(DEADLINE, || node.run(&["drift"])).map(drop)
}

/// A user with messages cannot be removed.
fn erase_messages(node: &FedNode, owned: &[String]) -> Result<()> {
    let messages = node.json(&["voicemail-message", "list"])?;
    let users = all_objects(&messages)
        .into_iter()
        .filter_map(|message| message["user"].as_str());
    BTreeSet::from_iter(users.filter(|user| is_owned(user, owned)))
        .into_iter()
        .try_for_each(|user| node.run(&["voicemail", "erase", user, "--all", "--yes"]).map(drop))
}

fn reset_files(host: &Host, before: &Files, owned: &[String]) -> Result<()> {
    // fed-node collects a recording from the spool after its call has ended.
    let changed = eventually(HANG_UP, || {
        let now = files(host)?;
        let removed = before.keys().filter(|file| !now.contains_key(*file));
        let written = now.keys().filter(|file| before.get(*file) != now.get(*file));
        let changed = Vec::from_iter(removed.chain(written).cloned());
        let relative = |file: &PathBuf| file.strip_prefix(&host.folder).unwrap_or(file).display().to_string();
        let leaked = Vec::from_iter(changed.iter().map(relative).filter(|file| !is_owned(file, owned)));
        ensure!(leaked.is_empty(), "left behind at {}: {}", host.name, leaked.join(", "));
        Ok(changed)
    })?;
    for file in changed {
        match before.get(&file) {
            Some(contents) => fs::write(&file, contents)?,
            None => fs::remove_file(&file)?,
        }
        if file.starts_with(host.asterisk.etc()) {
            let Some((_, reload)) = RELOADS.iter().find(|(name, _)| file.ends_with(name)) else {
                bail!(
                    "{} cannot be reloaded, so the case must consume its lab",
                    file.display()
                );
            };
            host.asterisk.cli(reload)?;
        }
    }
    Ok(())
}

fn files(host: &Host) -> Result<Files> {
    let mut found = Files::new();
    for folder in [host.asterisk.etc(), host.asterisk.spool()] {
        read_tree(&folder, &mut found)?;
    }
    Ok(found)
}

fn read_tree(folder: &Path, found: &mut Files) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
        // fed-node derives these from the map, and keeps them up to date itself.
        if folder.ends_with("etc") && name.as_encoded_bytes().starts_with(b"fed-") {
            continue;
        }
        if path.is_dir() {
            read_tree(&path, found)?;
        } else if path.is_file() {
            found.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(())
}
