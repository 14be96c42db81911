//! The one way in which commands change the map: made, or with `--dry-run` only told.

use std::io::{BufRead, IsTerminal};
use std::time::Duration;

use fed_node_admin::client::Client;
use fed_node_admin::client::ready::{changed, reaches_asterisk, wait_for_asterisks};
use fed_node_admin::notes::Notes;
use fed_node_base::codes::Code;
use fed_node_base::{Failure, Outcome, talk};
use fed_proto::client as pb;
use pb::change::What;
use serde::Serialize;

use super::args::Output;
use super::output::{Show, print};
use super::views::Done;

/// How a command that changes something goes about it.
#[derive(Debug, Clone, Copy)]
pub struct Intent {
    /// How its data is printed.
    pub output: Output,
    /// Only tell what would change.
    pub dry_run: bool,
    /// Do not ask.
    pub yes: bool,
}

impl Intent {
    /// Asks, at a terminal, before something that cannot be undone.
    ///
    /// # Errors
    /// When the answer is no, or nobody can be asked and `--yes` was not given. Nothing was changed then.
    pub fn confirm(self, question: &str) -> Outcome {
        if self.yes || self.dry_run {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            let text =
                "this cannot be undone: repeat the command with --yes to confirm, or with --dry-run to preview it";
            return Err(Failure::usage(text).coded(Code::ConfirmationMissing));
        }
        fed_node_base::terminal::ask(format_args!("{question} [y/N] "));
        let mut answer = String::new();
        std::io::stdin().lock().read_line(&mut answer)?;
        if matches!(answer.trim(), "y" | "Y" | "yes") {
            Ok(())
        } else {
            Err(Failure::usage("nothing was changed").coded(Code::ConfirmationMissing))
        }
    }
}

/// How long a command waits until the Asterisks have what it changed.
const READY: Duration = Duration::from_secs(2);

/// Makes the changes, all or none, waits until the Asterisks have them, and prints `done`; or prints what they would do.
///
/// # Errors
/// What was refused: with `--dry-run`, what would be.
pub(crate) async fn change(client: &Client, intent: Intent, changes: Vec<What>, done: String) -> Outcome {
    change_with_records(client, intent, changes, Vec::new(), done).await
}

/// [`change`], followed by writes of records in the same transaction.
pub(crate) async fn change_with_records(
    client: &Client,
    intent: Intent,
    changes: Vec<What>,
    records: Vec<pb::record_write::What>,
    done: String,
) -> Outcome {
    let reaches_asterisk = !records.is_empty() || changes.iter().any(reaches_asterisk);
    let mut changed = changed(&changes);
    changed.extend(records.iter().filter_map(|write| match write {
        pb::record_write::What::Put(put) => Some(put.id.clone()),
        _ => None,
    }));
    let changes = changes.into_iter().map(|what| pb::Change { what: Some(what) });
    let request = pb::WriteManyRequest {
        changes: changes.collect(),
        all_or_nothing: true,
        dry_run: intent.dry_run,
    };
    let reply = fed_node_admin::client::records::write(client, request, records)
        .await?
        .into_inner();
    if intent.dry_run {
        return tell(intent.output, reply.would.unwrap_or_default().changes);
    }
    let revision = reply.results.last().map_or(0, |result| result.revision);
    if reaches_asterisk {
        say(&wait_for_asterisks(client, revision, changed, READY).await.notes);
    }
    print(intent.output, &Done { text: done, revision })
}

/// Prints notes on stderr.
pub(crate) fn say(notes: &[String]) {
    notes.iter().for_each(|note| talk!("{note}"));
}

/// Prints that an object would be made, with its fields.
///
/// # Errors
/// When it cannot be printed.
pub(crate) fn tell_made(output: Output, object: String, fields: Vec<(&str, String)>) -> Outcome {
    tell(output, vec![made(object, fields)])
}

/// That an object would be made, with those of its fields that are not empty.
pub(crate) fn made(object: String, fields: Vec<(&str, String)>) -> pb::WouldChange {
    let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
    let fields = fields.map(|(field, value)| pb::FieldChange {
        field: field.to_owned(),
        before: String::new(),
        after: value,
    });
    pb::WouldChange {
        object,
        kind: "made".to_owned(),
        fields: fields.collect(),
    }
}

/// Prints what would change.
///
/// # Errors
/// When it cannot be printed.
pub(crate) fn tell(output: Output, changes: Vec<pb::WouldChange>) -> Outcome {
    print(output, &Would::from(changes))?;
    talk!("nothing was changed (--dry-run)");
    Ok(())
}

/// What would change.
#[derive(Debug, Serialize)]
pub(crate) struct Would {
    dry_run: bool,
    changes: Vec<ChangeView>,
}

/// A change as it is shown.
#[derive(Debug, Serialize)]
pub(crate) struct ChangeView {
    object: String,
    change: String,
    fields: Vec<FieldView>,
}

#[derive(Debug, Serialize)]
struct FieldView {
    field: String,
    before: String,
    after: String,
}

impl From<Vec<pb::WouldChange>> for Would {
    fn from(changes: Vec<pb::WouldChange>) -> Self {
        Self {
            dry_run: true,
            changes: changes.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<pb::WouldChange> for ChangeView {
    fn from(change: pb::WouldChange) -> Self {
        let field = |field: pb::FieldChange| FieldView {
            field: field.field,
            before: field.before,
            after: field.after,
        };
        Self {
            object: change.object,
            change: change.kind,
            fields: change.fields.into_iter().map(field).collect(),
        }
    }
}

/// Changes as lines for people.
fn change_lines(changes: &[ChangeView]) -> Vec<String> {
    let mut lines = Vec::new();
    for change in changes {
        lines.push(format!("{} would be {}", change.object, change.change));
        for field in &change.fields {
            lines.push(match (field.before.as_str(), field.after.as_str()) {
                ("", after) => format!("  {}: {after}", field.field),
                (before, "") => format!("  {}: {before} -> (none)", field.field),
                (before, after) => format!("  {}: {before} -> {after}", field.field),
            });
        }
    }
    lines
}

/// [`change_lines`] if they are few or `details` is set; otherwise one line for each kind of object and change.
pub(crate) fn change_summary(changes: &[ChangeView], details: bool) -> Vec<String> {
    const FEW: usize = 20;
    let lines = change_lines(changes);
    if details || lines.len() <= FEW {
        return lines;
    }
    let mut groups = Notes::default();
    for ChangeView { object, change, .. } in changes {
        let (kind, id) = object.split_once(' ').unwrap_or((object, ""));
        groups.add(&format!("{kind} records that would be {change}"), id);
    }
    [groups.lines(), vec!["--details lists every field".to_owned()]].concat()
}

impl Show for Would {
    fn text(&self) -> String {
        if self.changes.is_empty() {
            return "nothing would change".to_owned();
        }
        change_lines(&self.changes).join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_would_change_is_told_field_by_field() {
        let field = |field: &str, before: &str, after: &str| pb::FieldChange {
            field: field.to_owned(),
            before: before.to_owned(),
            after: after.to_owned(),
        };
        let change = pb::WouldChange {
            object: "user alice".to_owned(),
            kind: "changed".to_owned(),
            fields: vec![
                field("numbers", "1001", "1002"),
                field("mailbox", "", "1@x"),
                field("name", "Alice", ""),
            ],
        };
        assert_eq!(
            Would::from(vec![change]).text(),
            "user alice would be changed\n  numbers: 1001 -> 1002\n  mailbox: 1@x\n  name: Alice -> (none)"
        );
        assert_eq!(Would::from(Vec::new()).text(), "nothing would change");
    }
}
