//! What a home's dialplan gains: an extension for each number of the other servers, and its emergency routes for visitors.
//!
//! The lines are added over AMI, so that they apply at once, and written to a file that the dialplan includes, so that
//! they outlast a reload and a restart without fed-node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::PermissionsExt,
    path::Path,
};

use crate::{
    ami::{Action, Ami, AmiError, Packet},
    names::LOCAL_EMERGENCY,
    runtime::config_file::unless_refused,
};

/// Has the emergency numbers that precede a visitor's own numbers. No call enters it.
pub(super) const CERTAIN_EMERGENCY: &str = "fed-certain-emergency";
/// Leads to each published number that is not in the context of the phones.
pub(super) const PUBLISHED: &str = "fed-published";
/// Has the numbers that a switch precedes.
pub(super) const BEHIND_SWITCH: &str = "fed-elsewhere";

/// How the steps in the administrator's contexts begin.
pub(super) const DIRECTORY: &str = "fed-directory,";
pub(super) const TRANSFER: &str = "fed-transfer,";
/// The argument tells it from a step of the administrator's.
pub(super) const BARRED: &str = "fed-announce,barred,1(fed-directory)";

/// A context, an extension and a priority.
pub(super) type Place = (String, String, u32);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Directory {
    /// The application and data of each step.
    pub(super) steps: BTreeMap<Place, (String, String)>,
    /// Contexts and extensions.
    pub(super) hints: BTreeSet<(String, String)>,
    /// The contexts that include [`BEHIND_SWITCH`].
    pub(super) includes: BTreeSet<String>,
}

impl Directory {
    pub(super) fn add(&mut self, (context, extension, priority): (&str, &str, u32), application: &str, data: String) {
        let place = (context.to_owned(), extension.to_owned(), priority);
        self.steps.insert(place, (application.to_owned(), data));
    }

    /// Takes a row of `ShowDialPlan`, if it is part of a directory. The administrator's own step has a variable.
    pub(super) fn take(&mut self, row: &Packet, caller: Option<&str>) -> bool {
        let (context, application, data) = (row.get("Context"), row.get("Application"), row.get("AppData"));
        let name = row.get("Extension").to_owned() + &caller.map(|of| format!("/{of}")).unwrap_or_default();
        let is_step = [LOCAL_EMERGENCY, CERTAIN_EMERGENCY, PUBLISHED].contains(&context)
            || data.strip_prefix(DIRECTORY).is_some_and(|rest| !rest.starts_with('$'))
            || data.starts_with(TRANSFER)
            || data == BARRED;
        match row.get("Priority").parse() {
            Ok(priority) if is_step => self.add((context, &name, priority), application, data.to_owned()),
            Err(_) if application.starts_with("Fed:") => drop(self.hints.insert((context.to_owned(), name))),
            _ if row.get("IncludeContext") == BEHIND_SWITCH => drop(self.includes.insert(context.to_owned())),
            _ => return false,
        }
        true
    }

    /// A second section of a context adds to it. Unlike `(+)`, it does not fail if the first is gone.
    pub(super) fn text(&self) -> String {
        let steps = self
            .steps
            .iter()
            .map(|((context, extension, priority), (application, data))| {
                (
                    context,
                    format!("exten => {extension},{priority},{application}({data})\n"),
                )
            });
        let hints = (self.hints.iter())
            .map(|(context, extension)| (context, format!("exten => {extension},hint,Fed:{extension}\n")));
        let includes = (self.includes.iter()).map(|context| (context, format!("include => {BEHIND_SWITCH}\n")));
        let mut sections = BTreeMap::<&String, String>::new();
        for (context, line) in steps.chain(hints).chain(includes) {
            sections.entry(context).or_default().push_str(&line);
        }
        let sections = sections
            .into_iter()
            .map(|(context, lines)| format!("\n[{context}]\n{lines}"));
        "; Written by fed-node. See `fed-node adopt --help`.\n".to_owned() + &String::from_iter(sections)
    }

    /// The part of `added` that is in this directory's contexts or in those of the file. The rest only looks like it.
    pub(super) fn loaded(&self, added: &Self, file: &Path) -> Self {
        let (text, mut loaded) = (fs::read_to_string(file).unwrap_or_default(), added.clone());
        let saved = text
            .lines()
            .filter_map(|line| line.strip_prefix('[')?.strip_suffix(']'));
        let contexts = BTreeSet::from_iter(self.steps.keys().map(|(context, ..)| context.as_str()).chain(saved));
        loaded
            .steps
            .retain(|(context, ..), _| contexts.contains(context.as_str()));
        loaded
    }

    /// How many extensions differ.
    pub(super) fn distance(&self, loaded: &Self) -> usize {
        let lacking = |one: &Self, other: &Self| {
            one.steps
                .iter()
                .filter(|(place, step)| other.steps.get(*place) != Some(*step))
                .count()
        };
        lacking(self, loaded).max(lacking(loaded, self)) + self.includes.difference(&loaded.includes).count()
    }

    /// Replaces the file, unless it is current.
    pub(super) fn save(&self, file: &Path) -> io::Result<()> {
        let (text, temporary) = (self.text(), file.with_extension("new"));
        if fs::read_to_string(file).is_ok_and(|saved| saved == text) {
            return Ok(());
        }
        fs::write(&temporary, text)?;
        fs::set_permissions(&temporary, fs::Permissions::from_mode(0o640))?;
        fs::File::open(&temporary)?.sync_all()?;
        fs::rename(temporary, file)
    }

    /// Changes Asterisk's dialplan from `loaded` to this. Hints and includes stay until the next reload, because removing
    /// them is not safe during calls: see `runtime::readers`.
    pub(super) async fn apply(&self, ami: &Ami, loaded: &mut Self) -> Result<(), AmiError> {
        let action = |name, context: &str, extension: &str| {
            Action::new(name).with("Context", context).with("Extension", extension)
        };
        // Asterisk keeps a sorted list, so it inserts fastest in descending order.
        for (place @ (context, extension, priority), step @ (application, data)) in self.steps.iter().rev() {
            let before = loaded.steps.insert(place.clone(), step.clone());
            if before.as_ref() != Some(step) {
                let add = action("DialplanExtensionAdd", context, extension).with("Priority", priority.to_string());
                // An extension that the administrator has just added stays.
                let add = add.with("Replace", if before.is_some() { "yes" } else { "no" });
                unless_refused(
                    ami.send(add.with("Application", application).with("ApplicationData", data))
                        .await,
                )?;
            }
        }
        for context in self
            .includes
            .iter()
            .filter(|context| loaded.includes.insert((*context).clone()))
            .collect::<Vec<_>>()
        {
            unless_refused(
                ami.command(&format!("dialplan add include {BEHIND_SWITCH} into {context}"))
                    .await,
            )?;
        }
        // Last, so that a number that moves always has one of its places.
        for ((context, extension, priority), _) in
            Vec::from_iter(loaded.steps.extract_if(.., |place, _| !self.steps.contains_key(place)))
        {
            let remove = action("DialplanExtensionRemove", &context, &extension);
            unless_refused(ami.send(remove.with("Priority", priority.to_string())).await)?;
        }
        for place @ (context, extension) in self.hints.iter().rev() {
            if loaded.hints.insert(place.clone()) {
                let add = action("DialplanExtensionAdd", context, extension).with("Priority", "hint");
                unless_refused(ami.send(add.with("Application", format!("Fed:{extension}"))).await)?;
            }
        }
        Ok(())
    }
}
