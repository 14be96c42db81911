//! Disables the imported sections of Asterisk's files, and restores them.
//!
//! The edited files are parsed before they are written. Unless Asterisk would read the same objects as before, less the
//! disabled ones, nothing changes.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use fed_ari::stanzas::{ConfigFile, ConfigObject, Stanza, WIZARD_FILE, disable, remove};

use super::files::{Change, InstallError, Plan, included, read_checked, unusable};
use super::staged::{Installed, folder_of};
use super::{Access, freepbx};

/// Asterisk reads these by themselves. A section of `users.conf` also defines a mailbox and extensions.
const ROOTS: [&str; 3] = ["pjsip.conf", WIZARD_FILE, "sip.conf"];
/// What generators write at the top of their files.
const NOTICES: [&str; 7] = [
    "do not edit",
    "do not modify",
    "don't edit",
    "generated",
    "managed by",
    "ansible managed",
    "overwritten",
];

/// The file and line of a section's header.
pub type Header<'a> = (&'a str, u32);

/// A file with all that it includes.
struct Tree<'a> {
    root: &'a Path,
    /// By the names in the locations of objects.
    texts: BTreeMap<String, String>,
    parsed: ConfigFile,
}

/// A checked change of a file and its includes.
pub struct Edit<'a> {
    tree: Tree<'a>,
    /// The new texts of the files that change.
    after: BTreeMap<String, String>,
}

