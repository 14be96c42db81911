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

use fed_core::{
    features::home::{Home, HomeExtension, HomeNumber, is_digits},
    kv::StoreError,
    map::MapView,
    services::{Patterns, emergency_numbers},
};

use super::{
    dialplan::{self, ADDED},
    survey::Found,
};
use crate::{
    ami::{Action, Ami, AmiError},
    names::LOCAL_EMERGENCY,
    runtime::config_file::unless_refused,
};

/// Asterisk searches a context linearly.
const MOST: usize = 25_000;

/// Where Asterisk sends an attended transfer whose other call is at another server.
const REPLACES: &str = "external_replaces";

/// A context and an extension.
type Place = (String, String);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Directory {
    /// The target of each extension's `Goto`.
    pub(super) jumps: BTreeMap<Place, String>,
    pub(super) hints: BTreeSet<Place>,
}

impl Directory {
    /// Also returns the numbers that this home's phones cannot dial, each with the reason.
    pub(super) fn of(
        view: &MapView<'_>,
        (name, home): (&str, &Home),
        found: &Found,
    ) -> Result<(Self, Vec<String>), StoreError> {
        let (mut directory, mut conflicts, mut numbers) = (Self::default(), Vec::new(), Vec::new());
        for (extension, context) in &found.emergency {
            // If `fed-users` precedes the route, the home's own phones come this way too, and must keep their numbers.
            let callback = home
                .callback
                .as_deref()
                .filter(|_| *context == home.context)
                .unwrap_or_default();
            let target = format!("{}${{EXTEN}}~{context}~{callback},1", ADDED[1]);
            directory
                .jumps
                .insert((LOCAL_EMERGENCY.to_owned(), extension.clone()), target);
        }
        if !found.numbers.contains_key(REPLACES) {
            let place = (found.directory.clone(), REPLACES.to_owned());
            directory.jumps.insert(place, format!("{}s,1", ADDED[2]));
        }
        for user in view.users(None, usize::MAX)?.into_iter().map(|user| user.value) {
            let of = HomeExtension::of(view, user.id.as_str())?.map(|of| of.home);
            numbers.extend(
                user.numbers
                    .into_iter()
                    .map(|number| (String::from(number), of.clone())),
            );
        }
        for number in view.record_numbers()?.into_iter().map(String::from) {
            let of = view.record::<HomeNumber>(&number)?.map(|of| of.value.home);
            numbers.push((number, of));
        }
        let emergency = [emergency_numbers(view)?, Patterns::of(&found.survey.emergency)];
        for (number, of) in numbers
            .into_iter()
            .filter(|(number, _)| is_digits(number) && number.len() > 1)
        {
            let own = found
                .numbers
                .get(&number)
                .map(|context| format!("{number} in {context}"));
            let pattern = found.patterns.iter().find(|(pattern, _)| pattern.matches(&number));
            let why = match own.or(pattern.map(|(_, place)| place.clone())) {
                _ if emergency.iter().any(|all| all.find(&number).is_some()) => "it is an emergency number".to_owned(),
                Some(place) => format!("this dialplan has {place}"),
                None if directory.jumps.len() >= MOST => {
                    conflicts.push(format!("only {MOST} of the federation's numbers can be dialled here"));
                    break;
                }
                None => {
                    let place = (found.directory.clone(), number.clone());
                    directory
                        .hints
                        .extend((!found.hints.contains_key(&number)).then(|| place.clone()));
                    directory.jumps.insert(place, format!("{}{number},1", ADDED[0]));
                    continue;
                }
            };
            conflicts.extend(match of {
                Some(of) if of == name => None,
                Some(of) => Some(format!(
                    "{number} of {of} cannot be dialled here, because {why}: give {of} a --prefix"
                )),
                None => Some(format!(
                    "the federation's {number} cannot be dialled here, because {why}"
                )),
            });
        }
        Ok((directory, conflicts))
    }

    fn contexts(&self) -> BTreeSet<&str> {
        self.jumps.keys().map(|(context, _)| context.as_str()).collect()
    }

    /// A second section of a context adds to it. Unlike `(+)`, it does not fail if the first is gone.
    pub(super) fn text(&self) -> String {
        let mut text = "; Written by fed-node. See `fed-node adopt --help`.\n".to_owned();
        let mut open = "";
        for (place @ (context, extension), target) in &self.jumps {
            if std::mem::replace(&mut open, context) != context {
                text += &format!("\n[{context}]\n");
            }
            text += &format!("exten => {extension},1,Goto({target})\n");
            if self.hints.contains(place) {
                text += &format!("exten => {extension},hint,Fed:{extension}\n");
            }
        }
        text
    }

    /// What Asterisk has of an earlier directory, in this one's contexts and in those of the file.
    pub(super) async fn loaded(&self, ami: &Ami, file: &Path) -> Result<Self, AmiError> {
        let (text, mut loaded) = (fs::read_to_string(file).unwrap_or_default(), Self::default());
        let mut contexts = self.contexts();
        contexts.extend(
            text.lines()
                .filter_map(|line| line.strip_prefix('[')?.strip_suffix(']')),
        );
        for context in contexts {
            for row in dialplan::list(ami, context).await? {
                let (place, data) = (
                    (context.to_owned(), row.get("Extension").to_owned()),
                    row.get("AppData"),
                );
                if row.get("Priority") == "hint" {
                    loaded.hints.insert(place);
                } else if row.get("Priority") == "1" && ADDED.iter().any(|start| data.starts_with(start)) {
                    loaded.jumps.insert(place, data.to_owned());
                }
            }
        }
        Ok(loaded)
    }

    /// How many extensions differ.
    pub(super) fn distance(&self, loaded: &Self) -> usize {
        let lacking = |one: &Self, other: &Self| {
            let differs = |(place, target): &(&Place, &String)| other.jumps.get(*place) != Some(*target);
            one.jumps.iter().filter(differs).count()
        };
        lacking(self, loaded).max(lacking(loaded, self))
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

    /// Changes Asterisk's dialplan from `loaded` to this. Hints stay until the next reload: see `runtime::readers`.
    pub(super) async fn apply(&self, ami: &Ami, loaded: &mut Self) -> Result<(), AmiError> {
        let action = |name, (context, extension): &Place, priority| {
            let action = Action::new(name).with("Context", context);
            action.with("Extension", extension).with("Priority", priority)
        };
        for (place, _) in loaded
            .jumps
            .extract_if(.., |place, _| !self.jumps.contains_key(place))
            .collect::<Vec<_>>()
        {
            unless_refused(ami.send(action("DialplanExtensionRemove", &place, "1")).await)?;
        }
        // Asterisk keeps a sorted list, so it inserts fastest in descending order.
        for (place, target) in self.jumps.iter().rev() {
            let before = loaded.jumps.insert(place.clone(), target.clone());
            if before.as_ref() != Some(target) {
                let add = action("DialplanExtensionAdd", place, "1").with("Application", "Goto");
                // An extension that the administrator has just added stays.
                let replaces = if before.is_some() { "yes" } else { "no" };
                unless_refused(
                    ami.send(add.with("ApplicationData", target).with("Replace", replaces))
                        .await,
                )?;
            }
            if self.hints.contains(place) && loaded.hints.insert(place.clone()) {
                let add = action("DialplanExtensionAdd", place, "hint");
                unless_refused(ami.send(add.with("Application", format!("Fed:{}", place.1))).await)?;
            }
        }
        Ok(())
    }
}
