//! `<kind> import`: a table, a list, or for mailboxes and queues Asterisk's own file.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use fed_core::ids::Number;
use fed_core::kinds::{Kind, Mailbox, Queue, Schema};
use fed_node_admin::client::{Client, records};
use fed_node_admin::engine::Plan;
use fed_node_admin::import::asterisk::{Counts, Options, Source};
use fed_node_admin::import::records::{File, plan};
use fed_node_admin::sheet::input;
use fed_node_base::codes::Code;
use fed_node_base::records::MOST_CHANGES;
use fed_node_base::{Exit, Failure, Outcome};
use serde::Serialize;

use crate::cli::change::{say, tell};
use crate::cli::commands::import::{self, INCOMPLETE};
use crate::cli::views::Done;
use crate::cli::{ChangeView, Intent, Show, change_summary, print};

#[derive(Debug)]
pub(super) struct Flags {
    keep_going: bool,
    /// These two apply only to Asterisk's files.
    details: bool,
    options: Options,
}

impl Flags {
    /// The defaults, for a command that lacks these options.
    pub(super) fn of(matches: &ArgMatches) -> Self {
        let is_set = |id| matches!(matches.try_get_one::<bool>(id), Ok(Some(true)));
        let numbers = matches.try_get_many::<(String, String)>("number");
        Self {
            keep_going: is_set("keep-going"),
            details: is_set("details"),
            options: Options {
                update: is_set("update"),
                spool: matches.try_get_one::<PathBuf>("spool").ok().flatten().cloned(),
                numbers: numbers.into_iter().flatten().flatten().cloned().collect(),
            },
        }
    }
}

/// Extends the `import` of `voicemail` and `queue`, and returns any other command unchanged.
pub(super) fn augment(command: Command) -> Command {
    let kind = command.get_name().to_owned();
    let (file, about, own) = if kind == Mailbox::NAME {
        let spool = Arg::new("spool")
            .long("spool")
            .value_name("FOLDER")
            .value_parser(value_parser!(PathBuf))
            .help("Folder of messages and greetings [default: `voicemail` in Asterisk's spool]");
        let about = "Import mailboxes from a CSV file, or from Asterisk's voicemail.conf with their messages";
        ("voicemail.conf", about, spool)
    } else if kind != Queue::NAME {
        return command;
    } else {
        let number = Arg::new("number")
            .long("number")
            .value_name("QUEUE=NUMBER")
            .value_parser(queue_number)
            .action(ArgAction::Append)
            .help("Number of a queue; repeat for several [default: from the extensions.conf beside FILE]");
        (
            "queues.conf",
            "Import queues from a CSV file or from Asterisk's queues.conf",
            number,
        )
    };
    let switch =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    command.mut_subcommands(|import| {
        if import.get_name() != "import" {
            return import;
        }
        import
            .about(about)
            .after_help(format!(
                "Example:\n  fed-node {kind} import /etc/asterisk/{file} --dry-run"
            ))
            .mut_arg("file", |arg| {
                arg.help(format!(
                    "CSV file as `export` prints it, or {file}; --update and --details are for {file} only"
                ))
            })
            .arg(&own)
            .arg(switch("update", "Change existing records that have other values"))
            .arg(switch(
                "details",
                "With --dry-run, list every field instead of a summary",
            ))
    })
}

fn queue_number(text: &str) -> Result<(String, String), String> {
    let (queue, number) = text.split_once('=').ok_or("write QUEUE=NUMBER, such as sales=600")?;
    Number::new(number).map_err(|why| why.to_string())?;
    Ok((queue.to_owned(), number.to_owned()))
}

