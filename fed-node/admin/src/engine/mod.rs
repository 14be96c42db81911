//! Plans, checks and applies every import and configuration file.
//!
//! An importer turns a file into a [`Draft`]. [`Draft::check`] has a node try all of it and writes nothing, so a dry run
//! ends there, and refuses exactly what the run would. [`Plan::apply`] then writes it.

mod audio;
mod batches;
mod change;
mod order;
pub(crate) mod size;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::time::Duration;

use fed_core::features::blocklist::Blocklist;
use fed_core::kinds::{Kind, Schema};
use fed_node_base::codes::Code;
use fed_node_base::records::MOST_REFUSALS;
use fed_node_base::records::diff;
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;

use self::batches::Write;
pub use self::change::{Change, Context};
use crate::client::ready::{Provisioned, wait_for_asterisks};
use crate::client::{Client, records, sounds};

const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// Why an entry of a file is not imported. It never quotes a secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// 0 if the entry has none.
    pub line: u64,
    /// The entry's id, if that is known.
    pub id: String,
    pub why: String,
    /// Whether the entry is valid, and only the map is against it.
    is_conflict: bool,
}

impl Problem {
    pub(crate) fn invalid(line: u64, id: &str, why: impl Into<String>) -> Self {
        Self {
            line,
            id: id.to_owned(),
            why: why.into(),
            is_conflict: false,
        }
    }

    pub(crate) fn conflict(line: u64, id: &str, why: impl Into<String>) -> Self {
        Self {
            is_conflict: true,
            ..Self::invalid(line, id, why)
        }
    }
}

/// What a file asks for. Changes with the same line are left out together.
#[derive(Default)]
pub(crate) struct Draft {
    /// Without those of the entries that have a problem.
    pub(crate) changes: Vec<Change>,
    pub(crate) context: Context,
    pub(crate) problems: Vec<Problem>,
    pub(crate) notes: Vec<String>,
    /// The files of new audio, by its checksum.
    pub(crate) audio_files: HashMap<String, PathBuf>,
    /// Leaves out the entries that have a problem, instead of refusing the file.
    pub(crate) keep_going: bool,
    /// For a comparison, which a reader may make.
    pub(crate) may_stay_unchecked: bool,
}

/// A checked draft.
#[derive(Default)]
pub struct Plan {
    pub changes: Vec<Change>,
    /// In the order of their lines.
    pub problems: Vec<Problem>,
    /// What was assumed or left out.
    pub notes: Vec<String>,
    /// Set if the problems prevent the import. There are no changes then.
    pub refusal: Option<Exit>,
    /// The file's entries that the map has already.
    pub unchanged: usize,
    batches: Vec<Vec<Write>>,
    uploads: Vec<audio::Upload>,
}

impl Draft {
    /// A file that cannot be read any further.
    pub(crate) fn unreadable(line: u64, why: impl Into<String>) -> Self {
        Self {
            problems: vec![Problem::invalid(line, "", why)],
            ..Self::default()
        }
    }

    pub(crate) async fn check(mut self, client: &Client) -> Outcome<Plan> {
        let known = self.problems.len();
        let uploads = audio::uploads(client, &self.changes, &self.audio_files, &mut self.problems).await?;
        self.leave_out(known);
        let mut batches = Vec::new();
        let is_accepted = loop {
            if !self.problems.is_empty() && !self.keep_going {
                break false;
            }
            batches = plan(client, &self.changes, &self.context).await?;
            let known = self.problems.len();
            self.ask_node(client, &batches).await?;
            // The check stops after some refusals, and what is left out may be needed by the rest.
            if self.problems.len() == known || !self.leave_out(known) {
                break self.problems.len() == known;
            }
        };
        self.notes.extend(size::advice(client, &self.changes).await);
        self.problems.sort();
        let only_conflicts = self.problems.iter().all(|problem| problem.is_conflict);
        Ok(Plan {
            changes: if is_accepted { self.changes } else { Vec::new() },
            problems: self.problems,
            notes: self.notes,
            refusal: (!is_accepted).then_some(if only_conflicts { Exit::Refused } else { Exit::Usage }),
            unchanged: 0,
            batches,
            uploads,
        })
    }

