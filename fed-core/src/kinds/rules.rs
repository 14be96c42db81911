//! Validation rules that the service kinds share.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;

use super::field::printable;
use super::{Access, ID_RULE, InvalidField, is_id};
use crate::ids::Number;
use crate::records::Role;

/// The same roles as for users.
pub(crate) const OPERATOR: Access = Access {
    read: Role::Reader,
    write: Role::Operator,
};

type Checked = Result<(), InvalidField>;

/// At most `most` distinct items, each of which passes `rule`.
pub(crate) fn list(field: &str, items: &[String], most: usize, rule: impl Fn(&str) -> Result<(), String>) -> Checked {
    if items.len() > most {
        return Err(InvalidField::new(field, format!("give at most {most}")));
    }
    let mut seen = BTreeSet::new();
    for item in items {
        let checked = if seen.insert(item) {
            rule(item)
        } else {
            Err("it is given twice".to_owned())
        };
        checked.map_err(|why| InvalidField::new(field, format!("`{}`: {why}", printable(item))))?;
    }
    Ok(())
}

pub(crate) fn optional(field: &str, value: &Option<String>, rule: impl Fn(&str) -> Result<(), String>) -> Checked {
    list(field, value.as_slice(), 1, rule)
}

pub(crate) fn range(field: &str, value: u64, range: RangeInclusive<u64>) -> Checked {
    if range.contains(&value) {
        return Ok(());
    }
    Err(InvalidField::new(
        field,
        format!("use {} to {}", range.start(), range.end()),
    ))
}

/// The numbers of a record that is useless without one.
pub(crate) fn required_numbers(items: &[String]) -> Checked {
    required("number", items, 100, number)
}

/// As [`list`], with at least one item.
pub(crate) fn required(
    field: &str,
    items: &[String],
    most: usize,
    rule: impl Fn(&str) -> Result<(), String>,
) -> Checked {
    if items.is_empty() {
        return Err(InvalidField::new(field, "give at least one"));
    }
    list(field, items, most, rule)
}

pub(crate) fn id(text: &str) -> Result<(), String> {
    is_id(text).then_some(()).ok_or_else(|| ID_RULE.to_owned())
}

pub(crate) fn number(text: &str) -> Result<(), String> {
    Number::new(text).map(drop).map_err(|error| error.rule.to_owned())
}

pub(crate) fn one_of(text: &str, known: &[&str]) -> Result<(), String> {
    known
        .contains(&text)
        .then_some(())
        .ok_or_else(|| format!("use one of {}", known.join(", ")))
}

pub(crate) fn stored_numbers<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<Number> {
    texts.into_iter().cloned().map(Number::stored).collect()
}

pub(crate) fn node_name(text: &str) -> Result<(), String> {
    let valid = (1..=63).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    valid.then_some(()).ok_or_else(|| "use the name of a node".to_owned())
}

pub(crate) fn value(field: &str, value: &String, rule: impl Fn(&str) -> Result<(), String>) -> Checked {
    list(field, std::slice::from_ref(value), 1, rule)
}

pub(crate) fn external_number(text: &str) -> Result<(), String> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    let valid = (1..=24).contains(&digits.len()) && digits.bytes().all(|c| c.is_ascii_digit());
    valid
        .then_some(())
        .ok_or_else(|| "use 1 to 24 digits, optionally after +".to_owned())
}

pub(crate) fn pin(pin: &str) -> Result<(), &'static str> {
    let valid = (4..=12).contains(&pin.len()) && pin.bytes().all(|c| c.is_ascii_digit());
    valid.then_some(()).ok_or("use 4 to 12 digits")
}

fn parse_network(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

pub(crate) fn network(text: &str) -> Result<(), String> {
    let network = parse_network(text).map(drop);
    network.ok_or_else(|| "use an address, or a network such as 10.1.0.0/16".to_owned())
}

/// Whether one of the [`network`]s has an address in common with `other`.
pub(crate) fn overlaps(networks: &[String], other: IpNet) -> bool {
    let mut networks = networks.iter().filter_map(|text| parse_network(text));
    networks.any(|network| network.contains(&other) || other.contains(&network))
}

/// The daily caps of a class or a trunk.
pub(crate) fn caps(calls: u64, minutes: u64, alert: &[String]) -> Checked {
    range("daily_calls", calls, 0..=10_000_000)?;
    range("daily_minutes", minutes, 0..=10_000_000)?;
    list("cap_alert", alert, 10, |text| {
        let valid = crate::features::voicemail::is_address(text);
        valid.then_some(()).ok_or_else(|| "use an e-mail address".to_owned())
    })
}

/// Text that phones show before a caller's name.
pub(crate) fn name_prefix(text: &str) -> Result<(), String> {
    let is_plain = |c: char| !c.is_control() && !"\"\\<>".contains(c);
    let valid = (1..=20).contains(&text.trim().chars().count()) && text.len() <= 40 && text.chars().all(is_plain);
    valid
        .then_some(())
        .ok_or_else(|| "use 1 to 20 characters, without quotes, backslashes, < and >".to_owned())
}

pub(crate) fn display_name(text: &str) -> Result<(), String> {
    let valid = !text.trim().is_empty() && text.chars().count() <= 60 && !text.contains(char::is_control);
    valid
        .then_some(())
        .ok_or_else(|| "use one line of at most 60 characters".to_owned())
}

/// The texts whose condition holds.
pub(crate) fn warnings<'t>(all: impl IntoIterator<Item = (bool, &'t str)>) -> Vec<String> {
    all.into_iter()
        .filter(|(holds, _)| *holds)
        .map(|(_, text)| text.to_owned())
        .collect()
}
