//! The files: read with what they include, changed whole or not at all, with a copy of what was.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use fed_ari::classic::Drivers;
use fed_ari::client::AsteriskVersion;
use fed_ari::stanzas::{
    ConfigFile, END, FILES, REALTIME_FILES, REALTIME_MODULES, SERVICE_FILES, Stanza, StanzaError, StanzaOptions,
    WIZARD_FILE, add_driver_stanzas, add_realtime_stanzas, add_service_stanzas, edge, events, install, remove, standby,
    stanzas_for_version,
};

use super::access::{Access, Reader};
use super::additions::{self, Addition};
use super::realtime::Provisioning;
use super::staged::{self, Staged};
use super::transport_files::{transport_includes, with_block_last};
use super::{floating, freepbx, modules, text};
use crate::codes::{Code, Coded};

/// Why the stanzas cannot be installed.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// A file cannot be extended as it is.
    #[error("{0}")]
    Stanza(#[from] StanzaError),
    /// A file cannot be extended as it is.
    #[error("{path}: {why}")]
    File {
        /// The file.
        path: String,
        /// Why.
        why: String,
    },
}

impl Coded for InstallError {
    fn code(&self) -> Code {
        match self {
            Self::Stanza(error) => error.code(),
            Self::File { .. } => Code::AsteriskFileUnusable,
        }
    }
}

/// What is to be done, all of it known before anything is written.
#[derive(Debug)]
pub struct Plan {
    files: Vec<Change>,
    read: BTreeMap<&'static str, ConfigFile>,
}

/// What is to be done to a file.
#[derive(Debug)]
pub struct Change {
    pub path: PathBuf,
    pub stanza: Stanza,
    pub before: Option<String>,
    pub after: String,
    /// `None` if it keeps its owner and mode.
    pub access: Option<Access>,
}

impl Change {
    fn is_changed(&self) -> bool {
        self.before.as_deref().unwrap_or_default() != self.after
    }
}

/// Reads the files of Asterisk's configuration folder and works out what to do.
///
/// # Errors
/// When a file cannot be read, or not be extended without changing what it means.
pub fn plan(folder: &Path, options: &StanzaOptions) -> Result<Plan, InstallError> {
    plan_for_version(folder, options, None, &Extras::default(), &Reader::default())
}

/// What an installation has beyond the stanzas of every server.
#[derive(Clone, Copy, Default)]
pub(super) struct Extras<'a> {
    /// That of realtime provisioning.
    pub(super) database: Option<&'a Path>,
    pub(super) standby_folder: Option<&'a Path>,
    /// What the dialplan of a home gains.
    pub(super) directory: Option<&'a Path>,
    pub(super) drivers: Drivers,
    pub(super) is_edge: bool,
    pub(super) reduces_events: bool,
}