    async fn ask_node(&mut self, client: &Client, batches: &[Vec<Write>]) -> Outcome {
        const UNCHECKED: &str = "the changes were not checked against the map";
        if batches.is_empty() {
            return Ok(());
        }
        match batches::check(client, batches).await {
            Ok(Some(refused)) => {
                if refused.len() >= MOST_REFUSALS && !self.keep_going {
                    let note = format!("the check stopped after {MOST_REFUSALS} refusals: there may be more");
                    self.notes.push(note);
                }
                self.problems.extend(refused);
            }
            Ok(None) => self.notes.push(format!("{UNCHECKED}: upgrade this node")),
            Err(failure) if self.may_stay_unchecked && failure.code == Code::RoleTooSmall => {
                self.notes.push(format!("{UNCHECKED}: that needs the role operator"));
            }
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Removes the changes that the problems from `first` on concern, and returns whether there were any.
    fn leave_out(&mut self, first: usize) -> bool {
        fn entry(line: u64, id: &str) -> (u64, &str) {
            (line, if line == 0 { id } else { "" })
        }
        let wrong: HashSet<_> = self.problems[first..]
            .iter()
            .map(|problem| entry(problem.line, &problem.id))
            .collect();
        let count = self.changes.len();
        self.changes
            .retain(|change| !wrong.contains(&entry(change.line, &change.id)));
        self.changes.len() < count
    }
}

async fn plan(client: &Client, changes: &[Change], context: &Context) -> Outcome<Vec<Vec<Write>>> {
    let is_list = |change: &&Change| change.shape.name == Blocklist::NAME;
    if !changes.iter().any(|change| is_list(&change)) {
        return Ok(batches::plan(changes, context));
    }
    let parts = records::parts(client, Schema::of::<Blocklist>()).await?;
    let lists = changes
        .iter()
        .filter(is_list)
        .flat_map(|list| change::with_parts(list, &parts));
    let others = changes.iter().filter(|change| !is_list(change)).cloned();
    Ok(batches::plan(&Vec::from_iter(others.chain(lists)), context))
}

/// The writes for the change of one record, for a command that sends them as one transaction.
pub async fn writes(client: &Client, change: Change) -> Outcome<Vec<pb::record_write::What>> {
    let batches = plan(client, &[change], &Context::default()).await?;
    Ok(batches.into_iter().flatten().map(|write| write.what).collect())
}

impl Plan {
    pub(crate) fn with_unchanged(self, unchanged: usize) -> Self {
        Self { unchanged, ..self }
    }

    /// The changes field by field, with secrets redacted.
    pub fn differences(&self) -> impl Iterator<Item = pb::WouldChange> {
        self.changes.iter().map(Change::difference).filter(diff::is_one)
    }

    /// How many of the chosen objects are added, changed and deleted.
    pub fn counts(&self, is_chosen: impl Fn(&Change) -> bool) -> [usize; 3] {
        let mut counts = [0; 3];
        for change in self
            .changes
            .iter()
            .filter(|change| is_chosen(change) && !change.is_restated())
        {
            counts[usize::from(change.before.is_some()) + usize::from(change.after.is_none())] += 1;
        }
        counts
    }

    /// The number that the progress of [`Self::apply`] reaches.
    pub fn writes(&self) -> usize {
        self.batches.iter().map(Vec::len).sum()
    }

    /// How a single transaction with these changes fails, which has a more exact exit code than [`Self::refusal`].
    pub async fn failure_as_transaction(&self, client: &Client) -> Option<Failure> {
        let [batch] = &self.batches[..] else { return None };
        batches::send(client, batch, true).await.err().map(Failure::from)
    }

    /// Returns the last revision; `None` if there is nothing to write.
    pub async fn apply(&self, client: &Client, progress: impl FnMut(usize)) -> Outcome<Option<u64>> {
        if self.changes.iter().all(Change::is_restated) {
            return Ok(None);
        }
        for upload in &self.uploads {
            sounds::send(client, upload.audio(client).await?).await?;
        }
        batches::write(client, &self.batches, progress).await.map(Some)
    }

    /// Waits until the Asterisks have what was applied: for `least`, and longer for many changes.
    pub async fn wait(&self, client: &Client, revision: u64, least: Duration) -> Provisioned {
        let mut ids = Vec::from_iter(self.batches.iter().flatten().map(|write| write.id.clone()));
        ids.sort_unstable();
        ids.dedup();
        let timeout = least + Duration::from_millis(5 * self.writes() as u64);
        wait_for_asterisks(client, revision, ids, timeout.min(LONGEST_WAIT)).await
    }
}
