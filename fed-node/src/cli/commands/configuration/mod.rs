//! `config export|diff|apply|schema`: the whole federation as one YAML document.
//!
//! [`yaml`] and [`document`] read a file, [`state`] reads the map, and [`plan`] compares the two.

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

use clap::{Args, Command, Subcommand};
use fed_core::kinds::{Field, Input, Kind, Sound};
use fed_node_admin::client::sounds;
use fed_proto::client as pb;
use serde_json::json;

use self::document::{Document, Source};
pub(crate) use self::export::offline as export_offline;
use super::{record, sound};
use crate::cli::output::Rendered;
use crate::cli::{ChangeView, Intent, Output, emit, print};
use fed_node_admin::client::Client;
use fed_node_admin::engine as batches;
use fed_node_admin::engine::Change;
use fed_node_admin::sheet::input;
use fed_node_base::config::{read_secret_file, refuse_open_file};
use fed_node_base::datadir::audio::checksum;
use fed_node_base::records::diff;
use fed_node_base::records::shape::text;
use fed_node_base::talk;
use fed_node_base::{Exit, Failure, Outcome};
use fed_node_daemon::service::records::phones;

/// Lines of a file, each with what is wrong there.
type Errors = Vec<(u64, String)>;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    #[command(flatten)]
    AtNode(NodeCommand),
    /// Print the JSON Schema of the file
    Schema,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Print the settings, users, devices and records as YAML
    Export(export::ExportArgs),
    /// Show what `config apply` would change; exits with 7 if anything would
    Diff(FileArgs),
    /// Check the whole file, then add and change what differs
    Apply(FileArgs),
}

#[derive(Debug, Args)]
pub(crate) struct FileArgs {
    /// YAML file as `config export` prints it; - for stdin
    file: PathBuf,
    /// Also delete what is not in the file
    #[arg(long)]
    prune: bool,
}

pub(crate) fn command() -> Command {
    ConfigCommand::augment_subcommands(Command::new("config"))
        .about("Export, compare and apply the whole configuration as one YAML file")
        .subcommand_required(true)
        .arg_required_else_help(true)
}

pub(crate) fn print_schema() -> Outcome {
    emit(&format!("{:#}", schema::schema()))
}

pub(crate) async fn run(client: &Client, command: NodeCommand, intent: Intent) -> Outcome {
    match command {
        NodeCommand::Export(args) => export::run(client, &args, intent).await,
        NodeCommand::Apply(args) => apply(client, &args, intent, true).await.map(drop),
        NodeCommand::Diff(args) => match apply(
            client,
            &args,
            Intent {
                dry_run: true,
                ..intent
            },
            false,
        )
        .await?
        {
            0 => Ok(()),
            _ => Err(Failure::new(Exit::Drift, "")),
        },
    }
}

