//! Field descriptions, from which flags, tables, diffs and CSV columns are derived.

use std::collections::BTreeMap;

use serde_json::Value;

/// The fields of a record, by name.
pub type Body = BTreeMap<String, Value>;

/// Checks a secret in clear text. The error is static so that it cannot contain the secret.
type SecretRule = fn(&str) -> Result<(), &'static str>;

/// One field of a kind. Its default is that of the kind's struct.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Field {
    /// Its name in the struct and in JSON.
    pub name: &'static str,
    /// Its type.
    pub ty: FieldType,
    /// The feature level that introduced it.
    pub level: u32,
    /// What it means, in one line.
    pub help: &'static str,
    pub(super) secret: Option<SecretRule>,
    pub(super) is_deadline: bool,
}

impl Field {
    /// A field that is not secret.
    #[must_use]
    pub const fn new(name: &'static str, ty: FieldType, level: u32, help: &'static str) -> Self {
        Self {
            name,
            ty,
            level,
            help,
            secret: None,
            is_deadline: false,
        }
    }

    /// A text field with the time at which something ends.
    pub(crate) const fn deadline(name: &'static str, level: u32, help: &'static str) -> Self {
        Self {
            is_deadline: true,
            ..Self::new(name, FieldType::Text, level, help)
        }
    }

    /// A text field that is sealed in the map and redacted in replies.
    #[must_use]
    pub const fn secret(name: &'static str, level: u32, help: &'static str, rule: SecretRule) -> Self {
        Self {
            secret: Some(rule),
            ..Self::new(name, FieldType::Text, level, help)
        }
    }

    /// Whether it is sealed and redacted.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        self.secret.is_some()
    }

    /// Its value in `body` as labelled texts for display: one for each entry of a map, none if it is not set.
    #[must_use]
    pub fn entries(&self, body: &Body) -> Vec<(String, String)> {
        match body.get(self.name) {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::Object(map)) => map.iter().map(|(key, value)| (key.clone(), text(value))).collect(),
            Some(value) => vec![(self.name.replace('_', " "), text(value))],
        }
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}

/// The JSON type of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FieldType {
    /// A string.
    Text,
    /// A non-negative integer.
    Integer,
    /// `true` or `false`.
    Boolean,
    /// An array of strings.
    List,
    /// An object whose values are strings. A kind has at most one: it is what `--set` and `--unset` edit.
    Map,
}

impl FieldType {
    /// Its name in the API and in errors.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Integer => "integer",
            Self::Boolean => "boolean",
            Self::List => "list",
            Self::Map => "map",
        }
    }

    pub(super) fn check(self, value: &Value) -> Result<(), &'static str> {
        let (valid, rule) = match self {
            Self::Text => (value.is_string(), "use a string"),
            Self::Integer => (value.is_u64(), "use a non-negative integer"),
            Self::Boolean => (value.is_boolean(), "use true or false"),
            Self::List => (
                value.as_array().is_some_and(|items| items.iter().all(Value::is_string)),
                "use an array of strings",
            ),
            Self::Map => (
                value.as_object().is_some_and(|map| map.values().all(Value::is_string)),
                "use an object whose values are strings",
            ),
        };
        valid.then_some(()).ok_or(rule)
    }
}

/// Why a record is not valid.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvalidField {
    /// The field, or the entry of a map.
    pub field: String,
    /// What would be valid.
    pub why: String,
}

impl InvalidField {
    pub(crate) fn new(field: &str, why: impl Into<String>) -> Self {
        Self {
            field: printable(field),
            why: why.into(),
        }
    }
}

/// Untrusted text, escaped and shortened for an error message.
pub(super) fn printable(text: &str) -> String {
    text.chars().take(60).flat_map(char::escape_default).collect()
}

/// `; did you mean NAME?` if one of `known` is close to `given`, otherwise nothing.
pub(crate) fn suggestion<'k>(given: &str, known: impl IntoIterator<Item = &'k str>) -> String {
    let given = printable(given).to_ascii_lowercase();
    let distances = known
        .into_iter()
        .map(|name| (strsim::damerau_levenshtein(name, &given), name));
    match distances.min() {
        Some((distance, name)) if distance <= given.len() / 3 + 1 => format!("; did you mean {name}?"),
        _ => String::new(),
    }
}
