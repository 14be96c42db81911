//! Cuts ordered changes into atomic batches, has a node check all of them, and sends one after another. Every batch
//! leaves a valid map, so an interrupted run can be planned again.

use std::time::Duration;

use fed_core::features::blocklist::Blocklist;
use fed_core::features::phone::Phone;
use fed_core::kinds::Kind;
use fed_node_base::records::MOST_CHANGES;
use fed_node_base::records::shape::{self, DEVICE, SETTING, USER};
use fed_node_base::{Failure, Outcome, codes};
use fed_proto::client as pb;
use fed_proto::client::batches_client::BatchesClient;
use pb::change::What as Plain;
use pb::record_write::What;
use prost::Message;
use tonic::{Code, Status};

use super::{Change, Context, Problem, order};
use crate::client::{Client, records};

/// A batch is one entry of the Raft log, which holds 256 KiB.
const MAX_BYTES: usize = 240 << 10;
/// If there are several batches, one ends at the first chance after this size.
const USUAL_BYTES: usize = 128 << 10;
/// Seconds for which a batch is repeated while the token's rate limit refuses it.
const RATE_LIMIT_WAIT_S: usize = 60;

/// One write of a batch.
#[derive(Debug)]
pub(super) struct Write {
    pub what: What,
    pub(super) id: String,
    line: u64,
}

/// The changes as batches, each of which depends only on itself and on earlier ones.
pub(super) fn plan(changes: &[Change], context: &Context) -> Vec<Vec<Write>> {
    let steps = order::steps(changes);
    let writes = Vec::from_iter(steps.iter().map(|step| write_of(step, context)));
    let sizes = Vec::from_iter(steps.iter().zip(&writes).map(|(step, write)| size(step, write)));
    let usual = if sizes.iter().sum::<usize>() <= MAX_BYTES {
        MAX_BYTES
    } else {
        USUAL_BYTES
    };
    let (mut batches, mut batch) = (Vec::new(), Vec::new());
    let (mut start, mut bytes, mut joined_until) = (0, 0, 0);
    for (at, write) in writes.into_iter().enumerate() {
        let must_cut = bytes + sizes[at] > MAX_BYTES
            || batch.len() == MOST_CHANGES
            || steps[at].after.is_some_and(|earlier| earlier >= start);
        if !batch.is_empty() && (must_cut || (bytes > usual && at > joined_until)) {
            batches.push(std::mem::take(&mut batch));
            (start, bytes) = (at, 0);
        }
        bytes += sizes[at];
        joined_until = joined_until.max(steps[at].joined_until);
        batch.push(write);
    }
    batches.extend((!batch.is_empty()).then_some(batch));
    batches
}

/// An upper bound of its bytes in the log. Secrets grow when they are sealed, and a node adds the put of a
/// phone's device and the deletion of a blocklist's parts.
fn size(step: &order::Step<'_>, write: &Write) -> usize {
    let shape = step.change.shape;
    let is_set = |name| {
        step.body
            .as_ref()
            .is_some_and(|body| !shape::text(body, name).is_empty())
    };
    let secrets = shape
        .fields
        .iter()
        .filter(|field| field.is_secret() && is_set(field.name));
    let request = pb::RecordWrite {
        what: Some(write.what.clone()),
    };
    let implied = match shape.name {
        Phone::NAME => 800,
        Blocklist::NAME if step.body.is_none() => 20_000,
        _ => 0,
    };
    request.encoded_len() + 32 + 200 * secrets.count() + implied
}

