//! A home's own dialplan, as Asterisk has loaded it.

use std::collections::{BTreeMap, HashMap};

use fed_core::services::Pattern;

use crate::{
    ami::{Action, Ami, AmiError, Packet},
    names::{DEVICES_CONTEXT, PREFIX},
    runtime::config_file::unless_refused,
};

/// How the first step of each extension that fed-node adds begins.
pub(super) const ADDED: [&str; 3] = ["fed-directory,", "fed-emergency-here,", "fed-transfer,"];

#[derive(Debug, Default)]
pub(super) struct Extension {
    pub(super) context: String,
    pub(super) name: String,
    /// Each application with its data. Empty if there is only a hint.
    pub(super) steps: Vec<(String, String)>,
    pub(super) hint: Option<String>,
}

#[derive(Debug, Default)]
struct Context {
    /// In the order in which Asterisk tries them.
    extensions: Vec<Extension>,
    includes: Vec<String>,
}

/// Some contexts, with those that they include, and without what fed-node has added.
#[derive(Debug, Default)]
pub(super) struct Dialplan(BTreeMap<String, Context>);

/// The rows of a context; none if it does not exist.
pub(super) async fn list(ami: &Ami, context: &str) -> Result<Vec<Packet>, AmiError> {
    let rows = ami.list(Action::new("ShowDialPlan").with("Context", context)).await;
    Ok(unless_refused(rows)?.unwrap_or_default())
}

impl Dialplan {
    pub(super) async fn read(ami: &Ami, mut contexts: Vec<String>) -> Result<Self, AmiError> {
        let mut dialplan = Self::default();
        while let Some(name) = contexts.pop() {
            if !name.is_empty() && !name.starts_with(PREFIX) && !dialplan.0.contains_key(&name) {
                contexts.extend_from_slice(dialplan.add(&name, &list(ami, &name).await?));
            }
        }
        Ok(dialplan)
    }

    /// Returns the contexts that this one includes.
    pub(super) fn add(&mut self, name: &str, rows: &[Packet]) -> &[String] {
        let context = self.0.entry(name.to_owned()).or_default();
        for row in rows {
            // A time may follow the name.
            let included = row.get("IncludeContext").split([',', '|']).next().unwrap_or_default();
            context
                .includes
                .extend((!included.is_empty()).then(|| included.to_owned()));
            let (extension, application, data) = (row.get("Extension"), row.get("Application"), row.get("AppData"));
            let is_hint = row.get("Priority") == "hint";
            let is_added = ADDED.iter().any(|start| data.starts_with(start)) || application.starts_with("Fed:");
            if extension.is_empty() || is_added {
                continue;
            }
            if context.extensions.last().is_none_or(|last| last.name != extension) {
                context.extensions.push(Extension {
                    context: name.to_owned(),
                    name: extension.to_owned(),
                    ..Extension::default()
                });
            }
            match context.extensions.last_mut() {
                Some(last) if is_hint => last.hint = Some(application.to_owned()),
                Some(last) => last.steps.push((application.to_owned(), data.to_owned())),
                None => {}
            }
        }
        &context.includes
    }

    /// What can be dialled in a context.
    pub(super) fn tree(&self, root: &str) -> Tree<'_> {
        let (mut tree, mut open) = (Tree::default(), vec![root]);
        while let Some(name) = open.pop() {
            if name == DEVICES_CONTEXT {
                tree.federation_rank.get_or_insert(tree.contexts.len());
            }
            let Some((name, context)) = self.0.get_key_value(name).filter(|_| !tree.includes(name)) else {
                continue;
            };
            tree.contexts.push(name);
            tree.extensions.extend(&context.extensions);
            open.extend(context.includes.iter().rev().map(String::as_str));
        }
        for extension in &tree.extensions {
            match extension.name.starts_with('_') {
                false => tree.literals.entry(&extension.name).or_default().push(extension),
                true if extension.steps.is_empty() => {}
                true => tree
                    .patterns
                    .extend(pattern(&extension.name).map(|of| (of, *extension))),
            }
        }
        tree
    }
}

