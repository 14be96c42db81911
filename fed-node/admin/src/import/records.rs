//! Plans the import of records of one kind.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::Path;

use fed_core::features::phone::Phone;
use fed_core::kinds::{Kind, REDACTED, Schema};
use fed_node_base::Outcome;
use fed_node_base::config::refuse_open_file;
use fed_node_base::records::fields::spell;
use fed_node_base::records::shape::{CALLERS, Shape, text, texts};

use super::directory::{Directory, numbers_in};
use super::list::List;
use super::table::{self, Rows};
use crate::client::{Client, records};
use crate::engine::{Change, Draft, Plan, Problem};
use crate::features::{self, feature_codes, phone};
use crate::notes::Notes;
use crate::sheet::{Unreadable, input};

/// A table as `export` writes it, or a list as people keep it.
pub struct File<'a> {
    pub path: &'a Path,
    pub bytes: Vec<u8>,
    /// For a record whose id the file lacks [default: the file's name].
    pub name: Option<&'a str>,
}

/// Fields without a column keep their values.
pub async fn plan(client: &Client, schema: &'static Schema, file: File<'_>, keep_going: bool) -> Outcome<Plan> {
    let (shape, path) = (Shape::of(schema.name), file.path);
    let Rows {
        mut rows,
        mut problems,
        mut notes,
        is_list,
    } = match read(client, schema, file).await? {
        Ok(rows) => rows,
        Err(error) => return Draft::unreadable(error.line, error.why).check(client).await,
    };
    let secrets = || schema.fields.iter().filter(|field| field.is_secret());
    let has_secret = rows
        .iter()
        .any(|row| secrets().any(|field| !["", REDACTED].contains(&text(&row.body, field.name))));
    if has_secret && !input::is_stdin(path) {
        notes.extend(refuse_open_file(path).err().map(|why| format!("warning: {why}")));
    }
    // Not a part of a record, if one of its rows is wrong.
    let wrong: HashSet<String> = problems.iter().map(|problem| problem.id.clone()).collect();
    rows.retain(|row| !wrong.contains(&row.id));
    rows.iter_mut().for_each(|row| spell(shape, &mut row.body));
    let numbers = BTreeSet::from_iter(rows.iter_mut().flat_map(|row| numbers_in(shape, &mut row.body)));
    let directory = Directory::of(client, numbers).await?;
    if schema.name == Phone::NAME {
        notes.extend(phone::keep_lock_outs(client, &mut rows).await?);
    }

    let stored = records::list(client, schema, false).await?.into_iter();
    let mut stored: HashMap<_, _> = stored.map(|record| (record.id.clone(), record)).collect();
    let (mut changes, mut unchanged) = (Vec::new(), 0);
    for mut row in rows {
        directory.resolve(shape, &mut row.body);
        let id = shape.canonical_id(&row.id);
        let before = stored.remove(&id);
        let mut body = before.as_ref().map(|stored| stored.body.clone()).unwrap_or_default();
        // A line of a list concerns one DID, and not the others of its route.
        if is_list
            && texts(&row.body, "did")
                .iter()
                .any(|did| texts(&body, "did").contains(did))
        {
            row.body.remove("did");
        }
        body.extend(row.body);
        let checked = records::check(schema, &row.id, &body);
        let change = Change {
            shape,
            id,
            line: row.line,
            before,
            after: Some(shape.complete(body)),
        };
        match checked {
            Err(why) => problems.push(Problem::invalid(row.line, &change.id, why.message)),
            Ok(()) if change.is_restated() => unchanged += 1,
            Ok(()) => changes.push(change),
        }
    }
    notes.extend(side_effects(&changes));
    let plan = Draft {
        changes,
        problems,
        notes,
        keep_going,
        ..Draft::default()
    }
    .check(client)
    .await?;
    Ok(plan.with_unchanged(unchanged))
}

async fn read(client: &Client, schema: &'static Schema, file: File<'_>) -> Outcome<Result<Rows, Unreadable>> {
    let (content, guessed) = match input::decode(file.bytes, None) {
        Ok(decoded) => decoded,
        Err(error) => return Ok(Err(error)),
    };
    let form = features::ALL
        .iter()
        .filter_map(|feature| feature.list.as_ref())
        .find(|form| form.kind == schema.name);
    let rows = match form.map(|form| (form, List::read(form, &content))) {
        Some((form, Ok(Some(list)))) => {
            let stem = file
                .path
                .file_stem()
                .and_then(|stem| stem.to_str())
                .filter(|stem| *stem != "-");
            Ok(Rows {
                is_list: true,
                ..list.rows(client, form, file.name.or(stem)).await?
            })
        }
        Some((_, Err(error))) => Err(error),
        _ => table::read(schema, &content),
    };
    Ok(rows.map(|mut rows| {
        rows.notes.extend(guessed.then(|| input::GUESSED.to_owned()));
        rows
    }))
}

/// What the changes take away, although the file does not say so.
fn side_effects(changes: &[Change]) -> Vec<String> {
    let mut notes = Notes::default();
    for change in changes {
        let (Some(after), before) = (&change.after, change.before.as_ref()) else {
            continue;
        };
        if change.implied_password().is_some() {
            notes.add(
                "warning: a phone gets a random password, which replaces that of the devices",
                text(after, "device"),
            );
        }
        let kept: HashSet<String> = texts(after, CALLERS).into_iter().collect();
        let had = before.map(|stored| texts(&stored.body, CALLERS)).unwrap_or_default();
        if let gone @ 1.. = had.iter().filter(|caller| !kept.contains(*caller)).count() {
            notes.say(&format!(
                "{} {}: {gone} caller(s) that the file lacks are no longer blocked",
                change.shape.name, change.id
            ));
        }
    }
    notes
        .lines()
        .into_iter()
        .chain(changes.iter().filter_map(feature_codes::left_out))
        .collect()
}