/// As [`plan`], for the given version of Asterisk.
pub(super) fn plan_for_version(
    folder: &Path,
    options: &StanzaOptions,
    version: Option<AsteriskVersion>,
    extras: &Extras<'_>,
    reader: &Reader,
) -> Result<Plan, InstallError> {
    let Extras {
        database,
        standby_folder,
        directory,
        drivers,
        is_edge,
        reduces_events,
    } = *extras;
    require_folder(folder)?;
    let managed = freepbx::manages(folder);
    let (mut files, mut targets, mut parsed) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    let (realtime_files, realtime_modules) = match database {
        Some(_) => (REALTIME_FILES, REALTIME_MODULES),
        None if is_edge => (edge::FILES, edge::MODULES),
        None => Default::default(),
    };
    let mut names = [&FILES[..], SERVICE_FILES, realtime_files, &drivers.files()].concat();
    names.extend(standby_folder.map(|_| standby::FILE));
    names.extend(reduces_events.then_some(events::FILE));
    if database.is_none() && Provisioning::installed(folder) == Provisioning::Realtime {
        for name in REALTIME_FILES.iter().filter(|name| !names.contains(name)) {
            files.extend(without_block(folder.join(name), name)?);
        }
    }
    for unused in ["sip.conf", "iax.conf", standby::FILE, events::FILE]
        .into_iter()
        .filter(|name| !names.contains(name))
    {
        files.extend(without_block(folder.join(unused), unused).unwrap_or_default());
    }
    let mut generated = Vec::new();
    for name in names {
        if parsed.contains_key(name) {
            continue;
        }
        let text = read_checked(&folder.join(name))?.unwrap_or_default();
        let custom = freepbx::custom_file(name, &text).filter(|_| managed);
        let path = folder.join(custom.as_deref().unwrap_or(name));
        let before = read_checked(&path)?;
        let own = before.as_deref().unwrap_or_default();
        if custom.is_some() {
            // Earlier releases wrote into the generated file.
            files.extend(without_block(folder.join(name), name)?);
            if ConfigFile::parse(own, |_| Vec::new()).ends_in_comment() {
                return Err(unusable(&path, "ends inside a `;--` comment: close it with `--;`"));
            }
        } else if freepbx::is_generated(own) {
            generated.push(name);
        }
        parsed.insert(name, with_included(folder, name, &text)?);
        targets.insert(name, (path, before));
    }
    if !generated.is_empty() {
        let why = format!(
            "FreePBX generates these files without including a *_custom.conf, so an addition would be lost: {}; upgrade \
             FreePBX and apply its configuration, or delete each file's notice if FreePBX no longer writes it",
            generated.join(", ")
        );
        return Err(unusable(folder, why));
    }
    let wizards = read(&folder.join(WIZARD_FILE))?.unwrap_or_default();
    parsed.insert(WIZARD_FILE, with_included(folder, WIZARD_FILE, &wizards)?);
    let file = |name: &str| parsed.get(name).cloned().unwrap_or_default();
    let mut needed = stanzas_for_version(options, version, file)?;
    add_service_stanzas(&mut needed, options, file)?;
    if let Some(database) = database {
        add_realtime_stanzas(&mut needed, database, file)
            .and_then(|()| add_driver_stanzas(&mut needed, options, drivers, database, file))
            .map_err(|conflict| unusable(&folder.join(conflict.file), conflict.why))?;
    }
    if is_edge {
        if let Some((name, setting)) = edge::conflict(file) {
            let why = format!("has `{setting}`, with which an edge node cannot look up users; remove it");
            return Err(unusable(&folder.join(name), why));
        }
        edge::add_stanzas(&mut needed, file)?;
    }
    if reduces_events {
        events::add_stanzas(&mut needed, file);
    }
    let mut more_modules = realtime_modules.to_vec();
    if let Some(standby_folder) = standby_folder {
        standby::add_stanzas(&mut needed, options, standby_folder, file)?;
        more_modules.extend(standby::MODULES);
    }
    let path = folder.join(modules::FILE);
    if let Some(text) = read_checked(&path)?.filter(|text| !freepbx::is_generated(text)) {
        let stanza = modules::stanza(
            &with_included(folder, modules::FILE, &text)?,
            version,
            &more_modules,
            drivers,
        );
        needed.extend((!stanza.text.is_empty() || text.contains(END)).then_some(stanza));
        targets.insert(modules::FILE, (path, Some(text)));
    }
    for mut stanza in needed {
        let (path, before) = targets.remove(stanza.file).unwrap_or_default();
        let mut text = before.clone().unwrap_or_default();
        if stanza.file == "pjsip.conf" {
            let floats = folder.join(floating::TRANSPORTS_FILE).exists();
            text = with_block_last(folder, text, floats)?;
            stanza.text += &transport_includes(floats);
        }
        if let Some(directory) = directory.filter(|_| stanza.file == "extensions.conf") {
            stanza
                .text
                .push_str(&format!("\n#tryinclude \"{}\"\n", directory.display()));
        }
        if managed && stanza.file == "ari.conf" {
            let (ari, custom) = (file(stanza.file), remove(&text)?);
            stanza.text = freepbx::lock_dormant_users(&stanza.text, &ari, &custom, &options.ari_password);
        }
        let after = install(&text, &(reader.note(&path, &text) + &stanza.text))?;
        files.push(Change {
            access: reader.access(&path),
            path,
            stanza,
            before,
            after,
        });
    }
    if managed {
        let secret = files.iter().filter(|file| !file.stanza.text.is_empty());
        let secret = secret.map(|file| file.path.as_path());
        let stanza = Stanza {
            file: freepbx::CHOWN_FILE,
            text: freepbx::blacklist(folder, secret.filter(|path| staged::holds_password(path))),
            reload: None,
        };
        let path = folder.join(stanza.file);
        let before = read_checked(&path)?;
        let after = install(before.as_deref().unwrap_or_default(), &stanza.text)?;
        files.push(Change {
            access: reader.access(&path),
            path,
            stanza,
            before,
            after,
        });
    }

    Ok(Plan { files, read: parsed })
}

