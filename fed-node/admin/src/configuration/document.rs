//! Reads the sections of a configuration file by the descriptions of their fields. Pure.

use std::collections::BTreeMap;
use std::rc::Rc;

use fed_core::kinds::{Body, Field, FieldType, Input, REDACTED};
use fed_node_base::records::fields;
use fed_node_base::records::shape::{SETTING, Shape};
use serde_json::Value;

use super::Errors;
use super::yaml::{Content, Node};
use crate::sheet;

/// Top-level keys with this prefix are ignored, so that they can hold anchors.
pub(super) const EXTENSION: &str = "x-";

/// Reading stops after this many errors, which aliases can multiply.
const MOST_ERRORS: usize = 1_000;

const MISSING: &str = "a value is missing; quote a text that begins with #";

/// The key under which a secret may look like a placeholder.
pub(super) const LITERAL: &str = "literal";

/// The entries of each section of the file, by id.
pub(super) type Document = BTreeMap<&'static str, BTreeMap<String, Entry>>;

/// One object as the file has it.
#[derive(Debug, Default)]
pub(super) struct Entry {
    pub(super) line: u64,
    /// Only the fields that the file names. Null resets a field.
    pub(super) body: Body,
    pub(super) lines: Vec<(&'static str, u64)>,
    /// The fields that could not be read.
    pub(super) unreadable: Vec<&'static str>,
}

/// Where the value of a secret or of a sound's audio is.
#[derive(Clone, Copy)]
pub(super) enum Source<'t> {
    Inline(&'t str),
    Variable(&'t str),
    File(&'t str),
}

type Resolve<'r> = dyn FnMut(&Field, Source<'_>) -> Result<String, String> + 'r;

/// The kinds that a file can hold, in the order of an export.
pub(super) fn sections() -> impl Iterator<Item = &'static Shape> + Clone {
    Shape::all()
        .iter()
        .filter(|shape| !shape.schema.is_some_and(|schema| schema.internal))
}

pub(super) fn read(root: &Node, resolve: &mut Resolve<'_>) -> (Document, Errors) {
    let (mut document, mut errors) = (Document::new(), Errors::new());
    if matches!(root.content, Content::Null) {
        errors.push((0, "the file is empty".to_owned()));
    }
    for (name, section) in entries(root, "write sections such as `user:`", &mut errors) {
        let Some(shape) = sections().find(|shape| shape.name == &**name) else {
            if !name.starts_with(EXTENSION) {
                errors.push((
                    section.line,
                    unknown("section", name, sections().map(|shape| shape.name)),
                ));
            }
            continue;
        };
        let objects = document.entry(shape.name).or_default();
        for (id, node) in entries(
            section,
            &format!("{name}: write each as `ID:`, followed by its fields"),
            &mut errors,
        ) {
            let (id, mut own) = (shape.canonical_id(id), Errors::new());
            let entry = entry(shape, node, resolve, &mut own);
            let object = format!("{name} {:.60}", id.escape_debug().to_string());
            if objects.insert(id, entry).is_some() {
                own.push((node.line, "it is given twice".to_owned()));
            }
            errors.extend(own.into_iter().map(|(line, why)| (line, format!("{object}: {why}"))));
            if errors.len() > MOST_ERRORS {
                return (Document::new(), errors);
            }
        }
    }
    (document, errors)
}

fn entries<'n>(node: &'n Node, rule: &str, errors: &mut Errors) -> &'n [(Rc<str>, Node)] {
    match &node.content {
        Content::Map(entries) => entries,
        Content::Null | Content::Comment => &[],
        _ => {
            errors.push((node.line, rule.to_owned()));
            &[]
        }
    }
}

