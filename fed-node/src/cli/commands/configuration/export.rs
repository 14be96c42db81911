//! `config export`. Sections and fields keep the order of their descriptions, and ids are sorted.

use std::path::{Path, PathBuf};

use clap::Args;
use fed_core::kinds::{Body, Input, Kind, REDACTED, SetBy, Sound};
use fed_node_admin::client::{Client, sounds};
use fed_node_admin::sheet::is_placeholder;
use fed_node_base::config::Config;
use fed_node_base::datadir::audio::AudioStore;
use fed_node_base::datadir::owner;
use fed_node_base::records::shape::{SETTING, text};
use fed_node_base::{Failure, Outcome, talk};
use serde_json::{Value, json};

use super::document::{LITERAL, sections};
use super::plan::is_live_state;
use super::state::{self, State};
use super::yaml::quote;
use crate::cli::commands::sound;
use crate::cli::output::Rendered;
use crate::cli::{Intent, print};

#[derive(Debug, Default, Args)]
pub(crate) struct ExportArgs {
    /// Include passwords, PINs and digests in clear text, for another federation
    #[arg(long)]
    with_secrets: bool,
    /// Save the audio of the sounds in this folder, and reference those files
    #[arg(long, value_name = "FOLDER")]
    sounds: Option<PathBuf>,
    /// Leave out what changes in daily use: forwards, do-not-disturb, night switches, logins, bans
    #[arg(long)]
    omit_live_state: bool,
    /// Read the data folder of this host's stopped node, such as one that has diverged
    #[arg(long)]
    pub(crate) offline: bool,
    /// The data folder for --offline, if it is not the configured one
    #[arg(long, value_name = "DIR", requires = "offline")]
    pub(crate) data_dir: Option<String>,
}

/// The sections that have entries, each with its ids and values.
type Exported = Vec<(&'static str, Vec<(String, Value)>)>;

pub(super) async fn run(client: &Client, args: &ExportArgs, intent: Intent) -> Outcome {
    let mut state = state::read(client, sections().map(|shape| (shape, args.with_secrets)).collect()).await?;
    if let Some(folder) = &args.sounds {
        save_sounds(&mut state, folder, intent, async |audio| {
            sounds::download(client, audio).await
        })
        .await?;
    }
    show(state, args, intent)
}

pub(crate) async fn offline(config: &Config, args: &ExportArgs, intent: Intent) -> Outcome {
    owner::act_as_owner(&config.data_dir)?;
    let mut state = state::read_stopped(&config.data_dir, args.with_secrets)?;
    if let Some(folder) = &args.sounds {
        let store = AudioStore::sounds(&config.data_dir);
        let read = async |audio: &str| {
            let wav = store.path(audio).and_then(std::fs::read);
            wav.map_err(|error| Failure::failed(format!("the audio {audio} is not in this data folder: {error}")))
        };
        save_sounds(&mut state, folder, intent, read).await?;
    }
    show(state, args, intent)
}

fn show(state: State, args: &ExportArgs, intent: Intent) -> Outcome {
    if args.with_secrets {
        talk!("the output contains secrets in clear text: keep it private");
    }
    let exported = select(state, args.omit_live_state);
    let text = yaml(&exported);
    let data = Value::from_iter(
        exported
            .into_iter()
            .map(|(name, entries)| (name, Value::from_iter(entries))),
    );
    print(intent.output, &Rendered { text, data })
}

async fn save_sounds(
    state: &mut State,
    folder: &Path,
    intent: Intent,
    read: impl AsyncFn(&str) -> Outcome<Vec<u8>>,
) -> Outcome {
    for (id, stored) in state.sections.get_mut(Sound::NAME).into_iter().flatten() {
        let (audio, path) = (text(&stored.body, "audio"), folder.join(format!("{id}.wav")));
        if audio.is_empty() {
            continue;
        }
        if !intent.dry_run {
            let wav = read(audio).await?;
            let saved = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, wav));
            saved.map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
        }
        stored
            .body
            .insert("audio".to_owned(), json!({"file": path.display().to_string()}));
    }
    Ok(())
}

/// Leaves out defaults, and the secrets that were not read.
pub(super) fn select(mut state: State, omit_live_state: bool) -> Exported {
    let shapes = sections().filter(|shape| !(omit_live_state && is_live_state(shape)));
    let exported = shapes.map(|shape| {
        let objects = state.sections.remove(shape.name).unwrap_or_default().into_iter();
        let value = |body: &Body| {
            let mut body = shape.reduce(body);
            body.retain(|name, value| {
                shape.field(name).is_some_and(|field| {
                    !(field.is_secret() && value == REDACTED || omit_live_state && field.set_by == SetBy::Use)
                })
            });
            // A phone can record this sound again.
            if omit_live_state && shape.name == Sound::NAME && body.contains_key("number") {
                body.retain(|name, value| name != "audio" || !value.is_string());
            }
            if shape.name == SETTING {
                text(&body, "value").into()
            } else {
                Value::from_iter(body)
            }
        };
        (
            shape.name,
            Vec::from_iter(objects.map(|(id, stored)| (id, value(&stored.body)))),
        )
    });
    exported.filter(|(_, entries)| !entries.is_empty()).collect()
}

pub(super) fn yaml(exported: &Exported) -> String {
    let mut lines = Vec::new();
    for (shape, (_, entries)) in exported
        .iter()
        .filter_map(|section| Some((sections().find(|shape| shape.name == section.0)?, section)))
    {
        lines.push(format!("{}:", shape.name));
        for (id, value) in entries {
            let Some(body) = value.as_object().filter(|body| !body.is_empty()) else {
                lines.push(format!("  {}: {}", quote(id), inline(value)));
                continue;
            };
            lines.push(format!("  {}:", quote(id)));
            for (field, value) in shape
                .fields
                .iter()
                .filter_map(|field| Some((field, body.get(field.name)?)))
            {
                // One entry per line keeps the differences between two exports small.
                let below: Vec<String> = match value {
                    Value::Object(map) if field.input != Input::Audio => map
                        .iter()
                        .map(|(key, value)| format!("      {}: {}", quote(key), inline(value)))
                        .collect(),
                    Value::Array(items) if items.len() > 3 => {
                        items.iter().map(|item| format!("      - {}", inline(item))).collect()
                    }
                    _ => Vec::new(),
                };
                let own = if field.is_secret() && value.as_str().is_some_and(is_placeholder) {
                    format!(" {{{LITERAL}: {}}}", inline(value))
                } else if below.is_empty() {
                    format!(" {}", inline(value))
                } else {
                    String::new()
                };
                lines.push(format!("    {}:{own}", field.name));
                lines.extend(below);
            }
        }
    }
    if lines.is_empty() {
        "{}".to_owned()
    } else {
        lines.join("\n")
    }
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(inline)).join(", ")),
        Value::Object(map) => {
            let entries = map
                .iter()
                .map(|(key, value)| format!("{}: {}", quote(key), inline(value)));
            format!("{{{}}}", Vec::from_iter(entries).join(", "))
        }
        other => other.to_string(),
    }
}
