//! `<kind> add|set|show|list|remove|import|export` for every kind in [`fed_core::kinds`].

mod args;
mod import;
mod live;

use args::{Edits, RecordArgs, Verb};
pub(in crate::cli) use args::{command, select};
use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, Field, FieldType, Kind, Schema};
use fed_node_admin::client::Client;
use fed_node_admin::client::records::{self, Fetched};
use fed_node_admin::engine::{self, Change};
use fed_node_admin::features::feature_codes;
use fed_node_admin::import::directory::interpret;
use fed_node_admin::import::table;
use fed_node_base::records::shape::Shape;
use fed_node_base::text::abridged;
use fed_node_base::{Failure, Outcome, talk};
use fed_proto::client as pb;
pub(super) use live::warn;

use super::sound;
use crate::cli::change::{Intent, change_with_records, say};
use crate::cli::output::{Rendered, dynamic_table, fields, print};

pub(in crate::cli) async fn run(client: &Client, args: RecordArgs, intent: Intent) -> Outcome {
    let RecordArgs { schema, verb } = args;
    let kind = schema.name;
    let saved = match &verb {
        Verb::Add(id, _) | Verb::Set(id, _) => Some(id.clone()),
        _ => None,
    };
    let (writes, done) = match verb {
        Verb::Add(id, edits) => (
            edited(client, schema, &id, None, &edits, intent).await?,
            format!("{kind} {id} added"),
        ),
        Verb::Set(id, edits) => {
            let stored = records::get(client, schema, &id).await?;
            (
                edited(client, schema, &id, Some(stored), &edits, intent).await?,
                format!("{kind} {id} changed"),
            )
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
        Verb::Import(path, flags) => return import::run(client, schema, &path, &flags, intent).await,
        Verb::Show(id) => {
            let data = records::get(client, schema, &id).await?;
            let (text, data) = (
                detail(schema, &data),
                serde_json::to_value(&data).map_err(Failure::failed)?,
            );
            let mut shown = Rendered { text, data };
            live::add_to(&mut shown, client, schema, &id).await;
            if kind == Phone::NAME {
                super::phone::add_activity(&mut shown, client, &id).await;
            }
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
            let csv = table::write(schema, &data).map_err(Failure::failed)?;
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

/// The writes of `add` or `set`.
async fn edited(
    client: &Client,
    schema: &'static Schema,
    id: &str,
    before: Option<Fetched>,
    edits: &Edits,
    intent: Intent,
) -> Outcome<Vec<pb::record_write::What>> {
    let shape = Shape::of(schema.name);
    let mut body = before.as_ref().map_or(&schema.defaults, |stored| &stored.body).clone();
    edits.apply(schema.fields, &mut body)?;
    interpret(client, shape, &mut body).await?;
    if before.is_none() {
        say(&feature_codes::complete(client, schema, &mut body).await?);
    }
    if let Some(file) = edits.audio_file() {
        sound::upload(client, file, &mut body, intent).await?;
    }
    records::check(schema, id, &body)?;
    let change = Change {
        shape,
        id: shape.canonical_id(id),
        line: 0,
        before,
        after: Some(body),
    };
    engine::writes(client, change).await
}

fn detail(schema: &Schema, record: &Fetched) -> String {
    let entries: Vec<_> = schema
        .fields
        .iter()
        .flat_map(|field| field.entries(&record.body))
        .collect();
    let mut lines = vec![(schema.name, record.id.clone())];
    lines.extend(
        entries
            .iter()
            .map(|(label, value)| (label.as_str(), abridged(value.clone()))),
    );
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
        _ => abridged(value),
    });
    entries.collect::<Vec<_>>().join(" ")
}
