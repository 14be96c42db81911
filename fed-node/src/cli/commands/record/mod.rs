//! `<kind> add|set|show|list|remove|import|export` for every kind in [`fed_core::kinds`].

mod args;
pub(super) mod codes;
mod file;
mod live;

use std::collections::HashMap;
use std::path::Path;

use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, Field, FieldType, Kind, Schema};
use fed_proto::client as pb;

use args::{RecordArgs, Verb};
pub(crate) use args::{command, parse};
pub(super) use live::warn;

use super::{applications, phone, sound};
use crate::cli::change::{Intent, change_with_records, tell};
use crate::cli::output::{Rendered, dynamic_table, fields, print};
use crate::cli::views::Done;
use fed_node_admin::client::Client;
use fed_node_admin::client::records::{self, Fetched};
use fed_node_admin::engine as batches;
use fed_node_admin::engine::Change;
use fed_node_admin::sheet::input;
use fed_node_base::codes::Code;
use fed_node_base::config::refuse_open_file;
use fed_node_base::records::MOST_CHANGES;
use fed_node_base::records::shape::Shape;
use fed_node_base::talk;
use fed_node_base::{Failure, Outcome};

pub(crate) async fn record(client: &Client, args: RecordArgs, intent: Intent) -> Outcome {
    let RecordArgs { schema, verb } = args;
    let kind = schema.name;
    let saved = match &verb {
        Verb::Add(id, _) | Verb::Set(id, _) => Some(id.clone()),
        Verb::Import(..) => Some(String::new()),
        _ => None,
    };
    let (writes, done) = match verb {
        Verb::Add(id, edits) => {
            let mut body = schema.defaults.clone();
            edits.apply(schema.fields, &mut body)?;
            codes::complete(client, schema, &mut body).await?;
            if let Some(file) = edits.audio_file() {
                sound::upload(client, file, &mut body, intent).await?;
            }
            (
                vec![records::put(schema, &id, &body, None)?],
                format!("{kind} {id} added"),
            )
        }
        Verb::Set(id, edits) => {
            let mut stored = records::get(client, schema, &id).await?;
            edits.apply(schema.fields, &mut stored.body)?;
            if let Some(file) = edits.audio_file() {
                sound::upload(client, file, &mut stored.body, intent).await?;
            }
            let put = records::put(schema, &id, &stored.body, Some(stored.revision))?;
            (vec![put], format!("{kind} {id} changed"))
        }
        Verb::Remove(id) => {
            intent.confirm(&format!("Remove {kind} {id}?"))?;
            let done = format!("{kind} {id} removed");
            let delete = pb::DeleteRecordRequest {
                kind: kind.to_owned(),
                id,
                expect: None,
            };
            (vec![pb::record_write::What::Delete(delete)], done)
        }
        Verb::Import(path, flags) => {
            let bytes = input::read(&path).map_err(|error| unusable(&path, &error.to_string()))?;
            let source = applications::Source::detect(schema, &path, &bytes).map_err(|why| unusable(&path, &why))?;
            if let Some(source) = source {
                return applications::import(client, &source, &flags, intent).await;
            }
            if flags != applications::Flags::default() {
                return Err(unusable(
                    &path,
                    "these options are for Asterisk's files, and this is not one",
                ));
            }
            let changes = import(client, schema, &path, &bytes).await?;
            for note in changes.iter().filter_map(codes::left_out) {
                talk!("{note}");
            }
            let done = format!("{kind} records imported: {}", changes.len());
            if changes.len() <= MOST_CHANGES {
                let planned = batches::plan(&changes, &batches::Context::default());
                let writes = planned.into_iter().flatten().map(|write| write.what).collect();
                match change_with_records(client, intent, Vec::new(), writes, done.clone()).await {
                    Err(failure) if failure.code == Code::TooLarge => {}
                    written => return written,
                }
            }
            return import_in_batches(client, &path, changes, done, intent).await;
        }
        Verb::Show(id) => {
            let data = records::get(client, schema, &id).await?;
            let (text, data) = (
                detail(schema, &data),
                serde_json::to_value(&data).map_err(Failure::failed)?,
            );
            let mut shown = Rendered { text, data };
            live::add_to(&mut shown, client, schema, &id).await;
            return print(intent.output, &shown);
        }
        Verb::List => {
            let data = records::list(client, schema, false).await?;
            return print(
                intent.output,
                &Rendered {
                    text: listing(schema, &data),
                    data,
                },
            );
        }
        Verb::Export { with_secrets } => {
            let data = records::list(client, schema, with_secrets).await?;
            if with_secrets {
                talk!("the output contains secrets in clear text: keep it private");
            }
            let csv = file::write(schema, &data).map_err(Failure::failed)?;
            let text = csv.trim_end_matches('\n').to_owned();
            return print(intent.output, &Rendered { text, data });
        }
    };
    change_with_records(client, intent, Vec::new(), writes, done).await?;
    if let Some(id) = saved.filter(|_| !intent.dry_run) {
        warn(client, kind, &id).await;
    }
    Ok(())
}