/// Returns the number of changes. Unless `must_check`, a reader gets them without the node's check.
async fn apply(client: &Client, args: &FileArgs, intent: Intent, must_check: bool) -> Outcome<usize> {
    let name = match input::is_stdin(&args.file) {
        true => "stdin".to_owned(),
        false => args.file.display().to_string(),
    };
    let invalid = |errors| batches::failure(Exit::Usage, &name, errors);
    let mut files = HashMap::new();
    let (document, mut errors) = load(&args.file, &mut files).map_err(|error| invalid(vec![error]))?;
    let mut state = state::for_document(client, &document, args.prune).await?;
    let options = plan::Options {
        prune: args.prune,
        now: SystemTime::now(),
        random: fed_node_base::text::random(),
    };
    let plan = plan::plan(document, &mut state, &options, &mut errors);
    let uploads = uploads(client, &plan.changes, &files, &mut errors).await?;
    if !errors.is_empty() {
        return Err(invalid(errors));
    }
    let planned = batches::plan(&plan.changes, &state.context);
    if !planned.is_empty() {
        match batches::check(client, &name, &planned).await {
            Err(failure) if !must_check && failure.code == fed_node_base::codes::Code::RoleTooSmall => {
                talk!("the changes were not checked against the map: that needs the role operator");
            }
            checked => checked?,
        }
    }
    for note in plan
        .notes
        .iter()
        .cloned()
        .chain(plan.changes.iter().filter_map(record::codes::left_out))
    {
        talk!("{note}");
    }
    if plan.unnamed > 0 {
        talk!(
            "not in the file, and kept without --prune: {} object(s) of its sections",
            plan.unnamed
        );
    }

    let differences = Vec::from_iter(plan.changes.iter().map(Change::difference).filter(diff::is_one));
    let (count, listing) = (differences.len(), listing(&differences));
    let deletions = Vec::from_iter(differences.iter().filter(|change| change.kind == "deleted"));
    match intent.output {
        Output::Table => emit(&listing)?,
        Output::Json => deletions
            .iter()
            .for_each(|change| talk!("to delete: {}", change.object)),
    }
    if !deletions.is_empty() {
        intent.confirm(&format!("Delete {} object(s)?", deletions.len()))?;
    }
    let mut revision = None;
    if !intent.dry_run && count > 0 {
        for upload in uploads {
            sounds::send(client, upload.audio(client).await?).await?;
        }
        revision = Some(batches::write(client, &planned).await?);
        record::warn(client, "", "").await;
    }
    let changes = Vec::from_iter(differences.into_iter().map(ChangeView::from));
    let data = json!({"dry_run": intent.dry_run, "changes": changes, "revision": revision});
    if revision.is_some() || intent.output == Output::Json {
        print(
            intent.output,
            &Rendered {
                text: "applied".to_owned(),
                data,
            },
        )?;
    }
    Ok(count)
}

/// Reads a file and what it references. `sounds` receives the path of each audio file by its checksum.
fn load(path: &Path, sounds: &mut HashMap<String, PathBuf>) -> Result<(Document, Errors), (u64, String)> {
    let bytes = input::read(path).map_err(|error| (0, error.to_string()))?;
    let (text, guessed) = input::text(&bytes, None).map_err(|error| (0, error.to_string()))?;
    if guessed {
        talk!("{}", input::GUESSED);
    }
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
                sounds.insert(id.clone(), file);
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

/// Audio that the node must get before the record that names it.
enum Upload {
    File(PathBuf),
    /// Another sound's, perhaps at another node.
    Stored(String),
}

impl Upload {
    async fn audio(&self, client: &Client) -> Outcome<Vec<u8>> {
        match self {
            Self::File(path) => {
                sounds::convert(path).map_err(|why| Failure::usage(format!("{}: {why}", path.display())))
            }
            Self::Stored(id) => sounds::download(client, id).await,
        }
    }
}

async fn uploads(
    client: &Client,
    changes: &[Change],
    files: &HashMap<String, PathBuf>,
    errors: &mut Errors,
) -> Outcome<Vec<Upload>> {
    let mut uploads = Vec::new();
    for change in changes.iter().filter(|change| change.shape.name == Sound::NAME) {
        let audio = change.after.as_ref().map_or("", |body| text(body, "audio"));
        if audio.is_empty()
            || change
                .before
                .as_ref()
                .is_some_and(|stored| text(&stored.body, "audio") == audio)
        {
            continue;
        }
        match files.get(audio) {
            Some(path) => uploads.push(Upload::File(path.clone())),
            None => match sounds::download(client, audio).await {
                Ok(_) => uploads.push(Upload::Stored(audio.to_owned())),
                Err(failure) if failure.exit == Exit::NotFound => {
                    let why = "no node has this audio: write {file: PATH}, or export with --sounds";
                    errors.push((change.line, format!("sound {}: {why}", change.id)));
                }
                Err(failure) => return Err(failure),
            },
        }
    }
    Ok(uploads)
}

/// The changes, field by field, and their counts.
fn listing(changes: &[pb::WouldChange]) -> String {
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