fn entry(shape: &Shape, node: &Node, resolve: &mut Resolve<'_>, errors: &mut Errors) -> Entry {
    let mut entry = Entry {
        line: node.line,
        ..Entry::default()
    };
    if shape.name == SETTING {
        let value = match &node.content {
            // A setting with several values separates them by commas.
            Content::List(items) => items
                .iter()
                .map(text)
                .collect::<Result<Vec<_>, _>>()
                .map(|items| items.join(",")),
            _ => text(node).map(str::to_owned),
        };
        let value = value.unwrap_or_else(|why| {
            errors.push((node.line, why));
            entry.unreadable.push("value");
            String::new()
        });
        entry.body.insert("value".to_owned(), value.into());
        return entry;
    }
    for (name, node) in entries(node, "write its fields as `NAME: VALUE`", errors) {
        let Some(field) = shape.field_spelt(name) else {
            errors.push((
                node.line,
                unknown("field", name, shape.fields.iter().map(|field| field.name)),
            ));
            continue;
        };
        if entry.lines.iter().any(|(earlier, _)| *earlier == field.name) {
            errors.push((node.line, format!("{} is given twice", field.name)));
        }
        entry.lines.push((field.name, node.line));
        match value(field, node, resolve) {
            Ok(value) if field.is_secret() && value == REDACTED => {}
            Ok(value) => drop(entry.body.insert(field.name.to_owned(), value)),
            Err(why) => {
                errors.push((node.line, format!("{name}: {why}")));
                entry.unreadable.push(field.name);
            }
        }
    }
    fields::spell(shape, &mut entry.body);
    entry
}

fn text(node: &Node) -> Result<&str, String> {
    match &node.content {
        Content::Text(text) => Ok(text),
        Content::Null | Content::Comment => Err(MISSING.to_owned()),
        _ => Err("write a single value; quote a text that begins with [ or {".to_owned()),
    }
}

/// No error quotes the value, which may be a secret.
fn value(field: &Field, node: &Node, resolve: &mut Resolve<'_>) -> Result<Value, String> {
    let is_referenced = field.is_secret() || field.input == Input::Audio;
    Ok(match (&node.content, field.ty) {
        (Content::Null, _) => Value::Null,
        (Content::Comment, _) => return Err(format!("{MISSING}, or write null")),
        (Content::Text(text), _) if text.is_empty() => Value::Null,
        (Content::Text(text), _) if field.is_secret() && &**text == REDACTED => REDACTED.into(),
        (Content::Text(text), _) if field.is_secret() && sheet::is_placeholder(text) => {
            return Err(format!(
                "this looks like an unfilled placeholder: write {{env: NAME}} or {{file: PATH}}, or {{{LITERAL}: TEXT}} if \
                 it is the secret"
            ));
        }
        (Content::Text(text), _) if is_referenced => resolve(field, Source::Inline(text))?.into(),
        (content, _) if is_referenced => {
            let source = match content {
                Content::Map(entries) => match &entries[..] {
                    [(key, name)] if &**key == "env" && field.is_secret() => Some(Source::Variable(text(name)?)),
                    [(key, secret)] if &**key == LITERAL && field.is_secret() => Some(Source::Inline(text(secret)?)),
                    [(key, path)] if &**key == "file" => Some(Source::File(text(path)?)),
                    _ => None,
                },
                _ => None,
            };
            let rule = if field.is_secret() {
                "write {env: NAME} or {file: PATH}"
            } else {
                "write {file: PATH}"
            };
            resolve(field, source.ok_or(rule)?)?.into()
        }
        (Content::List(items), FieldType::List) => items.iter().map(text).collect::<Result<_, _>>()?,
        (Content::Map(keys), FieldType::List) if field.input == Input::Key => {
            let keys = keys.iter().map(|(key, to)| text(to).map(|to| format!("{key}={to}")));
            keys.collect::<Result<_, _>>()?
        }
        (_, FieldType::List) => Value::from_iter([text(node).map_err(|_| "write a list, such as [a, b]")?]),
        (Content::Map(entries), FieldType::Map) => {
            let entries = entries
                .iter()
                .map(|(key, node)| text(node).map(|value| (key.to_string(), value)));
            entries.collect::<Result<_, _>>()?
        }
        (_, FieldType::Map) => return Err("write its entries as `NAME: VALUE`".to_owned()),
        (_, FieldType::Integer) => fields::scalar(field, text(node)?).ok_or("use a non-negative integer")?,
        (_, FieldType::Boolean) => fields::scalar(field, text(node)?).ok_or("use true or false")?,
        _ => text(node)?.into(),
    })
}

fn unknown<'k>(what: &str, name: &str, known: impl Iterator<Item = &'k str>) -> String {
    let name = format!("{name:.60}");
    let nearest = known
        .map(|other| (strsim::damerau_levenshtein(other, &name), other))
        .min();
    let hint = nearest
        .filter(|(distance, _)| *distance <= name.len() / 3 + 1)
        .map(|(_, other)| format!("; did you mean {other}?"));
    format!("there is no {what} {name:?}{}", hint.unwrap_or_default())
}
