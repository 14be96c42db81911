//! `<kind> add|set|show|list|remove|import|export` for every kind in [`fed_core::kinds`].

mod args;
mod import;
mod listing;
mod live;
mod mailboxes;

use args::{Edits, RecordArgs, Verb};
pub(in crate::cli) use args::{command, select};
use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, Kind, Schema};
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
use crate::cli::output::{Rendered, fields, print};

pub(in crate::cli) async fn run(client: &Client, args: RecordArgs, intent: Intent) -> Outcome {
    let RecordArgs { schema, verb } = args;
    let kind = schema.name;
    let saved = match &verb {
        Verb::Add(id, _) | Verb::Set(id, _) => Some(id.clone()),
        _ => None,
    };
    let (writes, done) = match verb {
        Verb::Add(id, edits) => {
            let mut body = edited(client, schema, schema.defaults.clone(), &edits).await?;
            say(&feature_codes::complete(client, schema, &mut body).await?);
            (
                writes(client, schema, &id, None, body, &edits, intent).await?,
                format!("{kind} {id} added"),
            )
        }
        Verb::Set(id, edits) => {
            let stored = mailboxes::stored(client, schema, &id).await?;
            let body = stored.as_ref().map_or(&schema.defaults, |stored| &stored.body);
            let body = edited(client, schema, body.clone(), &edits).await?;
            (
                writes(client, schema, &id, stored, body, &edits, intent).await?,
                format!("{kind} {id} changed"),
            )
        }
        Verb::Remove(id) => {
            mailboxes::before_removal(client, schema, &id).await?;
            intent.confirm(&format!("Remove {kind} {id}?"))?;
            (vec![deletion(schema, &id)], format!("{kind} {id} removed"))
        }
        Verb::Import(path, flags) => return import::run(client, schema, &path, &flags, intent).await,
        Verb::Show(id) => {
            let stored = mailboxes::stored(client, schema, &id).await?;
            let data = stored.unwrap_or_else(|| mailboxes::with_defaults(&id));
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
            let mut data = records::list(client, schema, false).await?;
            mailboxes::complete(client, schema, &mut data).await?;
            let text = listing::table(schema, &data, live::states(client, schema, intent.output).await);
            return print(intent.output, &Rendered { text, data });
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

fn deletion(schema: &Schema, id: &str) -> pb::record_write::What {
    pb::record_write::What::Delete(pb::DeleteRecordRequest {
        kind: schema.name.to_owned(),
        id: id.to_owned(),
        expect: None,
    })
}

async fn edited(client: &Client, schema: &'static Schema, mut body: Body, edits: &Edits) -> Outcome<Body> {
    edits.apply(schema.fields, &mut body)?;
    interpret(client, Shape::of(schema.name), &mut body).await?;
    Ok(body)
}

/// The writes that store `body`, after the upload of its audio.
async fn writes(
    client: &Client,
    schema: &'static Schema,
    id: &str,
    before: Option<Fetched>,
    mut body: Body,
    edits: &Edits,
    intent: Intent,
) -> Outcome<Vec<pb::record_write::What>> {
    let shape = Shape::of(schema.name);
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
