//! A home's own dialplan as Asterisk has loaded it, and Asterisk's search in it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use parking_lot::Mutex;

use super::{directory::Directory, freepbx, pattern};
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    names::PREFIX,
    runtime::config_file::unless_refused,
};

#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) priority: u32,
    pub(super) label: String,
    pub(super) application: String,
    pub(super) data: String,
}

#[derive(Debug, Default)]
pub(super) struct Extension {
    pub(super) context: String,
    pub(super) name: String,
    /// The caller IDs that it is limited to.
    pub(super) caller: Option<String>,
    /// Empty if there is only a hint.
    pub(super) steps: Vec<Step>,
    pub(super) hint: Option<String>,
}

#[derive(Debug, Default)]
struct Context {
    /// In the order in which Asterisk tries them.
    extensions: Vec<Extension>,
    /// Positions in `extensions`.
    literals: HashMap<String, Vec<usize>>,
    patterns: Vec<usize>,
    /// Each with whether it applies only at some times.
    includes: Vec<(String, bool)>,
    switch: Option<String>,
}

/// The administrator's contexts.
#[derive(Debug, Default)]
pub(super) struct Dialplan {
    contexts: BTreeMap<String, Context>,
    pub(super) globals: HashMap<String, String>,
    /// The globals that a step sets.
    pub(super) changing: BTreeSet<String>,
    /// The part of Asterisk's database from which steps take values, by `family/key`.
    pub(super) database: BTreeMap<String, String>,
    /// What fed-node has added.
    pub(super) added: Directory,
    /// Whether a context with a switch has an extension. `None` until [`Dialplan::confirm`] has asked Asterisk.
    pub(super) answers: Mutex<BTreeMap<(String, String), Option<bool>>>,
}

/// What a search looks for in an extension.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'t> {
    Priority(u32),
    Label(&'t str),
}

/// The caller ID of a search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller<'t> {
    Number(&'t str),
    /// It may match any extension that is limited to some caller IDs.
    Any,
    /// It matches none of those.
    Other,
}

pub(super) struct Query<'t> {
    pub(super) exten: &'t str,
    pub(super) wanted: Wanted<'t>,
    pub(super) caller: Caller<'t>,
    /// Otherwise switches are taken to lack the extension.
    pub(super) asks_switches: bool,
}

impl<'t> Query<'t> {
    /// For any caller, and without switches.
    pub(super) const fn first_step(exten: &'t str) -> Self {
        Self {
            exten,
            wanted: Wanted::Priority(1),
            caller: Caller::Any,
            asks_switches: false,
        }
    }
}

/// Where a search can end.
#[derive(Default)]
pub(super) struct Search<'a> {
    pub(super) steps: Vec<(&'a Extension, &'a Step)>,
    /// A context whose switch may have the extension.
    pub(super) switch: Option<&'a str>,
    /// Whether one of those always takes the call.
    pub(super) is_found: bool,
    /// In order, also `fed-users`.
    pub(super) searched: Vec<&'a str>,
    /// The caller IDs of the extensions that only other callers reach.
    pub(super) callers: Vec<&'a str>,
}

/// The extensions in the output of `dialplan show` that match a caller ID, in order: `ShowDialPlan` omits that.
/// Each has its context and name, the caller ID and its number of rows.
pub(super) fn caller_matches(shown: &str) -> Vec<([&str; 2], &str, usize)> {
    let (mut found, mut context, mut is_open) = (Vec::<([&str; 2], &str, usize)>::new(), "", false);
    for line in shown.lines().map(str::trim) {
        let is_step = |text: &str| {
            text.split_once(". ")
                .is_some_and(|(priority, _)| priority.parse::<u32>().is_ok())
        };
        if let Some(header) = line.strip_prefix("[ Context '") {
            (context, is_open) = (header.split("' created by").next().unwrap_or_default(), false);
        } else if let Some(head) = line.strip_prefix('\'') {
            let limited = head.split_once('\'').and_then(|(name, rest)| {
                Some((
                    [context, name],
                    rest.strip_prefix(" (CID match '")?.split_once("')")?.0,
                    1,
                ))
            });
            is_open = limited.is_some();
            found.extend(limited);
        } else if let Some((.., rows)) = found.last_mut().filter(|_| is_open) {
            let labelled = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
            *rows += usize::from(is_step(labelled.map_or(line, |(_, step)| step.trim_start())));
        }
    }
    found
}

/// What follows each call of a function in a step, up to the first character of `ends`.
fn arguments<'t>(data: &'t str, function: &'t str, ends: &'t [char]) -> impl Iterator<Item = &'t str> {
    let calls = data.split(function).skip(1);
    calls.filter_map(move |rest| Some(rest.split_once(ends)?.0))
}

