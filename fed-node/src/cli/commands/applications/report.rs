//! The summary of an import.

use serde::Serialize;

use super::recordings::Counts;
use crate::cli::{ChangeView, Show, change_summary};

#[derive(Debug, Serialize)]
pub(super) struct Imported {
    #[serde(skip)]
    pub(super) noun: &'static str,
    #[serde(skip)]
    pub(super) details: bool,
    pub(super) added: usize,
    pub(super) changed: usize,
    pub(super) unchanged: usize,
    /// Entries that the federation cannot take.
    pub(super) skipped: usize,
    /// Entries left out by `--keep-going`.
    pub(super) wrong: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) recordings: Option<Counts>,
    pub(super) dry_run: bool,
    /// Only with a dry run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) changes: Vec<ChangeView>,
    /// Also printed to stderr.
    pub(super) notes: Vec<String>,
}

impl Show for Imported {
    fn text(&self) -> String {
        let verb = if self.dry_run { "would be " } else { "" };
        let mut lines = change_summary(&self.changes, self.details);
        lines.push(format!(
            "{}: {} {verb}added, {} {verb}changed, {} unchanged, {} not imported",
            self.noun,
            self.added,
            self.changed,
            self.unchanged,
            self.skipped + self.wrong
        ));
        lines.extend(self.recordings.iter().map(
            |Counts {
                 added,
                 unchanged,
                 failed,
             }| {
                format!("messages and greetings: {added} {verb}added, {unchanged} unchanged, {failed} failed")
            },
        ));
        lines.join("\n")
    }
}