/// Asterisk ignores the dashes outside a set.
pub(super) fn without_dashes(name: &str) -> String {
    let mut is_in_set = false;
    let is_kept = |c: &char| {
        is_in_set = (is_in_set || *c == '[') && *c != ']';
        is_in_set || *c != '-'
    };
    name.chars().filter(is_kept).collect()
}

pub(super) fn pattern(name: &str) -> Option<Pattern> {
    Pattern::parse(&without_dashes(name)).ok()
}

/// A context with all that it includes, in the order of Asterisk's search.
#[derive(Default)]
pub(super) struct Tree<'a> {
    contexts: Vec<&'a str>,
    pub(super) extensions: Vec<&'a Extension>,
    literals: HashMap<&'a str, Vec<&'a Extension>>,
    patterns: Vec<(Pattern, &'a Extension)>,
    /// How many contexts precede `fed-users`, if the administrator has included that.
    federation_rank: Option<usize>,
}

impl<'a> Tree<'a> {
    pub(super) fn includes(&self, context: &str) -> bool {
        self.contexts.contains(&context)
    }

    fn rank(&self, extension: &Extension) -> Option<usize> {
        self.contexts.iter().position(|name| *name == extension.context)
    }

    /// Whether `fed-users` would claim its number first.
    pub(super) fn follows_federation(&self, extension: &Extension) -> bool {
        self.federation_rank.is_some() && self.rank(extension) >= self.federation_rank
    }

    /// The extensions with exactly this name, also those that only have a hint.
    pub(super) fn named(&self, number: &str) -> impl Iterator<Item = &'a Extension> + use<'a, '_> {
        self.literals.get(number).into_iter().flatten().copied()
    }

    pub(super) fn matching(&self, number: &str) -> impl Iterator<Item = &'a Extension> {
        let patterns = self.patterns.iter();
        patterns.filter(move |(of, _)| of.matches(number)).map(|(_, of)| *of)
    }

    /// The extension that takes a call to the number.
    pub(super) fn find(&self, number: &str) -> Option<&'a Extension> {
        let literal = self.named(number).find(|of| !of.steps.is_empty());
        let both = literal.into_iter().chain(self.matching(number).next());
        both.min_by_key(|extension| self.rank(extension))
    }
}

impl Extension {
    /// The first application that calls somebody, with its first argument.
    pub(super) fn call(&self) -> Option<(&str, &str)> {
        self.steps.iter().find_map(|(application, data)| {
            let known = ["Dial", "Queue"]
                .into_iter()
                .find(|of| of.eq_ignore_ascii_case(application))?;
            Some((known, data.split(',').next().unwrap_or_default()))
        })
    }

    /// The endpoints that its first `Dial` rings. `None` if that dials anything else, such as a number on a trunk.
    pub(super) fn rings(&self) -> Option<Vec<&str>> {
        let (_, targets) = self.call().filter(|(application, _)| *application == "Dial")?;
        targets.split('&').map(|target| self.endpoint_of(target)).collect()
    }

    fn endpoint_of<'t>(&'t self, target: &'t str) -> Option<&'t str> {
        let of_contacts = || target.trim().strip_prefix("${PJSIP_DIAL_CONTACTS(")?.strip_suffix(")}");
        match target.trim().strip_prefix("PJSIP/").or_else(of_contacts)? {
            "${EXTEN}" => Some(&self.name),
            name => Some(name).filter(|name| !name.contains(['@', '/', '$'])),
        }
    }

    /// The endpoints in its hint.
    pub(super) fn shows(&self) -> Vec<&str> {
        let devices = self.hint.iter().flat_map(|hint| hint.split(['&', ',']));
        devices.filter_map(|device| self.endpoint_of(device)).collect()
    }
}