/// The base of relative includes.
fn base(root: &Path) -> &Path {
    Some(folder_of(root))
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

impl<'a> Tree<'a> {
    /// Takes a file's text from `replaced` if it is there.
    fn read(root: &'a Path, replaced: &BTreeMap<String, String>) -> Result<Self, InstallError> {
        let (mut texts, mut unread) = (BTreeMap::new(), None);
        let mut note = |(name, text): (String, String)| {
            let text = replaced.get(&name).cloned().unwrap_or(text);
            texts.insert(name.clone(), text.clone());
            (name, text)
        };
        let text = read_checked(root)?.ok_or_else(|| unusable(root, "does not exist"))?;
        let (name, text) = note((root.display().to_string(), text));
        let parsed = ConfigFile::parse_named(&name, &text, |pattern| {
            let files = included(base(root), pattern).map_err(|error| unread = Some(error));
            files.unwrap_or_default().into_iter().map(&mut note).collect()
        });
        unread.map_or(Ok(Self { root, texts, parsed }), Err)
    }
}

/// Plans to comment out these sections of `root`, which must be in `folder`, Asterisk's own.
///
/// # Errors
/// If a file is not the administrator's to edit, or anything else would change.
pub fn disable<'a>(folder: &Path, root: &'a Path, headers: &[Header<'_>]) -> Result<Edit<'a>, InstallError> {
    let real_folder = folder.canonicalize().map_err(|error| unusable(folder, error))?;
    let is_root = ROOTS.iter().any(|name| root.ends_with(name));
    if !is_root || base(root).canonicalize().ok().as_ref() != Some(&real_folder) {
        let why = format!("is not {} in {}", ROOTS.join(" or "), folder.display());
        return Err(unusable(root, why));
    }
    if freepbx::manages(folder) {
        return Err(unusable(folder, "belongs to FreePBX: use `fed-node adopt` instead"));
    }
    let tree = Tree::read(root, &BTreeMap::new())?;
    if tree.parsed.runs_programs() {
        return Err(unusable(root, "has an #exec line, whose output may use the sections"));
    }
    if let Some((name, _)) = tree.texts.iter().find(|(_, text)| disable::continues_section(text)) {
        return Err(unusable(
            Path::new(name),
            "continues a section of the file that includes it",
        ));
    }
    let mut after = BTreeMap::new();
    for (name, text) in &tree.texts {
        let (path, own) = (Path::new(name), headers.iter().filter(|(file, _)| file == name));
        let mut lines = Vec::from_iter(own.map(|(_, line)| *line));
        lines.sort_unstable();
        if !lines.is_empty() {
            refuse_foreign(&real_folder, path, text)?;
            let comment = |line| unusable(path, format!("line {line} has an option and part of a block comment"));
            after.insert(name.clone(), disable::disable(text, &lines).map_err(comment)?);
        }
    }
    let remaining = Tree::read(root, &after)?.parsed;
    match side_effect(&tree.parsed, &remaining, headers) {
        Some(why) => Err(unusable(root, why)),
        None => Ok(Edit { tree, after }),
    }
}

/// Plans to restore all that [`disable()`] has commented out.
///
/// # Errors
/// If a file is unreadable.
pub fn restore(root: &Path) -> Result<Edit<'_>, InstallError> {
    let tree = Tree::read(root, &BTreeMap::new())?;
    let restored = tree
        .texts
        .iter()
        .map(|(name, text)| (name.clone(), disable::restore(text)));
    let after = restored.filter(|(name, text)| tree.texts[name] != *text).collect();
    Ok(Edit { tree, after })
}

/// Refuses a file that a generator or a configuration manager seems to own.
fn refuse_foreign(folder: &Path, path: &Path, text: &str) -> Result<(), InstallError> {
    let own = remove(text).map_err(|why| unusable(path, why))?.to_ascii_lowercase();
    let comments = Vec::from_iter(own.lines().take(20).filter_map(|line| Some(line.split_once(';')?.1)));
    if let Some(notice) = NOTICES
        .iter()
        .find(|notice| comments.iter().any(|line| line.contains(**notice)))
    {
        Err(unusable(
            path,
            format!("says \"{notice}\", so another program may own it"),
        ))
    } else if !path.canonicalize().is_ok_and(|real| real.starts_with(folder)) {
        Err(unusable(path, format!("is outside {}", folder.display())))
    } else if Access::of(path).is_none_or(|access| access.mode & 0o200 == 0) {
        Err(unusable(path, "is read-only"))
    } else {
        Ok(())
    }
}

/// What differs between the two files, apart from the disabled sections.
fn side_effect(before: &ConfigFile, after: &ConfigFile, headers: &[Header<'_>]) -> Option<String> {
    if let Some((file, line, why)) = after.problem() {
        return Some(format!("without the sections, {file}:{line} would be invalid: {why}"));
    }
    let headers: HashSet<Header<'_>> = headers.iter().copied().collect();
    let is_disabled = |object: &ConfigObject<'_>| object.locations().all(|at| headers.contains(&at));
    let (gone, kept): (Vec<_>, Vec<_>) = before.objects().partition(is_disabled);
    if gone.iter().flat_map(ConfigObject::locations).collect::<HashSet<_>>() != headers {
        return Some("has changed during the import".to_owned());
    }
    let kind = |object: &ConfigObject<'_>| object.option("type").unwrap_or_default().to_ascii_lowercase();
    let gone: HashSet<_> = gone.iter().map(|object| (kind(object), object.name())).collect();
    let mut remaining = after.objects();
    for object in kept {
        let name = object.name();
        if !remaining
            .next()
            .is_some_and(|other| other.name() == name && other.entries().eq(object.entries()))
        {
            return Some(format!("without the sections, [{name}] would change"));
        }
        for (option, kind) in [
            ("auth", "auth"),
            ("outbound_auth", "auth"),
            ("aors", "aor"),
            ("endpoint", "endpoint"),
        ] {
            let mut used = object.values(option).flat_map(|names| names.split(',')).map(str::trim);
            if let Some(used) = used.find(|used| gone.contains(&(kind.to_owned(), *used))) {
                return Some(format!("[{name}] was not imported, and uses the {kind} [{used}]"));
            }
        }
    }
    remaining
        .next()
        .map(|object| format!("without the sections, [{}] would appear", object.name()))
}

impl Edit<'_> {
    /// The files that would change.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.after.keys().map(String::as_str)
    }

    /// Writes all files or none, each with a backup.
    ///
    /// # Errors
    /// If a file cannot be written, or Asterisk would read a backup.
    pub fn commit(self) -> Result<Vec<Installed>, InstallError> {
        let Self { tree, after } = self;
        let changes = after.into_iter().map(|(name, after)| Change {
            before: tree.texts.get(&name).cloned(),
            path: name.into(),
            stanza: Stanza {
                file: "",
                text: String::new(),
                reload: None,
            },
            after,
            access: None,
        });
        let staged = Plan::of(changes.collect()).stage()?;
        let now = Tree::read(tree.root, &BTreeMap::new())?.texts;
        match now.iter().find(|(name, text)| tree.texts.get(*name) != Some(text)) {
            None => staged.commit(),
            Some((name, _)) if tree.texts.contains_key(name) => Err(unusable(Path::new(name), "has just changed")),
            Some((name, _)) => Err(unusable(
                tree.root,
                format!("would include the backup {name}: end the pattern of its #include with .conf"),
            )),
        }
    }
}