fn write_of(step: &order::Step<'_>, context: &Context) -> Write {
    let (shape, id) = (step.change.shape, step.change.id.clone());
    let stored = step
        .change
        .before
        .as_ref()
        .map(|stored| pb::expect::What::Revision(stored.revision));
    let expect = step.is_first.then(|| pb::Expect {
        what: stored.or(Some(pb::expect::What::Absent(true))),
    });
    let plain = |what| What::Change(pb::Change { what: Some(what) });
    let (kind, delete) = (shape.name.to_owned(), pb::DeleteRequest { id: id.clone(), expect });
    let what = match (shape.name, step.body.as_deref()) {
        (SETTING, None) => plain(Plain::DeleteSetting(delete)),
        (USER, None) => plain(Plain::DeleteUser(delete)),
        (DEVICE, None) => plain(Plain::DeleteDevice(delete)),
        (_, None) => What::Delete(pb::DeleteRecordRequest {
            kind,
            id: delete.id,
            expect,
        }),
        (SETTING, Some(body)) => plain(Plain::PutSetting(pb::PutSettingRequest {
            expect,
            ..shape::put_setting(&id, body)
        })),
        (USER, Some(body)) => {
            let user = Some(shape::user(&id, body, |name| context.id_of_node(name).ok()));
            plain(Plain::PutUser(pb::PutUserRequest { user, expect }))
        }
        (DEVICE, Some(body)) => {
            let device = Some(shape::device(&id, body, &context.realm));
            plain(Plain::PutDevice(pb::PutDeviceRequest { device, expect }))
        }
        (_, Some(body)) => {
            let body = serde_json::json!(shape.reduce(body)).to_string();
            What::Put(pb::PutRecordRequest {
                kind,
                id: delete.id,
                body,
                expect,
            })
        }
    };
    Write {
        what,
        id,
        line: step.change.line,
    }
}

fn request(batch: &[Write]) -> pb::WriteRecordsRequest {
    let writes = batch.iter().map(|write| pb::RecordWrite {
        what: Some(write.what.clone()),
    });
    pb::WriteRecordsRequest {
        writes: writes.collect(),
        dry_run: false,
    }
}

/// The writes that a node would refuse. `None` if it is too old to check them.
pub(super) async fn check(client: &Client, batches: &[Vec<Write>]) -> Outcome<Option<Vec<Problem>>> {
    let requests = futures::stream::iter(Vec::from_iter(batches.iter().map(|batch| request(batch))));
    let refused = match BatchesClient::new(client.channel()).check_batches(requests).await {
        Err(status) if status.code() == Code::Unimplemented => return Ok(None),
        reply => reply.map_err(Failure::of_read)?.into_inner().refused,
    };
    let writes = Vec::from_iter(batches.iter().flatten());
    let problem = |refused: pb::RefusedWrite| {
        let write = writes.get(refused.index as usize);
        let (line, id) = write.map_or((0, ""), |write| (write.line, write.id.as_str()));
        Problem::conflict(line, id, refused.reason)
    };
    Ok(Some(refused.into_iter().map(problem).collect()))
}

/// Sends one batch. Every release takes one without records.
pub(super) async fn send(client: &Client, batch: &[Write], dry_run: bool) -> Result<pb::WriteManyReply, Status> {
    let plain = batch.iter().map(|write| match &write.what {
        What::Change(change) => Some(change.clone()),
        _ => None,
    });
    let (changes, records) = match plain.collect() {
        Some(changes) => (changes, Vec::new()),
        None => (Vec::new(), batch.iter().map(|write| write.what.clone()).collect()),
    };
    let request = pb::WriteManyRequest {
        changes,
        all_or_nothing: true,
        dry_run,
    };
    Ok(records::write(client, request, records).await?.into_inner())
}

/// Writes the batches, reports the number of writes after each, and returns the last revision.
pub(super) async fn write(client: &Client, batches: &[Vec<Write>], mut progress: impl FnMut(usize)) -> Outcome<u64> {
    let (mut revision, mut written) = (0, 0);
    for batch in batches {
        let mut waits = 0..RATE_LIMIT_WAIT_S;
        let reply = loop {
            match send(client, batch, false).await {
                Err(status) if status.code() == Code::ResourceExhausted && waits.next().is_some() => {
                    tokio::time::sleep(Duration::from_secs(1)).await
                }
                reply => break reply.map_err(|status| interrupted(status.into(), written))?,
            }
        };
        revision = reply.results.last().map_or(revision, |result| result.revision);
        written += batch.len();
        progress(written);
    }
    Ok(revision)
}

fn interrupted(failure: Failure, written: usize) -> Failure {
    if written == 0 {
        return failure;
    }
    let why = failure.message.trim_end_matches("; nothing was changed");
    let text = format!("{why}; {written} changes had been written: run the command again to write the rest");
    Failure::new(failure.exit, text).coded(codes::Code::ImportStopped)
}
