//! Does what a node asks of its child process for the HTTP API, and returns the reply.

use std::path::Path;
use std::time::Duration;

use fed_core::kinds::{self, Schema};
use fed_node_base::datadir::audio::checksum;
use fed_node_base::job::ImportOptions;
use fed_node_base::records::shape::{CALLERS, USER};
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;

use crate::client::{Client, records};
use crate::configuration::{self, State};
use crate::doctor::{Grade, Report};
use crate::import::{self, asterisk, table, users};
use crate::sheet::input;

/// The node holds the reply in its memory.
const LISTED: usize = 1_000;

fn schema(kind: &str) -> Outcome<&'static Schema> {
    kinds::named(kind).ok_or_else(|| Failure::new(Exit::NotFound, "unknown record kind"))
}

/// The file without secrets. A `kind` of `None` is the whole configuration.
pub async fn export(client: &Client, kind: Option<&str>) -> Outcome<String> {
    Ok(match kind {
        None => State::read(client, false).await?.export(false).yaml + "\n",
        Some(USER) => users::export(client, users::ExportFormat::Csv, false).await?.text,
        Some(kind) => {
            let schema = schema(kind)?;
            table::write(schema, &records::list(client, schema, false).await?).map_err(Failure::failed)?
        }
    })
}

/// Imports the file on stdin.
pub async fn import(client: &Client, kind: Option<&str>, options: &ImportOptions) -> Outcome<pb::ImportReport> {
    let (path, mut report) = (Path::new("-"), pb::ImportReport::default());
    let (plan, [added, changed, deleted]) = match kind {
        Some(USER) => {
            let options = users::Options {
                update: options.update,
                keep_going: options.keep_going,
                ..users::Options::default()
            };
            let import = users::plan(client, path, &options).await?;
            let section = |old: users::OldStanza| pb::OldSection {
                file: old.file,
                line: old.line,
                section: old.section,
                r#type: old.kind,
            };
            if let more @ 1.. = import.disable.len().saturating_sub(LISTED) {
                let note =
                    format!("{more} more sections must be disabled than are listed; `fed-node user import` lists all");
                report.notes.push(note);
            }
            report.disable = import.disable.into_iter().take(LISTED).map(section).collect();
            (import.plan, [import.added, import.changed, 0])
        }
        other => {
            let plan = match other.map(schema).transpose()? {
                None => configuration::plan(client, path, options.prune, false).await?,
                Some(schema) => {
                    let bytes = input::read(path).map_err(Failure::usage)?;
                    // It refuses Asterisk's files, which lead to other files of the server.
                    asterisk::Source::detect(schema, path, &bytes).map_err(Failure::usage)?;
                    let file = import::records::File {
                        path,
                        bytes,
                        name: options.name.as_deref(),
                    };
                    import::records::plan(client, schema, file, options.keep_going).await?
                }
            };
            let counts = plan.counts(|_| true);
            (plan, counts)
        }
    };
    let mut changes = Vec::from_iter(plan.differences());
    // The differences abridge a long list.
    let bodies = plan.changes.iter().flat_map(|change| {
        let before = change.before.as_ref().map(|stored| &stored.body);
        [before, change.after.as_ref()].map(|body| body.and_then(|body| body.get(CALLERS)))
    });
    report.plan = checksum(format!("{changes:?}{:?}", Vec::from_iter(bodies)).as_bytes());
    changes.sort_by_key(|change| change.kind != "deleted");
    changes.truncate(LISTED);
    let is_expected = options.expect.as_ref().is_none_or(|expected| *expected == report.plan);
    report.notes.extend_from_slice(&plan.notes);
    if plan.refusal.is_none() && !options.dry_run {
        if !is_expected {
            let why = "the file would now make other changes than in its dry run; nothing was changed";
            return Err(Failure::new(Exit::Refused, why).coded(fed_node_base::codes::Code::ChangedMeanwhile));
        }
        if let Some(revision) = plan.apply(client, |_| {}).await? {
            report.revision = revision;
            report
                .notes
                .extend(plan.wait(client, revision, Duration::from_secs(2)).await.notes);
        }
    }
    let problems = plan.problems.iter().take(LISTED);
    Ok(pb::ImportReport {
        dry_run: options.dry_run,
        accepted: plan.refusal.is_none(),
        added: added as u64,
        changed: changed as u64,
        deleted: deleted as u64,
        unchanged: plan.unchanged as u64,
        changes,
        problems: problems
            .map(|problem| pb::ImportProblem {
                line: problem.line,
                why: problem.why.clone(),
            })
            .collect(),
        problem_count: plan.problems.len() as u64,
        ..report
    })
}

pub fn doctor(report: Report) -> pb::DoctorReport {
    let name = |grade: Grade| format!("{grade:?}").to_lowercase();
    let findings = report.checks.into_iter().map(|row| pb::DoctorFinding {
        check: row.check.to_owned(),
        grade: name(row.grade),
        seen: row.seen,
        why: row.why.to_owned(),
        mend: row.mend,
    });
    pb::DoctorReport {
        worst: name(report.worst),
        checks: findings.collect(),
    }
}
