//! Service methods for the records of [`fed_core::kinds`]. Only [`blocklists`] are a special case.

use fed_core::command::Command;
use fed_core::features::blocklist::Blocklist;
use fed_core::kinds::{self, Body, Kind, Owner, RecordCommand, Schema};
use fed_core::kv::StoreError;
use fed_core::machine::Machine;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::Record;
use fed_node_base::records::convert;
use fed_proto::client as pb;
use fed_raft::ProposeError;
use pb::record_write::What;

use super::blocklists;
use super::changes::{self, Mode};
use super::lookup::{found, page};
use super::read::Reader;
use super::write;
use crate::service::auth::rules;
use crate::service::error::{damaged, not_proposed, refused};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

/// A page of blocklists ends before it has more bytes. gRPC clients accept 4 MiB by default.
const PAGE_BYTES: usize = 3 << 20;

impl ApiService {
    pub(crate) async fn list_kinds(
        &self,
        caller: &Caller,
        request: pb::ListKindsRequest,
    ) -> ServiceResult<pb::ListKindsReply> {
        let run = self.read(request.consistency, false, |reader| {
            let readable = kinds::all()
                .iter()
                .filter(|schema| caller.role.holds(schema.access.read));
            Ok(pb::ListKindsReply {
                kinds: readable
                    .map(|schema| describe(schema, &reader.view))
                    .collect::<Result<_, _>>()?,
                freshness: Some(reader.freshness),
            })
        });
        self.call(caller, "ListKinds", run).await
    }

    pub(crate) async fn get_record(&self, caller: &Caller, request: pb::GetRecordRequest) -> ServiceResult<pb::Record> {
        let run = async {
            let schema = self.readable(caller, &request.kind, request.with_secrets)?;
            let id = schema.reference(&request.id).map_err(|why| refused(&why))?.id;
            let record = self.read(request.consistency, request.with_secrets, |reader| {
                let stored = reader.view.record_body(schema, &id)?;
                stored
                    .map(|stored| record_out(reader, schema, id.clone(), stored))
                    .transpose()
            });
            found(schema.name, &request.id, record.await?)
        };
        self.call(caller, "GetRecord", run).await
    }

    pub(crate) async fn list_records(
        &self,
        caller: &Caller,
        request: pb::ListRecordsRequest,
    ) -> ServiceResult<pb::ListRecordsReply> {
        let run = async {
            let schema = self.readable(caller, &request.kind, request.with_secrets)?;
            let limit = page(request.limit);
            let reply = self.read_many(request.consistency, request.with_secrets, |reader| {
                let (mut records, mut bytes, mut is_full) = (Vec::<pb::Record>::new(), 0, false);
                for (id, stored) in reader.view.record_bodies(schema, &request.after, limit)? {
                    let record = record_out(reader, schema, id, stored)?;
                    bytes += record.body.len();
                    is_full = schema.name == Blocklist::NAME && bytes > PAGE_BYTES && !records.is_empty();
                    if is_full {
                        break;
                    }
                    records.push(record);
                }
                let last = records.last().filter(|_| is_full || records.len() == limit);
                let next = last.map(|last| last.id.clone()).unwrap_or_default();
                Ok(pb::ListRecordsReply {
                    records,
                    next,
                    freshness: Some(reader.freshness),
                })
            });
            reply.await
        };
        self.call(caller, "ListRecords", run).await
    }

