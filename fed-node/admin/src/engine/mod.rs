//! Writes any number of changes: orders them, cuts them into atomic batches, has a node check all of them, and then
//! sends one after another. Every batch leaves a valid map, so an interrupted run can be planned again.

mod order;
#[cfg(test)]
mod tests;

use std::time::Duration;

use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, Kind};
use fed_node_base::records::shape::{self, DEVICE, SETTING, Shape, USER};
use fed_node_base::records::{MOST_CHANGES, diff};
use fed_node_base::{Exit, Failure, Outcome, codes};
use fed_proto::client as pb;
use fed_proto::client::batches_client::BatchesClient;
use pb::change::What as Plain;
use pb::record_write::What;
use prost::Message;
use tonic::Code;

use super::client::Client;
use crate::client::nodes::id_of_node;
use crate::client::ready::wait_for_asterisks;
use crate::client::records::Fetched;

/// A batch is one entry of the Raft log, which holds 256 KiB.
const MAX_BYTES: usize = 240 << 10;
/// If there are several batches, one ends at the first chance after this size.
const USUAL_BYTES: usize = 128 << 10;
/// Errors that are shown.
const MOST_ERRORS: usize = 50;
/// Seconds for which a batch is repeated while the token's rate limit refuses it.
const RATE_LIMIT_WAIT_S: usize = 60;

/// What becomes of one setting, user, device or record.
#[derive(Debug, Clone)]
pub struct Change {
    pub shape: &'static Shape,
    pub id: String,
    /// Its line in the file; 0 if it has none.
    pub line: u64,
    pub before: Option<Fetched>,
    /// Every field; `None` deletes it.
    pub after: Option<Body>,
}

impl Change {
    pub fn difference(&self) -> pb::WouldChange {
        let before = self.before.as_ref().map(|stored| &stored.body);
        let new = self
            .after
            .as_ref()
            .filter(|_| before.is_none())
            .map(|body| self.shape.reduce(body));
        let object = format!("{} {}", self.shape.name, self.id);
        let mut change = diff::bodies(object, self.shape.fields, before, new.as_ref().or(self.after.as_ref()));
        for field in change.fields.iter_mut().filter(|field| field.field == "md5 ha1") {
            "password".clone_into(&mut field.field);
        }
        change.fields.extend(self.implied_password());
        change
    }

    /// A node gives a phone that needs a password a random one, which is then also that of its device.
    fn implied_password(&self) -> Option<pb::FieldChange> {
        let body = self.after.as_ref().filter(|_| self.shape.name == Phone::NAME)?;
        let phone: Phone = serde_json::from_value(serde_json::json!(self.shape.reduce(body))).ok()?;
        (phone.needs_password() && phone.password.is_none()).then(|| pb::FieldChange {
            field: "password".to_owned(),
            before: String::new(),
            after: format!("a random one, which replaces that of device {}", phone.device),
        })
    }
}

/// What users and devices are converted with.
#[derive(Debug, Default)]
pub struct Context {
    pub nodes: Vec<pb::Node>,
    pub realm: String,
}

impl Context {
    /// A number stands for itself, because a user may still prefer a node that has left.
    pub fn id_of_node(&self, name: &str) -> Result<u64, String> {
        id_of_node(&self.nodes, name).or_else(|why| name.parse().map_err(|_| why))
    }
}

/// One write of a batch.
#[derive(Debug)]
pub struct Write {
    pub what: What,
    id: String,
    line: u64,
}

/// The changes as batches, each of which depends only on itself and on earlier ones.
pub fn plan(changes: &[Change], context: &Context) -> Vec<Vec<Write>> {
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

/// An upper bound of its bytes in the log. Secrets grow when they are sealed, and a node completes a phone and adds
/// the put of its device.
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
    request.encoded_len() + 32 + 200 * secrets.count() + if shape.name == Phone::NAME { 800 } else { 0 }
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

/// The errors of a file, each with its line or 0.
pub fn failure(exit: Exit, file: &str, mut errors: Vec<(u64, String)>) -> Failure {
    errors.sort();
    let shown = errors.iter().take(MOST_ERRORS).map(|(line, why)| match line {
        0 => format!("{file}: {why}"),
        _ => format!("{file}: line {line}: {why}"),
    });
    let mut lines = Vec::from_iter(shown);
    lines.extend((errors.len() > MOST_ERRORS).then(|| format!("and {} more", errors.len() - MOST_ERRORS)));
    Failure::new(exit, format!("{}\nnothing was changed", lines.join("\n")))
}

/// Fails with the line of each write that a node would refuse.
pub async fn check(client: &Client, file: &str, batches: &[Vec<Write>]) -> Outcome {
    let requests = futures::stream::iter(Vec::from_iter(batches.iter().map(|batch| request(batch))));
    let reply = BatchesClient::new(client.channel())
        .check_batches(requests)
        .await
        .map_err(Failure::of_read)?;
    let lines = Vec::from_iter(batches.iter().flatten().map(|write| write.line));
    let refused = reply.into_inner().refused.into_iter();
    let errors =
        Vec::from_iter(refused.map(|write| (lines.get(write.index as usize).copied().unwrap_or(0), write.reason)));
    match errors.is_empty() {
        true => Ok(()),
        false => Err(failure(Exit::Refused, file, errors)),
    }
}

/// Writes the batches, waits until the Asterisks have them, and returns the last revision.
pub async fn write(client: &Client, batches: &[Vec<Write>]) -> Outcome<u64> {
    let (mut revision, mut written) = (0, 0);
    for batch in batches {
        let mut waits = 0..RATE_LIMIT_WAIT_S;
        let reply = loop {
            match client.records.clone().write_records(request(batch)).await {
                Err(status) if status.code() == Code::ResourceExhausted && waits.next().is_some() => {
                    tokio::time::sleep(Duration::from_secs(1)).await
                }
                reply => break reply.map_err(|status| interrupted(status.into(), written))?,
            }
        };
        revision = reply
            .into_inner()
            .results
            .last()
            .map_or(revision, |result| result.revision);
        written += batch.len();
    }
    let mut ids = Vec::from_iter(batches.iter().flatten().map(|write| write.id.clone()));
    ids.sort_unstable();
    ids.dedup();
    let timeout = Duration::from_millis(2_000 + 5 * written as u64).min(Duration::from_secs(60));
    wait_for_asterisks(client, revision, ids, timeout).await;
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
