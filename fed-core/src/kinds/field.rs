//! Field descriptions, from which flags, forms, tables, diffs and CSV columns are derived.

use std::collections::BTreeMap;

use serde::Serialize;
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
    /// How a form asks for its value, or for each item of a list.
    pub input: Input,
    /// How prominent it is in a form.
    pub need: Need,
    /// Who changes it besides the administrator.
    pub set_by: SetBy,
    label: Option<&'static str>,
    pub(super) secret: Option<SecretRule>,
    pub(super) is_deadline: bool,
    is_phone_number: bool,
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
            input: Input::Plain,
            need: Need::Optional,
            set_by: SetBy::Administrator,
            label: None,
            secret: None,
            is_deadline: false,
            is_phone_number: false,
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

    /// With another [`Input`].
    #[must_use]
    pub const fn input(self, input: Input) -> Self {
        Self { input, ..self }
    }

    /// Marks a field of public telephone numbers, which people write with blanks and punctuation.
    pub(crate) const fn phone_number(self) -> Self {
        Self {
            is_phone_number: true,
            ..self
        }
    }

    /// Whether it holds public telephone numbers.
    #[doc(hidden)]
    #[must_use]
    pub fn is_phone_number(&self) -> bool {
        self.is_phone_number
    }

    /// With [`Need::Required`].
    #[must_use]
    pub const fn required(self) -> Self {
        Self {
            need: Need::Required,
            ..self
        }
    }

    /// With [`Need::Advanced`].
    #[must_use]
    pub const fn advanced(self) -> Self {
        Self {
            need: Need::Advanced,
            ..self
        }
    }

    /// With another [`SetBy`].
    #[must_use]
    pub const fn set_by(self, set_by: SetBy) -> Self {
        Self { set_by, ..self }
    }

    /// With a label other than its name.
    #[must_use]
    pub const fn labelled(self, label: &'static str) -> Self {
        Self {
            label: Some(label),
            ..self
        }
    }

    /// Its name in a form.
    #[must_use]
    pub fn label(&self) -> String {
        let words = || self.name[..1].to_uppercase() + &self.name[1..].replace('_', " ");
        self.label.map_or_else(words, str::to_owned)
    }

    /// Whether it holds the time at which something ends, which a client may give as a duration.
    #[must_use]
    pub fn is_deadline(&self) -> bool {
        self.is_deadline
    }

    /// Its texts in `body`: the items of a list, or the one value of a text field.
    pub fn texts<'b>(&self, body: &'b Body) -> impl Iterator<Item = &'b str> + use<'b> {
        let values = body.get(self.name).map(|value| match value {
            Value::Array(items) => items.as_slice(),
            value => std::slice::from_ref(value),
        });
        values.into_iter().flatten().filter_map(Value::as_str)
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

/// What a text in a field stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(tag = "name", content = "of", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Input {
    /// Nothing that could be picked from a list.
    Plain,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// The id of an object of the first kind, or `KIND:ID` for the others. `user`, `device` and `node` count as kinds.
    Reference(&'static [&'static str]),
    /// A [`Destination`](crate::call::Destination).
    Destination,
    /// A number as a phone would dial it.
    Dialled,
    /// `KEY=DESTINATION`.
    Key,
    /// An IANA time zone.
    TimeZone,
    /// Days and times, such as `mon-fri/09:00-17:00`.
    Hours,
    /// A date, with or without its year.
    Day,
    /// The id of uploaded audio.
    Audio,
}

/// How prominent a field is in a form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Need {
    /// A record is invalid without it.
    Required,
    /// Shown.
    Optional,
    /// Shown on request.
    Advanced,
}

/// Who changes a field. A configuration file that omits it resets it only if that is the administrator alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SetBy {
    /// Nobody else.
    Administrator,
    /// A node fills it in, and it is configuration from then on.
    Node,
    /// It changes in daily use, such as a forward that a user sets from a phone.
    Use,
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
    text.chars().take(60).flat_map(char::escape_debug).collect()
}

/// `; did you mean NAME?` if one of `known` is close to `given`, otherwise nothing.
pub(crate) fn suggestion<'k>(given: &str, known: impl IntoIterator<Item = &'k str>) -> String {
    let given = printable(given).to_ascii_lowercase();
    // The distance is expensive, and at least the difference in length.
    let distances = known
        .into_iter()
        .filter(|name| name.len().abs_diff(given.len()) <= given.len() / 3 + 1)
        .map(|name| (strsim::damerau_levenshtein(name, &given), name));
    match distances.min() {
        Some((distance, name)) if distance <= given.len() / 3 + 1 => format!("; did you mean {name}?"),
        _ => String::new(),
    }
}