/// Plans the removal of our blocks from every `.conf` file of the folder, and of the additions that are not in use.
pub fn plan_removal(folder: &Path) -> Result<Plan, InstallError> {
    require_folder(folder)?;
    let floating = folder.join(floating::TRANSPORTS_FILE);
    if read_checked(&floating)?.is_some_and(|text| text.contains("type=transport")) {
        let why = "the phones of its floating addresses would lose this server: take it out of their candidates and run \
                   `fed-node floating-address install`, or stop keepalived and delete this file";
        return Err(unusable(&floating, why));
    }
    let (mut files, mut seen) = (Vec::new(), HashSet::new());
    let keeps_additions = additions::are_in_use(folder);
    for path in included_paths(folder, "*.conf")? {
        if path.is_file() && seen.insert(path.canonicalize().map_err(|error| unusable(&path, error))?) {
            files.extend(without(path, "", keeps_additions)?);
        }
    }
    Ok(Plan::of(files))
}

/// Adds lines to a file outside our block. Keeps a backup.
pub fn append(folder: &Path, reader: &Reader, addition: Addition) -> Result<(), InstallError> {
    let file = addition.file();
    let path = folder.join(file);
    let before = read_checked(&path)?;
    let after = before.clone().unwrap_or_default() + &addition.text();
    let stanza = Stanza {
        file,
        text: String::new(),
        reload: None,
    };
    let plan = Plan::of(vec![Change {
        access: reader.access(&path),
        path,
        stanza,
        before,
        after,
    }]);
    plan.stage()?.commit().map(drop)
}

/// The change that removes our block, if the file has one.
fn without_block(path: PathBuf, file: &'static str) -> Result<Option<Change>, InstallError> {
    without(path, file, true)
}

fn without(path: PathBuf, file: &'static str, keeps_additions: bool) -> Result<Option<Change>, InstallError> {
    let before = read_checked(&path)?.unwrap_or_default();
    let mut after = remove(&before)?;
    if !keeps_additions {
        after = additions::without(after);
    }
    // Installing has ended the last line of a file that lacked that.
    let original = read(&staged::first_backup(&path)).ok().flatten();
    if after != before && original.is_some() && after.strip_suffix('\n') == original.as_deref() {
        after.pop();
    }

    let stanza = Stanza {
        file,
        text: String::new(),
        reload: None,
    };
    Ok((after != before).then_some(Change {
        access: Access::of(&path).and_then(|access| access.restored(&before)),
        path,
        stanza,
        before: Some(before),
        after,
    }))
}

pub(super) fn unusable(path: &Path, why: impl ToString) -> InstallError {
    InstallError::File {
        path: path.display().to_string(),
        why: why.to_string(),
    }
}

fn require_folder(folder: &Path) -> Result<(), InstallError> {
    let why = "is not a folder; set asterisk.config_dir to Asterisk's configuration folder";
    folder.is_dir().then_some(()).ok_or_else(|| unusable(folder, why))
}

/// As [`read`]. Refuses broken markers, with which our sections would count as the administrator's.
pub(super) fn read_checked(path: &Path) -> Result<Option<String>, InstallError> {
    let text = read(path)?;
    remove(text.as_deref().unwrap_or_default()).map_err(|why| unusable(path, why))?;
    Ok(text)
}

/// One file of the folder with what it includes.
///
/// # Errors
/// When it is not there or cannot be read.
pub fn parsed(folder: &Path, name: &str) -> Result<ConfigFile, InstallError> {
    let path = folder.join(name);
    let text = read(&path)?.ok_or_else(|| InstallError::File {
        path: path.display().to_string(),
        why: "does not exist".to_owned(),
    })?;
    with_included(folder, name, &text)
}

/// A file's meaning, with what it includes.
///
/// # Errors
/// When an included file is there and cannot be read: what it says would be overlooked.
pub(super) fn with_included(folder: &Path, name: &str, text: &str) -> Result<ConfigFile, InstallError> {
    let mut unread = None;
    let all = ConfigFile::parse_named(&folder.join(name).to_string_lossy(), text, |name| {
        included(folder, name).unwrap_or_else(|error| {
            unread.get_or_insert(error);
            Vec::new()
        })
    });
    unread.map_or(Ok(all), Err)
}

