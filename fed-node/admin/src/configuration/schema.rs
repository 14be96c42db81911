//! The JSON Schema of a configuration file, for editors and linters.

use fed_core::kinds::{Field, FieldType, Input, Need};
use fed_node_base::records::settings::{KNOWN, NOTE};
use fed_node_base::records::shape::{SETTING, Shape};
use serde_json::{Value, json};

use super::document::{EXTENSION, sections};
use super::state::is_managed;

pub fn schema() -> Value {
    let reference = |keys: &[&str]| {
        let properties = Value::from_iter(keys.iter().map(|key| (*key, json!({"type": "string"}))));
        let mut reference = object(properties);
        reference["type"] = json!(["object", "string", "number", "null"]);
        reference["maxProperties"] = 1.into();
        reference
    };
    let mut root = object(sections().map(|shape| (shape.name, section(shape))).collect());
    root["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    root["title"] = "Federated Asterisk configuration".into();
    root["patternProperties"] = json!({format!("^{EXTENSION}"): {}});
    root["$defs"] = json!({
        // Other tools read 1001 as a number and `yes` as a boolean; fed-node reads both as written.
        "text": {"type": ["string", "number", "boolean", "null"]},
        "list": {"type": ["array", "string", "number", "null"], "items": {"type": ["string", "number"]}},
        "map": {"type": ["object", "null"], "additionalProperties": defined("text")},
        "integer": {"type": ["integer", "null"], "minimum": 0},
        "boolean": {"type": ["boolean", "null"]},
        "secret": reference(&["env", "file", super::document::LITERAL]),
        "audio": reference(&["file"]),
    });
    root
}

fn defined(name: &str) -> Value {
    json!({"$ref": format!("#/$defs/{name}")})
}

fn object(properties: Value) -> Value {
    json!({"type": ["object", "null"], "properties": properties, "additionalProperties": false})
}

fn described(mut schema: Value, help: &str) -> Value {
    schema["description"] = help.into();
    schema
}

fn section(shape: &Shape) -> Value {
    if shape.name == SETTING {
        let settings = KNOWN.iter().filter(|known| !is_managed(known.key));
        let mut section = object(
            settings
                .map(|known| (known.key, described(defined("text"), known.help)))
                .collect(),
        );
        section["patternProperties"] = json!({format!("^{NOTE}"): defined("text")});
        return described(section, shape.help);
    }
    let mut entry = object(
        shape
            .fields
            .iter()
            .map(|own| (own.name, described(field(own), own.help)))
            .collect(),
    );
    let required = Vec::from_iter(
        shape
            .fields
            .iter()
            .filter(|field| field.need == Need::Required)
            .map(|field| field.name),
    );
    if !required.is_empty() {
        entry["required"] = required.into();
    }
    described(
        json!({"type": ["object", "null"], "additionalProperties": entry}),
        shape.help,
    )
}

fn field(field: &Field) -> Value {
    match (field.input, field.ty) {
        _ if field.is_secret() => defined("secret"),
        (Input::Audio, _) => defined("audio"),
        (Input::Choice(words), FieldType::List) => json!({"$ref": "#/$defs/list", "items": {"enum": words}}),
        (Input::Choice(words), _) => json!({"enum": words}),
        (_, ty) => defined(ty.name()),
    }
}
