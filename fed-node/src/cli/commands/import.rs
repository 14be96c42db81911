//! What all imports share on the command line: applying a plan, and reporting its problems.

use std::path::Path;
use std::time::Duration;

use fed_node_admin::client::Client;
use fed_node_admin::engine::{Plan, Problem};
use fed_node_admin::sheet::input;
use fed_node_base::codes::Code;
use fed_node_base::{Exit, Failure, Outcome};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::cli::change::say;

/// Problems that are shown.
const MOST_PROBLEMS: usize = 50;

/// Writes the plan, with a progress bar on a terminal. Returns the last revision; `None` if there was nothing to write.
pub(super) async fn write(client: &Client, plan: &Plan) -> Outcome<Option<u64>> {
    let bar = ProgressBar::with_draw_target(Some(plan.writes() as u64), ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template("{bar:40} {pos}/{len} written, {per_sec}, {eta} left") {
        bar.set_style(style);
    }
    let written = plan.apply(client, |count| bar.set_position(count as u64)).await;
    bar.finish_and_clear();
    written
}

/// As [`write`](fn@write), and waits for the Asterisks.
pub(super) async fn apply(client: &Client, plan: &Plan, least_wait_s: u64) -> Outcome<Option<u64>> {
    let revision = write(client, plan).await?;
    if let Some(revision) = revision {
        say(&plan
            .wait(client, revision, Duration::from_secs(least_wait_s))
            .await
            .notes);
    }
    Ok(revision)
}

/// Fails with the problems if they prevent the import.
pub(super) fn accepted(plan: &Plan, file: &Path, outcome: &str) -> Outcome {
    plan.refusal
        .map_or(Ok(()), |exit| Err(failure(exit, file, &plan.problems, outcome)))
}

/// Fails with the problems for which `--keep-going` has left entries out.
pub(super) fn complete(plan: &Plan, file: &Path) -> Outcome {
    match plan.problems.is_empty() {
        true => Ok(()),
        false => Err(failure(Exit::Failed, file, &plan.problems, INCOMPLETE).coded(Code::ImportStopped)),
    }
}

pub(super) const INCOMPLETE: &str = "the import is incomplete: see the lines above";

fn failure(exit: Exit, file: &Path, problems: &[Problem], outcome: &str) -> Failure {
    let file = if input::is_stdin(file) {
        Path::new("stdin")
    } else {
        file
    }
    .display();
    let shown = problems
        .iter()
        .take(MOST_PROBLEMS)
        .map(|Problem { line, why, .. }| match line {
            0 => format!("{file}: {why}"),
            _ => format!("{file}: line {line}: {why}"),
        });
    let mut lines = Vec::from_iter(shown);
    lines.extend((problems.len() > MOST_PROBLEMS).then(|| format!("and {} more", problems.len() - MOST_PROBLEMS)));
    Failure::new(exit, format!("{}\n{outcome}", lines.join("\n")))
}