pub(super) async fn run(
    client: &Client,
    schema: &'static Schema,
    path: &Path,
    flags: &Flags,
    intent: Intent,
) -> Outcome {
    let unusable = |why: &str| Failure::usage(format!("{}: {why}; nothing was changed", path.display()));
    let bytes = input::read(path).map_err(|error| unusable(&error.to_string()))?;
    if let Some(source) = Source::detect(schema, path, &bytes).map_err(|why| unusable(&why))? {
        return from_asterisk(client, &source, path, flags, intent).await;
    }
    if flags.details || flags.options != Options::default() {
        return Err(unusable("these options are for Asterisk's files, and this is not one"));
    }
    let plan = plan(
        client,
        schema,
        File {
            path,
            bytes,
            name: None,
        },
        flags.keep_going,
    )
    .await?;
    say(&plan.notes);
    accepted(client, &plan, path, "nothing was changed").await?;
    if intent.dry_run {
        tell(intent.output, plan.differences().collect())?;
    } else {
        let revision = match import::apply(client, &plan, 2).await? {
            Some(revision) => revision,
            None => records::list(client, schema, false)
                .await?
                .iter()
                .map(|record| record.revision)
                .max()
                .unwrap_or(0),
        };
        let text = format!(
            "{} records imported: {}",
            schema.name,
            plan.changes.len() + plan.unchanged
        );
        print(intent.output, &Done { text, revision })?;
    }
    import::complete(&plan, path)
}

/// A file that fits into one transaction has the exit code of that transaction, as `add` and `set` have.
async fn accepted(client: &Client, plan: &Plan, path: &Path, outcome: &str) -> Outcome {
    let Err(failure) = import::accepted(plan, path, outcome) else {
        return Ok(());
    };
    let is_small = failure.exit == Exit::Refused && plan.writes() <= MOST_CHANGES;
    Err(match is_small {
        true => match plan.failure_as_transaction(client).await {
            Some(exact) => Failure {
                message: failure.message,
                ..exact
            },
            None => failure,
        },
        false => failure,
    })
}

async fn from_asterisk(client: &Client, source: &Source, path: &Path, flags: &Flags, intent: Intent) -> Outcome {
    let stopped = |failure: Failure| failure.coded(Code::ImportStopped);
    // The exit code of the failure may promise that nothing was changed.
    let interrupted = |failure: Failure| {
        let text = format!(
            "{}\nthe import is incomplete: run it again to write the rest",
            failure.message
        );
        stopped(Failure::failed(text))
    };
    let mut import = source.plan(client, &flags.options, flags.keep_going).await?;
    let outcome = "nothing was changed; --keep-going imports the others";
    accepted(client, &import.plan, path, outcome).await.map_err(stopped)?;
    if !intent.dry_run {
        import::apply(client, &import.plan, 10).await.map_err(interrupted)?;
    }
    let recordings = import.recordings(client, intent.dry_run).await.map_err(interrupted)?;
    let (plan, failed) = (&import.plan, recordings.as_ref().map_or(0, |counts| counts.failed));
    let [added, changed, _] = plan.counts(|_| true);
    let done = Imported {
        noun: import.noun,
        details: flags.details,
        added,
        changed,
        unchanged: plan.unchanged,
        skipped: import.skipped,
        wrong: plan.problems.len(),
        recordings,
        dry_run: intent.dry_run,
        changes: plan.differences().filter(|_| intent.dry_run).map(Into::into).collect(),
        notes: plan.notes.clone(),
    };
    say(&done.notes);
    print(intent.output, &done)?;
    import::complete(plan, path)?;
    (failed == 0)
        .then_some(())
        .ok_or_else(|| stopped(Failure::failed(INCOMPLETE)))
}

#[derive(Debug, Serialize)]
struct Imported {
    #[serde(skip)]
    noun: &'static str,
    #[serde(skip)]
    details: bool,
    added: usize,
    changed: usize,
    unchanged: usize,
    /// Entries that the federation cannot take.
    skipped: usize,
    /// Entries left out by `--keep-going`.
    wrong: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    recordings: Option<Counts>,
    dry_run: bool,
    /// Only with a dry run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changes: Vec<ChangeView>,
    /// Also printed to stderr.
    notes: Vec<String>,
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
