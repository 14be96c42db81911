//! The whole federation as one YAML document.
//!
//! [`yaml`] and [`document`] read a file, [`state`] reads the map, and [`plan`](mod@plan) compares the two.

mod document;
mod export;
mod plan;
mod schema;
mod state;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use fed_core::kinds::{Field, Input};
use fed_node_base::Outcome;
use fed_node_base::config::{read_secret_file, refuse_open_file};
use fed_node_base::datadir::audio::checksum;
use fed_node_base::records::shape::{DEVICE, Shape, USER, text, texts};
use fed_proto::client as pb;

use self::document::{Document, Source};
pub use self::export::Export;
pub use self::schema::schema;
pub use self::state::State;
use crate::client::{Client, sounds};
use crate::engine::{Draft, Plan, Problem};
use crate::features::feature_codes;
use crate::import::directory::{Directory, numbers_in};
use crate::sheet::input;

/// Lines of a file, each with what is wrong there.
type Errors = Vec<(u64, String)>;

/// Plans what differs between a file and the map. A mere comparison needs no more than the role reader.
pub async fn plan(client: &Client, path: &Path, prune: bool, only_compares: bool) -> Outcome<Plan> {
    let mut draft = Draft {
        may_stay_unchecked: only_compares,
        ..Draft::default()
    };
    let (mut document, mut errors) = match load(path, &mut draft.audio_files, &mut draft.notes) {
        Ok(read) => read,
        Err((line, why)) => return Draft::unreadable(line, why).check(client).await,
    };
    resolve_numbers(client, &mut document).await?;
    let entries: usize = document.values().map(|section| section.len()).sum();
    let mut state = state::for_document(client, &document, prune).await?;
    let options = plan::Options {
        prune,
        now: SystemTime::now(),
        random: fed_node_base::text::random(),
    };
    let compared = plan::plan(document, &mut state, &options, &mut errors);
    draft.notes.extend(compared.notes);
    draft
        .notes
        .extend(compared.changes.iter().filter_map(feature_codes::left_out));
    if let count @ 1.. = compared.unnamed {
        draft.notes.push(format!(
            "not in the file, and kept without --prune: {count} object(s) of its sections"
        ));
    }
    draft.problems = errors
        .into_iter()
        .map(|(line, why)| Problem::invalid(line, "", why))
        .collect();
    let plan = Draft {
        changes: compared.changes,
        context: state.context,
        ..draft
    }
    .check(client)
    .await?;
    let [added, changed, _] = plan.counts(|_| true);
    Ok(plan.with_unchanged(entries.saturating_sub(added + changed)))
}

/// Replaces the numbers that stand for users and devices. The file's own users come before the stored ones.
async fn resolve_numbers(client: &Client, document: &mut Document) -> Outcome {
    let section = |name| document.get(name).into_iter().flatten();
    let users = section(USER).map(|(id, user)| pb::User {
        id: id.clone(),
        numbers: texts(&user.body, "numbers"),
        ..pb::User::default()
    });
    let devices = section(DEVICE).map(|(id, device)| pb::Device {
        id: id.clone(),
        user: text(&device.body, "user").to_owned(),
        ..pb::Device::default()
    });
    let (own, devices) = (Directory::new(users, []), Vec::from_iter(devices));
    let ids = Vec::from_iter(section(USER).map(|(id, _)| (id.clone(), id.clone())));
    let mut bodies = Vec::from_iter(
        document
            .iter_mut()
            .flat_map(|(name, entries)| entries.values_mut().map(|entry| (Shape::of(name), &mut entry.body))),
    );
    let numbers = bodies.iter_mut().flat_map(|(shape, body)| numbers_in(shape, body));
    let mut directory = Directory::of(client, numbers.collect()).await?;
    directory.by_number.extend(own.by_number.into_iter().chain(ids));
    for mut device in devices {
        device.user = directory.by_number.get(&device.user).cloned().unwrap_or(device.user);
        directory.add_device(device);
    }
    bodies
        .into_iter()
        .for_each(|(shape, body)| directory.resolve(shape, body));
    Ok(())
}

/// Reads a file and what it references. `audio` receives the path of each audio file by its checksum.
fn load(
    path: &Path,
    audio: &mut HashMap<String, PathBuf>,
    notes: &mut Vec<String>,
) -> Result<(Document, Errors), (u64, String)> {
    let bytes = input::read(path).map_err(|error| (0, error.to_string()))?;
    let (text, guessed) = input::text(&bytes, None).map_err(|error| (0, error.to_string()))?;
    notes.extend(guessed.then(|| input::GUESSED.to_owned()));
    let (folder, mut has_secret) = (path.parent().unwrap_or(Path::new("")), false);
    let mut resolve = |field: &Field, source: Source<'_>| {
        match source {
            Source::Inline(text) => {
                has_secret |= field.is_secret();
                return Ok(text.to_owned());
            }
            _ => input::refuse_upload("env and file")?,
        }
        match source {
            Source::File(name) if field.input == Input::Audio => {
                let file = folder.join(name);
                let id = checksum(&sounds::convert(&file).map_err(|why| format!("{}: {why}", file.display()))?);
                audio.insert(id.clone(), file);
                Ok(id)
            }
            Source::File(name) => read_secret_file(&folder.join(name)).map(|secret| secret.reveal().to_owned()),
            Source::Variable(name) | Source::Inline(name) => {
                let value = std::env::var(name).ok().filter(|value| !value.is_empty());
                value.ok_or_else(|| format!("the environment variable {name:?} is not set"))
            }
        }
    };
    let read = document::read(&yaml::parse(&text)?, &mut resolve);
    if has_secret && !input::is_stdin(path) {
        let why =
            "it holds a secret and is accessible to all users: write {env: NAME} or {file: PATH} in the secret's place";
        refuse_open_file(path).map_err(|_| (0, format!("{why}, or run chmod o-rwx {}", path.display())))?;
    }
    Ok(read)
}

/// The changes, field by field, and their counts.
pub fn listing(changes: &[pb::WouldChange]) -> String {
    let (mut lines, mut counts) = (Vec::new(), [0; 3]);
    for change in changes {
        let kind = ["made", "changed"]
            .iter()
            .position(|kind| *kind == change.kind)
            .unwrap_or(2);
        counts[kind] += 1;
        lines.push(format!("{} {}", ["+", "~", "-"][kind], change.object));
        lines.extend(
            change
                .fields
                .iter()
                .map(|field| match (field.before.as_str(), field.after.as_str()) {
                    ("", after) => format!("    {}: {after}", field.field),
                    (before, "") => format!("    {}: {before} -> (none)", field.field),
                    (before, after) => format!("    {}: {before} -> {after}", field.field),
                }),
        );
    }
    lines.push(match counts {
        [0, 0, 0] => "no changes".to_owned(),
        [add, change, delete] => format!("{add} to add, {change} to change, {delete} to delete"),
    });
    lines.join("\n")
}