impl Dialplan {
    pub(super) async fn read(ami: &Ami) -> Result<Self, AmiError> {
        let rows = ami.list(Action::new("ShowDialPlan")).await?;
        let mut dialplan = Self::of(&rows, &ami.command("dialplan show").await?);
        let globals = ami.command("dialplan show globals").await?;
        let globals = globals.lines().filter_map(|line| line.trim_start().split_once('='));
        (dialplan.globals).extend(globals.map(|(name, value)| (name.to_owned(), value.to_owned())));
        for command in dialplan.database_commands() {
            let shown = unless_refused(ami.command(&command).await)?.unwrap_or_default();
            let entries = shown
                .lines()
                .filter_map(|line| line.strip_prefix('/')?.split_once(": "));
            (dialplan.database).extend(entries.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())));
        }
        Ok(dialplan)
    }

    /// `shown` is the output of `dialplan show`.
    pub(super) fn of(rows: &[Packet], shown: &str) -> Self {
        let (mut dialplan, mut limited) = (Self::default(), HashMap::<_, Vec<_>>::new());
        for (place, caller, rows) in caller_matches(shown).into_iter().rev() {
            limited
                .entry(place)
                .or_default()
                .extend(std::iter::repeat_n(caller, rows));
        }
        for row in rows {
            let caller = limited
                .get_mut(&[row.get("Context"), row.get("Extension")])
                .and_then(Vec::pop);
            if !dialplan.added.take(row, caller) && !row.get("Context").starts_with(PREFIX) {
                dialplan.add(row, caller);
            }
        }
        dialplan
    }

    fn add(&mut self, row: &Packet, caller: Option<&str>) {
        let context = self.contexts.entry(row.get("Context").to_owned()).or_default();
        let (name, application, data) = (row.get("Extension"), row.get("Application"), row.get("AppData"));
        // A time may follow the name.
        let mut include = row.get("IncludeContext").split([',', '|']);
        if let Some(included) = include.next().filter(|name| !name.is_empty()) {
            context
                .includes
                .push((included.to_owned(), include.any(|time| time != "*")));
        }
        if !row.get("Switch").is_empty() {
            context.switch = Some(row.get("Switch").to_owned());
        }
        if name.is_empty() {
            return;
        }
        let is_other = |last: &Extension| last.name != name || last.caller.as_deref() != caller;
        if context.extensions.last().is_none_or(is_other) {
            match name.starts_with('_') {
                true => &mut context.patterns,
                false => context.literals.entry(pattern::without_dashes(name)).or_default(),
            }
            .push(context.extensions.len());
            context.extensions.push(Extension {
                context: row.get("Context").to_owned(),
                name: name.to_owned(),
                caller: caller.map(str::to_owned),
                ..Extension::default()
            });
        }
        match (context.extensions.last_mut(), row.get("Priority").parse()) {
            (Some(last), Ok(priority)) => last.steps.push(Step {
                priority,
                label: row.get("ExtensionLabel").to_owned(),
                application: application.to_owned(),
                data: if data == "(null)" { "" } else { data }.to_owned(),
            }),
            (Some(last), Err(_)) => last.hint = Some(application.to_owned()),
            (None, _) => {}
        }
        let set = arguments(data, "GLOBAL(", &[')']).filter(|name| data.contains(&format!("({name})=")));
        self.changing.extend(set.map(str::to_owned));
    }

    /// The console commands that list the entries from which a step can take a dial string.
    fn database_commands(&self) -> BTreeSet<String> {
        if freepbx::manages(self) {
            return freepbx::DATABASE.map(str::to_owned).into();
        }
        let steps = self.extensions().flat_map(|of| &of.steps);
        let families =
            steps.flat_map(|of| arguments(&of.data, "{DB(", &['/']).chain(arguments(&of.data, "DB_EXISTS(", &['/'])));
        let is_plain = |family: &&str| {
            !family.is_empty() && family.bytes().all(|c| c.is_ascii_alphanumeric() || b"_-".contains(&c))
        };
        BTreeSet::from_iter(
            families
                .filter(is_plain)
                .map(|family| format!("database show {family}")),
        )
    }

    /// Asks Asterisk about the extensions that searches have looked for behind a switch. Returns whether there were any.
    pub(super) async fn confirm(&self, ami: &Ami) -> Result<bool, AmiError> {
        let open = Vec::from_iter(self.answers.lock().extract_if(.., |_, answer| answer.is_none()));
        for ((context, exten), _) in &open {
            let is_plain = !format!("{context}{exten}").contains([',', '(', ')', '$', '"', '\\']);
            let lacks = is_plain
                && ami
                    .variable("", &format!("DIALPLAN_EXISTS({context},{exten},1)"))
                    .await?
                    == "0";
            self.answers
                .lock()
                .insert((context.clone(), exten.clone()), Some(!lacks));
        }
        Ok(!open.is_empty())
    }

    pub(super) fn has(&self, context: &str) -> bool {
        self.contexts.contains_key(context)
    }

    /// Those of the contexts.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.contexts.keys().map(String::as_str)
    }

    pub(super) fn switch(&self, context: &str) -> Option<&str> {
        self.contexts.get(context)?.switch.as_deref()
    }

    pub(super) fn extensions(&self) -> impl Iterator<Item = &Extension> {
        self.contexts.values().flat_map(|context| &context.extensions)
    }

    /// Those of one context, without its includes.
    pub(super) fn extensions_of(&self, context: &str) -> &[Extension] {
        self.contexts.get(context).map_or(&[], |context| &context.extensions)
    }

    /// Those of one context that match, in order, also those that only have a hint.
    pub(super) fn matching<'a>(&'a self, context: &str, exten: &str) -> Vec<&'a Extension> {
        let Some(context) = self.contexts.get(context) else {
            return Vec::new();
        };
        let literals = context
            .literals
            .get(&pattern::without_dashes(exten))
            .into_iter()
            .flatten();
        let patterns = context
            .patterns
            .iter()
            .filter(|at| pattern::matches(&context.extensions[**at].name, exten));
        Vec::from_iter(literals.chain(patterns).map(|at| &context.extensions[*at]))
    }

    /// A context with all that it includes, in the order of Asterisk's search.
    pub(super) fn tree(&self, root: &str) -> Vec<&str> {
        let (mut tree, mut open) = (Vec::new(), vec![root]);
        while let Some(name) = open.pop() {
            if let Some((name, context)) = self.contexts.get_key_value(name).filter(|_| !tree.contains(&name)) {
                tree.push(name.as_str());
                open.extend(context.includes.iter().rev().map(|(name, _)| name.as_str()));
            }
        }
        tree
    }

    /// The hint that a context has for a number.
    pub(super) fn hint(&self, root: &str, number: &str) -> Option<&Extension> {
        let mut matching = self
            .tree(root)
            .into_iter()
            .flat_map(|context| self.matching(context, number));
        matching.find(|of| of.hint.is_some())
    }

    /// Asterisk searches again for each priority, and goes on if an extension lacks it.
    pub(super) fn search<'a>(&'a self, context: &str, query: &Query<'_>) -> Search<'a> {
        let mut search = Search::default();
        if let Some((name, _)) = self.contexts.get_key_value(context) {
            search.is_found = self.walk((name, false), query, &mut BTreeSet::new(), &mut search);
        }
        search
    }

    /// Returns whether the context always has the step. The flag tells that it is included only at some times.
    fn walk<'a>(
        &'a self,
        (name, is_timed): (&'a str, bool),
        query: &Query<'_>,
        visited: &mut BTreeSet<(&'a str, bool)>,
        search: &mut Search<'a>,
    ) -> bool {
        if !visited.insert((name, is_timed)) {
            return false;
        }
        search.searched.push(name);
        let Some(context) = self.contexts.get(name) else {
            return false;
        };
        for extension in self.matching(name, query.exten) {
            let is_wanted = |step: &&Step| match query.wanted {
                Wanted::Priority(priority) => step.priority == priority,
                Wanted::Label(label) => step.label == label,
            };
            let Some(step) = extension.steps.iter().find(is_wanted) else {
                continue;
            };
            match (extension.caller.as_deref(), query.caller) {
                (Some(_), Caller::Any) => search.steps.push((extension, step)),
                (Some(limit), Caller::Other) => search.callers.push(limit),
                (Some(limit), Caller::Number(number)) if !pattern::matches(limit, number) => search.callers.push(limit),
                _ => {
                    search.steps.push((extension, step));
                    return true;
                }
            }
        }
        let is_asked = context.switch.is_some() && query.asks_switches && matches!(query.wanted, Wanted::Priority(1));
        if is_asked {
            // The answer covers the includes too.
            match self
                .answers
                .lock()
                .entry((name.to_owned(), query.exten.to_owned()))
                .or_default()
            {
                Some(true) => search.switch = Some(name),
                _ => return false,
            }
        }
        let mut includes = context.includes.iter();
        includes.any(|(name, at_times)| self.walk((name, is_timed || *at_times), query, visited, search) && !at_times)
            || is_asked
    }
}

impl Extension {
    pub(super) fn is_literal(&self) -> bool {
        !self.name.starts_with('_')
    }

    /// Whether it takes numbers of any length, as an outbound route or an announcement for wrong numbers does.
    pub(super) fn is_open_ended(&self) -> bool {
        !self.is_literal() && self.name.ends_with(['.', '!'])
    }

    pub(super) fn place(&self) -> String {
        format!("{} in {}", self.name, self.context)
    }
}
