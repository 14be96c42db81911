//! Renders a phone's files. A vendor's template prints the file named `file`, and nothing for one that it lacks.
//!
//! Besides the fields of [`Account`], a template has `phonebook()`, and `set(KEY, VALUE)`, which collects the keys that
//! `keys()` then returns in order, with the administrator's over them. Every printed value is escaped.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use fed_ari::port::MapSnapshot;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value, context};
use parking_lot::Mutex;

use super::Fault;
use super::account::{Account, phonebook};

/// Each with its template, and the SIP event that makes its phones fetch their files without a reboot.
const VENDORS: [(&str, &str, Option<&str>); 7] = [
    ("cisco", include_str!("vendors/cisco.jinja"), Some("resync")),
    ("fanvil", include_str!("vendors/fanvil.jinja"), Some("check-sync")),
    ("grandstream", include_str!("vendors/grandstream.jinja"), Some("resync")),
    ("linphone", include_str!("vendors/linphone.jinja"), None),
    ("poly", include_str!("vendors/poly.jinja"), Some("check-sync")),
    (
        "snom",
        include_str!("vendors/snom.jinja"),
        Some("check-sync;reboot=false"),
    ),
    (
        "yealink",
        include_str!("vendors/yealink.jinja"),
        Some("check-sync;reboot=false"),
    ),
];

static TEMPLATES: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut templates = Environment::new();
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
    templates.set_syntax(syntax.expect("the delimiters are the default ones"));
    templates.set_undefined_behavior(UndefinedBehavior::Strict);
    templates.set_auto_escape_callback(|_| AutoEscape::Custom("xml".into()));
    templates.set_formatter(|out, state, value| {
        let (text, is_xml) = (value.to_string(), !matches!(state.auto_escape(), AutoEscape::None));
        Ok(out.write_str(&if value.is_safe() { text } else { escape(&text, is_xml) })?)
    });
    templates.add_function("clock", |minutes: i32| {
        let sign = if minutes < 0 { '-' } else { '+' };
        format!("{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60)
    });
    for (vendor, source, _) in VENDORS {
        templates
            .add_template(vendor, source)
            .expect("the tests render every template");
    }
    templates
});

pub(crate) fn resync_event(vendor: &str) -> Option<&'static str> {
    VENDORS.iter().find(|(name, ..)| *name == vendor)?.2
}

/// The name of the file that holds a phone's account.
pub(super) fn account_file(vendor: &str, mac: &str) -> String {
    match vendor {
        "fanvil" | "yealink" => format!("{mac}.cfg"),
        "grandstream" => format!("cfg{mac}.xml"),
        "poly" => format!("{mac}-account.cfg"),
        _ => format!("{mac}.xml"),
    }
}

/// No format can hold a line break or another control character.
fn escape(text: &str, is_xml: bool) -> String {
    let text = text.replace(
        |c: char| c.is_control() || "\u{2028}\u{2029}\u{fffe}\u{ffff}".contains(c),
        " ",
    );
    let entities = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;")];
    let entities = entities.into_iter().filter(|_| is_xml);
    entities.fold(text, |text, (plain, entity)| text.replace(plain, entity))
}

/// Keys as nested XML elements: `a.b.1.c` is `<a><b index="1"><c>`.
fn nested(keys: &BTreeMap<String, String>) -> String {
    let (mut xml, mut open) = (String::new(), Vec::<(&str, &str)>::new());
    for (key, value) in keys
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()))
        .chain([("", "")])
    {
        let mut path = Vec::<(&str, &str)>::new();
        for part in key.split_terminator('.') {
            match path.last_mut() {
                Some((_, index)) if !part.starts_with(|c: char| c.is_ascii_alphabetic()) => *index = part,
                _ => path.push((part, "")),
            }
        }
        let shared = open.iter().zip(&path).take_while(|(one, other)| one == other).count();
        xml.extend(open.drain(shared..).rev().map(|(name, _)| format!("</{name}>\n")));
        xml.extend(path[shared..].iter().map(|(name, index)| match *index {
            "" => format!("<{name}>"),
            index => format!("<{name} index=\"{index}\">"),
        }));
        xml.push_str(&escape(value, true));
        open = path;
    }
    xml
}

/// `None` if the vendor has no such file.
pub(super) fn render(account: &Account, file: &str, snapshot: &MapSnapshot) -> Result<Option<String>, Fault> {
    let (collected, own, snapshot) = (
        Arc::new(Mutex::new(BTreeMap::new())),
        account.keys.clone(),
        snapshot.clone(),
    );
    let collecting = Arc::clone(&collected);
    let keys = move || BTreeMap::from_iter(collected.lock().clone().into_iter().chain(own.clone()));
    let as_xml = keys.clone();
    let functions = context! {
        file,
        set => Value::from_function(move |key: String, value: Value| {
            collecting.lock().insert(key, value.to_string());
        }),
        keys => Value::from_function(move || Value::from(Serde(Vec::from_iter(keys())))),
        nested_keys => Value::from_function(move || Value::from_safe_string(nested(&as_xml()))),
        phonebook => Value::from_function(move || match phonebook(&snapshot.view()) {
            Ok(entries) => Ok(Value::from(Serde(entries))),
            Err(error) => Err(Error::new(ErrorKind::InvalidOperation, error.to_string())),
        }),
    };
    let variables = context! { ..functions, ..Value::from(Serde(account)) };
    let text = TEMPLATES.get_template(&account.vendor)?.render(variables)?;
    Ok(Some(text).filter(|text| !text.trim().is_empty()))
}