fn unusable(path: &Path, why: &str) -> Failure {
    Failure::usage(format!("{}: {why}; nothing was changed", path.display()))
}

async fn import(client: &Client, schema: &'static Schema, path: &Path, bytes: &[u8]) -> Outcome<Vec<Change>> {
    let invalid = |why: String| unusable(path, &why);
    if schema.has_secrets() && !input::is_stdin(path) {
        refuse_open_file(path).map_err(Failure::usage)?;
    }
    let (mut rows, mut notes) = file::read(schema, bytes).map_err(|error| invalid(error.to_string()))?;
    let shape = Shape::of(schema.name);
    if schema.name == Phone::NAME && rows.iter().any(|row| phone::admitting(&row.body).next().is_some()) {
        let phones = records::list(client, schema, true).await?.into_iter();
        let phones: HashMap<_, _> = phones.map(|phone| (phone.id, phone.body)).collect();
        for row in &mut rows {
            if let Some((mac, stored)) = phones.get_key_value(&shape.canonical_id(&row.id)) {
                notes.extend(phone::keep_locked_out(mac, &mut row.body, stored));
            }
        }
    }
    for note in notes {
        talk!("{note}");
    }
    let stored = records::list(client, schema, false).await?.into_iter();
    let mut stored: HashMap<_, _> = stored.map(|record| (record.id.clone(), record)).collect();
    let changes = rows.into_iter().map(|row| {
        let id = shape.canonical_id(&row.id);
        let before = stored.remove(&id);
        let mut body = before.as_ref().map(|stored| stored.body.clone()).unwrap_or_default();
        body.extend(row.body);
        records::put(schema, &row.id, &body, None)
            .map_err(|why| invalid(format!("line {}: {}", row.line, why.message)))?;
        Ok(Change {
            shape,
            id,
            line: row.line,
            before,
            after: Some(shape.complete(body)),
        })
    });
    changes.collect()
}

/// For more rows than one transaction holds. All are checked first, and those that change nothing are left out.
async fn import_in_batches(
    client: &Client,
    path: &Path,
    mut changes: Vec<Change>,
    text: String,
    intent: Intent,
) -> Outcome {
    changes.retain(|change| change.after.as_ref() != change.before.as_ref().map(|stored| &stored.body));
    let planned = batches::plan(&changes, &batches::Context::default());
    batches::check(client, &path.display().to_string(), &planned).await?;
    if intent.dry_run {
        return tell(intent.output, changes.iter().map(Change::difference).collect());
    }
    let revision = batches::write(client, &planned).await?;
    print(intent.output, &Done { text, revision })
}

fn detail(schema: &Schema, record: &Fetched) -> String {
    let entries: Vec<_> = schema
        .fields
        .iter()
        .flat_map(|field| field.entries(&record.body))
        .collect();
    let mut lines = vec![(schema.name, record.id.clone())];
    lines.extend(entries.iter().map(|(label, value)| (label.as_str(), value.clone())));
    lines.push(("revision", record.revision.to_string()));
    fields(&lines)
}

fn listing(schema: &Schema, records: &[Fetched]) -> String {
    let first = schema.owner.map_or(schema.name, |owner| owner.name());
    let names = [first].into_iter().chain(schema.fields.iter().map(|field| field.name));
    let head = names.map(|name| name.replace('_', " ").to_uppercase());
    let rows = records.iter().map(|record| {
        let cells = schema.fields.iter().map(|field| cell(field, &record.body));
        [record.id.clone()].into_iter().chain(cells).collect()
    });
    dynamic_table(head.collect(), rows.collect())
}

fn cell(field: &Field, body: &Body) -> String {
    let entries = field.entries(body).into_iter().map(|(key, value)| match field.ty {
        FieldType::Map => format!("{key}={value}"),
        _ => value,
    });
    entries.collect::<Vec<_>>().join(" ")
}
