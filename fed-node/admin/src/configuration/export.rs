//! `config export`. Sections and fields keep the order of their descriptions, and ids are sorted.

use std::path::Path;

use fed_core::kinds::{Body, Input, Kind, REDACTED, SetBy, Sound};
use fed_node_base::records::shape::{SETTING, text};
use serde_json::{Value, json};

use super::document::{LITERAL, sections};
use super::plan::is_live_state;
use super::state::State;
use super::yaml::quote;
use crate::sheet::is_placeholder;

/// The sections that have entries, each with its ids and values.
type Exported = Vec<(&'static str, Vec<(String, Value)>)>;

/// The configuration in both forms.
pub struct Export {
    pub yaml: String,
    pub json: Value,
}

impl State {
    pub fn export(self, omit_live_state: bool) -> Export {
        let exported = select(self, omit_live_state);
        let yaml = yaml(&exported);
        let json = exported
            .into_iter()
            .map(|(name, entries)| (name, Value::from_iter(entries)));
        Export {
            yaml,
            json: json.collect(),
        }
    }

    /// Makes each sound name a file in `folder` instead of its audio. Returns each file's name with the id of its audio.
    pub fn reference_sounds(&mut self, folder: &Path) -> Vec<(String, String)> {
        let mut files = Vec::new();
        for (id, stored) in self.sections.get_mut(Sound::NAME).into_iter().flatten() {
            let (audio, name) = (text(&stored.body, "audio").to_owned(), format!("{id}.wav"));
            if !audio.is_empty() {
                stored.body.insert(
                    "audio".to_owned(),
                    json!({"file": folder.join(&name).display().to_string()}),
                );
                files.push((name, audio));
            }
        }
        files
    }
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
