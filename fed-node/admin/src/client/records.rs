//! Client calls for records of any kind.

use fed_core::command::Expect;
use fed_core::features::blocklist::{Blocklist, BlocklistPart};
use fed_core::kinds::{Body, Kind, Schema};
use fed_node_base::records::shape::{CALLERS, Shape, texts};
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;
use serde::Serialize;
use tonic::{Code, Response, Status};

use super::Client;
use super::pages;

/// A record as a node returned it.
#[derive(Debug, Clone, Serialize)]
pub struct Fetched {
    pub id: String,
    #[serde(flatten)]
    pub body: Body,
    pub revision: u64,
}

impl Fetched {
    pub(crate) fn new(id: &str, body: Body, stamp: Option<pb::Stamp>) -> Self {
        Self {
            id: id.to_owned(),
            body,
            revision: stamp.unwrap_or_default().modified,
        }
    }

    pub fn typed<K: Kind>(self) -> Outcome<K> {
        serde_json::from_value(self.body.into_iter().collect()).map_err(Failure::failed)
    }

    pub fn parse(record: pb::Record) -> Outcome<Self> {
        Ok(Self {
            body: serde_json::from_str(&record.body).map_err(Failure::failed)?,
            revision: record.stamp.unwrap_or_default().modified,
            id: record.id,
        })
    }
}

/// A node that lacks the `Records` service has no records: the federation is below their feature level.
pub async fn get(client: &Client, schema: &Schema, id: &str) -> Outcome<Fetched> {
    get_with(client, schema, id, false).await
}

pub async fn get_with(client: &Client, schema: &Schema, id: &str, with_secrets: bool) -> Outcome<Fetched> {
    let call = |_, consistency| async move {
        let request = pb::GetRecordRequest {
            kind: schema.name.to_owned(),
            id: id.to_owned(),
            consistency,
            with_secrets,
        };
        match client.records.clone().get_record(request).await {
            Err(status) if status.code() == Code::Unimplemented => Err(Status::not_found(UNSUPPORTED)),
            reply => reply,
        }
    };
    let mut record = [Fetched::parse(client.read(call).await?)?];
    join(&mut record, &parts(client, schema).await?);
    let [record] = record;
    Ok(record)
}

/// Every record of a kind. A blocklist comes with the numbers of its parts.
pub async fn list(client: &Client, schema: &Schema, with_secrets: bool) -> Outcome<Vec<Fetched>> {
    let mut records = stored(client, schema, with_secrets).await?;
    join(&mut records, &parts(client, schema).await?);
    Ok(records)
}

/// The parts of all records of a kind. Only blocklists have any.
pub(crate) async fn parts(client: &Client, schema: &Schema) -> Outcome<Vec<Fetched>> {
    if schema.name != Blocklist::NAME {
        return Ok(Vec::new());
    }
    if_known(client, Schema::of::<BlocklistPart>()).await
}

/// The records of a kind; none if the node is of a release that lacks it.
pub(crate) async fn if_known(client: &Client, schema: &Schema) -> Outcome<Vec<Fetched>> {
    match stored(client, schema, false).await {
        Err(failure) if matches!(failure.exit, Exit::NotFound | Exit::Usage) => Ok(Vec::new()),
        records => records,
    }
}

/// Adds the numbers of the parts to their blocklists.
pub(crate) fn join(lists: &mut [Fetched], parts: &[Fetched]) {
    for list in lists.iter_mut().filter(|_| !parts.is_empty()) {
        let own = parts.iter().filter(|part| BlocklistPart::list_of(&part.id) == list.id);
        let callers = Vec::from_iter(
            [&*list]
                .into_iter()
                .chain(own)
                .flat_map(|record| texts(&record.body, CALLERS)),
        );
        list.body.insert(CALLERS.to_owned(), callers.into());
        Shape::of(Blocklist::NAME).sort(&mut list.body);
    }
}

async fn stored(client: &Client, schema: &Schema, with_secrets: bool) -> Outcome<Vec<Fetched>> {
    let call = |_, page: pb::ListRequest| async move {
        let request = pb::ListRecordsRequest {
            kind: schema.name.to_owned(),
            after: page.after,
            limit: page.limit,
            consistency: page.consistency,
            with_secrets,
        };
        match client.records.clone().list_records(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(pb::ListRecordsReply::default())),
            reply => reply,
        }
    };
    let records = pages::all(client, pb::ListRequest::default(), call).await?;
    records.into_iter().map(Fetched::parse).collect()
}

/// Validates a record, which may be a blocklist that needs parts.
pub fn check(schema: &'static Schema, id: &str, body: &Body) -> Outcome {
    let shape = Shape::of(schema.name);
    shape.check_length(body).map_err(Failure::usage)?;
    put(schema, id, &shape.split(id, body).0, None).map(drop)
}

/// A validated put that replaces the record at `revision`, or creates it.
pub fn put(schema: &'static Schema, id: &str, body: &Body, revision: Option<u64>) -> Outcome<pb::record_write::What> {
    let body = serde_json::to_string(body).map_err(Failure::failed)?;
    schema
        .put(id, &body, Expect::Any)
        .map_err(|why| Failure::of(Exit::Usage, &why))?;
    let what = revision.map_or(pb::expect::What::Absent(true), pb::expect::What::Revision);
    Ok(pb::record_write::What::Put(pb::PutRecordRequest {
        kind: schema.name.to_owned(),
        id: id.to_owned(),
        body,
        expect: Some(pb::Expect { what: Some(what) }),
    }))
}

const UNSUPPORTED: &str = "this node's version has no profiles or other record kinds: upgrade every node first";

/// Sends `request`, followed by `records`. With records it is all or nothing; without, any version of a node takes it.
pub async fn write(
    client: &Client,
    request: pb::WriteManyRequest,
    records: Vec<pb::record_write::What>,
) -> Result<Response<pb::WriteManyReply>, Status> {
    if records.is_empty() {
        return client.api.clone().write(request).await;
    }
    let writes = request
        .changes
        .into_iter()
        .map(pb::record_write::What::Change)
        .chain(records);
    let request = pb::WriteRecordsRequest {
        writes: writes.map(|what| pb::RecordWrite { what: Some(what) }).collect(),
        dry_run: request.dry_run,
    };
    match client.records.clone().write_records(request).await {
        Err(status) if status.code() == Code::Unimplemented => Err(Status::failed_precondition(UNSUPPORTED)),
        reply => reply,
    }
}