    pub(crate) async fn put_record(
        &self,
        caller: &Caller,
        mut request: pb::PutRecordRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            let parts = self.split_blocklist(&mut request, false).await?;
            let own = command(caller, Some(What::Put(request)))?;
            self.propose_all(caller, [own].into_iter().chain(parts).collect()).await
        };
        self.call(caller, "PutRecord", run).await
    }

    pub(crate) async fn delete_record(
        &self,
        caller: &Caller,
        request: pb::DeleteRecordRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            self.propose(caller, command(caller, Some(What::Delete(request)))?)
                .await
        };
        self.call(caller, "DeleteRecord", run).await
    }

    pub(crate) async fn write_records(
        &self,
        caller: &Caller,
        request: pb::WriteRecordsRequest,
    ) -> ServiceResult<pb::WriteManyReply> {
        let run = async {
            changes::charge(caller, request.writes.len())?;
            let (count, mut commands, mut parts) = (request.writes.len(), Vec::new(), Vec::new());
            for mut write in request.writes {
                if let Some(What::Put(put)) = &mut write.what {
                    parts.extend(self.split_blocklist(put, true).await?);
                }
                commands.push(command(caller, write.what)?);
            }
            commands.extend(parts);
            if request.dry_run {
                return self.write_commands(caller, commands, Mode::DryRun).await;
            }
            let uploaded = self.uploaded_messages(&commands);
            let mut reply = self.write_commands(caller, commands, Mode::Atomic).await?;
            reply.results.truncate(count);
            for (id, message) in &uploaded {
                self.deliver_uploaded(id, message).await?;
            }
            Ok(reply)
        };
        self.call(caller, "WriteRecords", run).await
    }

    /// Fills in the secrets that a record command keeps, and the defaults of a new record. Also checks its feature
    /// level, which a dry run would miss.
    pub(super) fn complete_record(&self, command: &mut Command, view: &MapView<'_>) -> ServiceResult<()> {
        let Some(mut put) = RecordCommand::of(command) else {
            return Ok(());
        };
        let (needed, current) = (FederationMap.level_of(command), self.0.cluster.feature_level());
        if needed > current {
            return Err(not_proposed(&ProposeError::FeatureLevel { needed, current }));
        }
        let stored = view
            .record_body(put.schema, &put.record.id)
            .map_err(|error| damaged(&error))?;
        if stored.is_none() {
            put.complete_new(current);
        }
        put.resolve_deadlines(std::time::SystemTime::now());
        put.keep_secrets(stored.as_ref()).map_err(|why| refused(&why))?;
        *command = put.into();
        Ok(())
    }

    pub(super) fn readable(&self, caller: &Caller, kind: &str, with_secrets: bool) -> ServiceResult<&'static Schema> {
        let schema = schema(kind)?;
        caller.needs(schema.access.read, &format!("reading {kind} records"))?;
        self.may_see(caller, with_secrets && schema.has_secrets())?;
        Ok(schema)
    }
}

fn schema(kind: &str) -> ServiceResult<&'static Schema> {
    kinds::named(kind).ok_or_else(|| {
        let names: Vec<_> = kinds::all().iter().map(|schema| schema.name).collect();
        ServiceError::invalid_argument(format!("unknown record kind; this node has {}", names.join(", ")))
    })
}

/// Authorizes and validates one write.
pub(super) fn command(caller: &Caller, write: Option<What>) -> ServiceResult<Command> {
    let writable = |kind: &str| {
        let schema = schema(kind)?;
        caller
            .needs(schema.access.write, &format!("changing {kind} records"))
            .map(|()| schema)
    };
    let command = match write.ok_or(convert::BadRequest::Missing("write"))? {
        What::Put(put) => writable(&put.kind)?.put(&put.id, &put.body, convert::expect(put.expect)),
        What::Delete(delete) => writable(&delete.kind)?.delete(&delete.id, convert::expect(delete.expect)),
        What::Change(change) => {
            caller.needs(rules::of_change(&change), "one of these changes")?;
            return Ok(write::command(change)?);
        }
    };
    command.map(Into::into).map_err(|why| refused(&why))
}

impl Reader<'_> {
    pub fn records(&self, schema: &Schema, after: &str, limit: usize) -> Result<Vec<pb::Record>, StoreError> {
        let stored = self.view.record_bodies(schema, after, limit)?.into_iter();
        stored
            .map(|(id, stored)| record_out(self, schema, id, stored))
            .collect()
    }
}

fn record_out(
    reader: &Reader<'_>,
    schema: &Schema,
    id: String,
    stored: Record<Body>,
) -> Result<pb::Record, StoreError> {
    let mut body = schema.defaults.clone();
    body.extend(stored.value);
    blocklists::join(&reader.view, schema.name, &id, &mut body)?;
    if reader.with_credentials {
        reader.view.open_secrets(schema, &id, &mut body)?;
    } else {
        schema.redact(&mut body);
    }
    Ok(pb::Record {
        kind: schema.name.to_owned(),
        id,
        body: serde_json::json!(body).to_string(),
        stamp: Some(pb::Stamp {
            created: stored.created.0,
            modified: stored.modified.0,
        }),
        freshness: Some(reader.freshness),
    })
}

fn describe(schema: &Schema, view: &MapView<'_>) -> Result<pb::RecordKind, StoreError> {
    let fields = schema.fields.iter().map(|field| pb::RecordField {
        name: field.name.to_owned(),
        r#type: field.ty.name().to_owned(),
        default: schema.defaults[field.name].to_string(),
        help: field.help.to_owned(),
        secret: field.is_secret(),
        feature_level: field.level,
    });
    Ok(pb::RecordKind {
        name: schema.name.to_owned(),
        help: schema.help.to_owned(),
        read_role: schema.access.read.to_string(),
        write_role: schema.access.write.to_string(),
        owner: schema.owner.map_or("", Owner::name).to_owned(),
        fields: fields.collect(),
        example: schema.example.to_owned(),
        count: view.record_count(schema)?,
    })
}