/// A file's text; `None` where there is none.
pub(super) fn read(path: &Path) -> Result<Option<String>, InstallError> {
    let failed = |why: String| InstallError::File {
        path: path.display().to_string(),
        why,
    };
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(text::of_bytes(&bytes))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => match std::fs::read_link(path) {
            // A file in its place would leave the one that it is to be without the change.
            Ok(target) => Err(failed(format!(
                "is a symbolic link to {}, which does not exist; create that file, or remove the link",
                target.display()
            ))),
            Err(_) => Ok(None),
        },
        Err(error) => Err(failed(error.to_string())),
    }
}

/// The files that an `#include` line names, by name or pattern.
pub fn included_paths(folder: &Path, name: &str) -> Result<Vec<PathBuf>, InstallError> {
    let pattern = if name.starts_with('/') {
        name.to_owned()
    } else {
        format!("{}/{name}", glob::Pattern::escape(&folder.to_string_lossy()))
    };
    let options = glob::MatchOptions {
        require_literal_separator: true,
        require_literal_leading_dot: true,
        ..glob::MatchOptions::new()
    };
    let Ok(paths) = glob::glob_with(&pattern, options) else {
        return Ok(Vec::new());
    };
    paths
        .map(|path| path.map_err(|error| unusable(error.path(), error.error())))
        .collect()
}

/// Their names and texts.
pub(super) fn included(folder: &Path, name: &str) -> Result<Vec<(String, String)>, InstallError> {
    let mut texts = Vec::new();
    for path in included_paths(folder, name)? {
        match std::fs::read(&path) {
            Ok(bytes) => texts.push((path.display().to_string(), text::of_bytes(&bytes))),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(unusable(
                    &path,
                    format!("included by `#include {name}`, cannot be read: {error}"),
                ));
            }
        }
    }
    Ok(texts)
}

impl Plan {
    pub(super) fn of(files: Vec<Change>) -> Self {
        let read = BTreeMap::new();
        Self { files, read }
    }

    /// Each file's block, without its markers; empty where nothing is missing.
    #[must_use]
    pub fn shown(&self) -> BTreeMap<&'static str, String> {
        self.files
            .iter()
            .map(|file| (file.stanza.file, file.stanza.text.clone()))
            .collect()
    }

    /// Each block with the file that it goes into.
    pub fn blocks(&self) -> BTreeMap<&Path, &str> {
        self.files
            .iter()
            .map(|file| (file.path.as_path(), file.stanza.text.as_str()))
            .collect()
    }

    /// Each file, and whether installing would change it.
    pub fn missing(&self) -> Vec<(String, bool)> {
        let all = self.files.iter();
        all.map(|file| (file.stanza.file.to_owned(), file.is_changed()))
            .collect()
    }

    /// The files that would change, and that Asterisk reads only at its start.
    pub fn needing_restart(&self) -> Vec<&Path> {
        let changed = self.files.iter().filter(|file| file.is_changed());
        let unloadable = changed.filter(|file| file.stanza.reload.is_none() && file.stanza.file != freepbx::CHOWN_FILE);
        unloadable.map(|file| file.path.as_path()).collect()
    }

    /// The file's text as it is now.
    pub fn before(&self, name: &str) -> Option<&str> {
        let file = self.files.iter().find(|file| file.stanza.file == name)?;
        file.before.as_deref()
    }

    /// The file as its administrator wrote it, with what it includes.
    pub fn read(&self, name: &str) -> Option<&ConfigFile> {
        self.read.get(name)
    }

    /// Prepares everything that differs beside the files, which stay as they are until [`Staged::commit`].
    ///
    /// # Errors
    /// When a file cannot be written; nothing has been changed then.
    pub fn stage(self) -> Result<Staged, InstallError> {
        staged::refuse_open(self.files.iter().filter(|file| file.is_changed()))?;
        let mut staged = Staged::default();
        for file in self.files {
            let change = staged::prepare(&file)?;
            staged.add(file, change);
        }
        Ok(staged)
    }
}

#[cfg(test)]
#[path = "files_tests.rs"]
mod tests;
