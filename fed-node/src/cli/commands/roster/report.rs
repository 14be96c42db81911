//! The summary and the errors of `user import`.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use fed_node_admin::engine::Problem;
use fed_node_admin::import::users::{Files, OldStanza};
use fed_node_admin::sheet;
use fed_node_base::codes::Code;
use fed_node_base::{Exit, Failure, Outcome};
use serde::Serialize;

use crate::cli::{ChangeView, Show, change_summary};

/// Errors shown for each kind, and kinds shown.
const EXAMPLES: usize = 5;
const KINDS: usize = 15;
/// A dry run counts more old sections than this instead of listing them.
const FEW_SECTIONS: usize = 10;

#[derive(Debug, Serialize)]
pub(super) struct Imported {
    pub(super) users: usize,
    pub(super) devices: usize,
    pub(super) added: usize,
    pub(super) changed: usize,
    pub(super) unchanged: usize,
    /// Lines left out because they were wrong.
    pub(super) wrong: usize,
    pub(super) dry_run: bool,
    pub(super) seconds: f64,
    /// With a dry run: what would be made and changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) changes: Vec<ChangeView>,
    /// The names of new profiles.
    pub(super) profiles: Vec<String>,
    /// Also printed to stderr.
    pub(super) notes: Vec<String>,
    pub(super) disable: Vec<OldStanza>,
    /// Those sections are commented out, or with a dry run would be.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) disabled: bool,
    /// One of them was not imported, so `--disable-sections` would be refused.
    #[serde(skip)]
    pub(super) has_namesake: bool,
    #[serde(skip)]
    pub(super) details: bool,
}

impl Show for Imported {
    fn text(&self) -> String {
        let verb = if self.dry_run { "would be " } else { "" };
        let mut lines = change_summary(&self.changes, self.details);
        let count = self.disable.len();
        if self.disabled && !self.dry_run && count > 0 {
            lines.push(format!(
                "disabled {count} sections; restart Asterisk to cut over now, since any reload would too. --restore-sections undoes this"
            ));
        } else if self.dry_run && !self.details && count > FEW_SECTIONS {
            lines.push(format!(
                "to cut over, {count} sections must be disabled; --details and the import list them"
            ));
        } else if !self.disable.is_empty() {
            lines.push(match self.disabled {
                true => "these sections would be disabled:".to_owned(),
                false => "to cut over, disable these sections and restart Asterisk; until then they stay in effect:"
                    .to_owned(),
            });
            let line = |old: &OldStanza| format!("  {}:{}: [{}] {}", old.file, old.line, old.section, old.kind);
            lines.extend(self.disable.iter().map(line));
            if !self.disabled && !self.has_namesake {
                lines.push("to have them commented out, repeat this command with --disable-sections".to_owned());
            }
        }
        if !self.profiles.is_empty() {
            lines.push(format!("profiles {verb}added: {}", self.profiles.join(", ")));
        }
        lines.push(format!(
            "{} users and {} devices: {} {verb}added, {} {verb}changed, {} unchanged ({:.1} s)",
            self.users, self.devices, self.added, self.changed, self.unchanged, self.seconds
        ));
        lines.join("\n")
    }
}

/// One line may be wrong in several ways.
pub(super) fn wrong_lines(errors: &[Problem]) -> usize {
    errors.iter().map(|error| error.line).collect::<HashSet<_>>().len()
}

/// A message without its quoted values, numbers and ids.
fn kind(error: &Problem) -> String {
    let unquoted: String = error.why.split(['"', '`']).step_by(2).collect();
    let words = || unquoted.split([' ', ':']);
    let fixed = |(word, before): &(&str, &str)| {
        *word != error.id && !["user", "device", "from"].contains(before) && !word.contains(char::is_numeric)
    };
    words()
        .zip([""].into_iter().chain(words()))
        .filter(fixed)
        .map(|(word, _)| word)
        .collect()
}

/// The errors, with repeated ones counted.
pub(super) fn failure(files: &Files, errors: &[Problem], exit: Exit, outcome: &str) -> Failure {
    let mut groups: HashMap<String, Vec<&Problem>> = HashMap::new();
    for error in errors {
        groups.entry(kind(error)).or_default().push(error);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| (group[0].line, &group[0].why));
    let mut lines = Vec::new();
    for group in groups.iter().take(KINDS) {
        lines.extend(
            group
                .iter()
                .take(EXAMPLES)
                .map(|error| format!("{}: {}", files.long(error.line), error.why)),
        );
        if group.len() > EXAMPLES {
            lines.push(format!(
                "  and {} more like this; --errors FILE lists all",
                group.len() - EXAMPLES
            ));
        }
    }
    if let more @ 1.. = groups.iter().skip(KINDS).map(Vec::len).sum::<usize>() {
        lines.push(format!("and {more} more"));
    }
    let wrong = wrong_lines(errors);
    let verb = if wrong == 1 { "line is" } else { "lines are" };
    lines.push(format!("{wrong} {verb} wrong; {outcome}"));
    Failure::new(exit, lines.join("\n")).coded(Code::ImportStopped)
}

/// Writes all errors as CSV; only the header if there are none, so that an older file is not mistaken for this one.
pub(super) fn save_errors(path: Option<&Path>, files: &Files, errors: &[Problem]) -> Outcome {
    let Some(path) = path else { return Ok(()) };
    let rows = errors
        .iter()
        .map(|error| vec![files.short(error.line), error.id.clone(), error.why.clone()]);
    let csv = sheet::write(&["line", "user", "error"], rows).map_err(Failure::failed)?;
    std::fs::write(path, csv)
        .map_err(|error| Failure::usage(format!("{}: {error}; nothing was changed", path.display())))
}
