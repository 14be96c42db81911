//! Writes an import in concurrent batches, each user together with its devices.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fed_node_admin::client::ready::wait_for_asterisks;
use fed_node_admin::client::{Client, records};
use fed_node_base::codes::Code;
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use pb::change::What;

use super::batches::batches;
use super::plan::{Plan, device_of};

/// Changes in one call.
const BATCH: usize = 500;
/// The same for calls with records, which are atomic and so must fit into one log entry.
const ATOMIC_BATCH: usize = 100;
/// Calls under way: while one is replicated, the next is read and checked.
const UNDER_WAY: usize = 4;
/// How long it waits, at the end, until the Asterisks have what was written.
const READY: Duration = Duration::from_secs(60);
/// Errors told in full; the rest are counted.
const MOST_ERRORS: usize = 50;

/// Creates the profiles that the devices will refer to.
pub(super) async fn write_profiles(client: &Client, puts: &[pb::record_write::What]) -> Outcome {
    // So many of the largest records fit into a log entry.
    for puts in puts.chunks(16) {
        let reply = records::write(client, pb::WriteManyRequest::default(), puts.to_vec()).await?;
        if let Some(result) = reply.get_ref().results.iter().find(|result| !result.refusal.is_empty()) {
            let text = format!("{}; no user was changed: run the import again", result.refusal);
            return Err(Failure::new(Exit::Refused, text).coded(Code::ImportStopped));
        }
    }
    Ok(())
}

/// Takes away the numbers that change places, then writes what the file says.
pub(super) async fn write_all(client: &Client, mut plan: Plan) -> Outcome<Option<u64>> {
    let ids: Vec<String> = plan
        .releases
        .iter()
        .map(|put| put.user.as_ref().map(|user| user.id.clone()).unwrap_or_default())
        .collect();
    let releases: Vec<pb::Change> = std::mem::take(&mut plan.releases)
        .into_iter()
        .map(|put| pb::Change {
            what: Some(What::PutUser(put)),
        })
        .collect();
    let bar = progress(releases.len() + plan.changes.len() + plan.records.len());
    let revisions = write(client, releases, &plan.records, &bar).await?;
    let mut newest = revisions.iter().copied().max();
    plan.released(&ids.into_iter().zip(revisions).collect());
    newest = newest.max(
        write(client, plan.changes, &plan.records, &bar)
            .await?
            .into_iter()
            .max(),
    );
    bar.finish_and_clear();
    Ok(newest)
}

/// Waits until the Asterisks have what was written, and says how long that took.
pub(super) async fn wait(client: &Client, revision: u64, changed: Vec<String>) {
    let acknowledged = Instant::now();
    let turning = ProgressBar::new_spinner().with_message("waiting for provisioning");
    turning.enable_steady_tick(Duration::from_millis(100));
    let ready = wait_for_asterisks(client, revision, changed, READY).await;
    turning.finish_and_clear();
    if ready && has_no_asterisk(client).await {
        talk!("no node has an Asterisk, so nothing was provisioned");
    } else if ready {
        talk!(
            "provisioned on every Asterisk {:.1} s after the last write",
            acknowledged.elapsed().as_secs_f64()
        );
    }
}

/// Whether every member runs without an Asterisk, by its own report or else by its record. Such nodes are always ready.
async fn has_no_asterisk(client: &Client) -> bool {
    let status = client.api.clone().status(pb::StatusRequest {}).await;
    let without = |member: &pb::Member| {
        member
            .asterisk
            .as_ref()
            .map_or(member.asterisk_version.is_empty(), |asterisk| {
                asterisk.version == "none"
            })
    };
    status.is_ok_and(|status| status.get_ref().members.iter().all(without))
}

/// Writes in batches; the revision of each change.
async fn write(
    client: &Client,
    changes: Vec<pb::Change>,
    companions: &HashMap<String, pb::record_write::What>,
    bar: &ProgressBar,
) -> Outcome<Vec<u64>> {
    let mut written = Vec::with_capacity(changes.len());
    let mut refusals = Vec::new();
    let size = if companions.is_empty() { BATCH } else { ATOMIC_BATCH };
    let mut replies = stream::iter(batches(changes, size))
        .map(|changes| {
            let devices = changes.iter().filter_map(device_of);
            let companions = devices.filter_map(|id| companions.get(id).cloned()).collect();
            let request = pb::WriteManyRequest {
                changes,
                all_or_nothing: false,
                dry_run: false,
            };
            records::write(client, request, companions)
        })
        .buffered(UNDER_WAY);
    while let Some(reply) = replies
        .try_next()
        .await
        .map_err(|status| broke_off(status, written.len()))?
    {
        let results = reply.into_inner().results;
        bar.inc(results.len() as u64);
        for result in results {
            if result.refusal.is_empty() {
                written.push(result.revision);
            } else {
                refusals.push(result.refusal);
            }
        }
    }
    if refusals.is_empty() {
        return Ok(written);
    }
    let count = refusals.len();
    refusals.truncate(MOST_ERRORS);
    let text = format!(
        "{}\n{count} changes were refused, {} were written: the map was changed concurrently; run the import again",
        refusals.join("\n"),
        written.len()
    );
    Err(Failure::new(Exit::Refused, text).coded(Code::ImportStopped))
}

fn broke_off(status: tonic::Status, written: usize) -> Failure {
    let failure = Failure::from(status);
    let text = format!(
        "{}; at least {written} changes had been written: run the import again to write the rest",
        failure.message
    );
    Failure::new(failure.exit, text).coded(failure.code)
}

/// Shown on a terminal only.
fn progress(length: usize) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(length as u64), ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template("{bar:40} {pos}/{len} written, {per_sec}, {eta} left") {
        bar.set_style(style);
    }
    bar
}
