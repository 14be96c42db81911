//! Reads field values as people write them, for flags, tables, YAML and forms alike. Pure.
//!
//! A text is changed only if it has one possible meaning. Any other stays as it is, for validation to judge.

use fed_core::kinds::{Body, Field, FieldType, Input, Kind, Profile};
use jiff::{ToSpan, civil::Date};
use serde_json::Value;

use super::numbers::{compact, could_be_one_number, is_digits, is_grouped};
use super::shape::Shape;

/// Other names of choices.
const SYNONYMS: [(&str, &str); 3] = [("polycom", "poly"), ("pcmu", "ulaw"), ("pcma", "alaw")];

/// A boolean as spreadsheets, databases and Asterisk write it.
pub fn flag(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "yes" | "y" | "true" | "t" | "on" | "1" | "enable" | "enabled" => Some(true),
        "no" | "n" | "false" | "f" | "off" | "0" | "disable" | "disabled" => Some(false),
        _ => None,
    }
}

/// The value of a field that is no list or map. `None` if the text is not of the field's type.
pub fn scalar(field: &Field, text: &str) -> Option<Value> {
    match field.ty {
        FieldType::Integer => text.trim().parse::<u64>().ok().map(Value::from),
        FieldType::Boolean => flag(text).map(Value::from),
        _ => Some(item(field, text).into()),
    }
}

/// The stored spelling of a text, or of one item of a list.
pub fn item(field: &Field, text: &str) -> String {
    let word = text.trim();
    let has_blanks = word.contains(char::is_whitespace);
    let spelt = match field.input {
        _ if field.is_secret() => None,
        Input::Choice(choices) => choice(choices, word).map(str::to_owned),
        Input::Hours if has_blanks => Some(hours(word)),
        Input::Key => word
            .split_once('=')
            .map(|(key, to)| format!("{}={}", key.trim(), to.trim())),
        // Several short numbers without their commas must not become one.
        _ if field.is_phone_number() && field.ty == FieldType::List => {
            compact(word).filter(|_| !has_blanks || word.contains(['(', '-', '/']) || could_be_one_number(field, word))
        }
        _ if field.is_phone_number() => compact(word),
        Input::Dialled if field.ty == FieldType::Text && has_blanks && is_grouped(word) => compact(word),
        _ => None,
    };
    // Blanks can be part of a password or a prefix, but not of a name that is picked from a list.
    let is_free = field.input == Input::Plain && !field.is_phone_number();
    spelt.unwrap_or_else(|| if is_free { text } else { word }.to_owned())
}

/// The choice that a text names, whatever its case and word separators.
pub fn choice(choices: &[&'static str], text: &str) -> Option<&'static str> {
    let folded = |text: &str| text.to_ascii_lowercase().replace([' ', '-', '_', '.'], "");
    let name = folded(text);
    let name = SYNONYMS
        .iter()
        .find(|(other, _)| *other == name)
        .map_or(&*name, |(_, own)| own);
    choices.iter().copied().find(|choice| folded(choice) == name)
}

/// `Mon - Fri 9:00 - 17:00` as `mon-fri/9:00-17:00`.
fn hours(text: &str) -> String {
    let text = text.to_ascii_lowercase().replace('\u{2013}', "-");
    let (days, times) = text.split_at(text.find(|c: char| c.is_ascii_digit()).unwrap_or(text.len()));
    let tight = |part: &str| Vec::from_iter(part.split('-').map(str::trim)).join("-");
    format!("{}/{}", tight(days.trim_end_matches([' ', '/', ':'])), tight(times))
}

/// The items that one item of a list stands for: each day of a range such as `12-24..01-02`, or else itself.
pub fn expanded(field: &Field, text: &str) -> Vec<String> {
    let range = text.split_once("..").filter(|_| field.input == Input::Day);
    let days = range.and_then(|(first, last)| days(first.trim(), last.trim()));
    days.unwrap_or_else(|| vec![text.to_owned()])
}

fn days(first: &str, last: &str) -> Option<Vec<String>> {
    /// More than a record holds, so that validation reports a range that is too long.
    const MOST: usize = 366;
    let is_annual = first.len() == "12-24".len();
    // A February that the range reaches has 29 days.
    let year = if !is_annual {
        ""
    } else if first < "03" {
        "2028-"
    } else {
        "2027-"
    };
    let (format, mut days) = (if is_annual { "%m-%d" } else { "%Y-%m-%d" }, Vec::new());
    for day in format!("{year}{first}")
        .parse::<Date>()
        .ok()?
        .series(1.day())
        .take(MOST)
    {
        days.push(day.strftime(format).to_string());
        if days.last()? == last {
            return Some(days);
        }
    }
    None
}

/// The items of a list that is written as one text, as in a table's cell. Blanks separate them. `None` if it has other
/// separators.
pub fn items(field: &Field, text: &str) -> Option<Vec<String>> {
    let is_time = |word: &str| word.split_once(':').is_some_and(|(hour, _)| is_digits(hour));
    let mut items = Vec::<String>::new();
    for word in text.split_whitespace() {
        match items.last_mut() {
            _ if word.contains(['"', '\'', ',', ';']) => return None,
            // Days and their times are one item.
            Some(days) if field.input == Input::Hours && (is_time(word) || word == "-" || days.ends_with('-')) => {
                *days = format!("{days} {word}");
            }
            Some(_) if is_time(word) => return None,
            _ => items.push(word.to_owned()),
        }
    }
    Some(items.iter().map(|text| item(field, text)).collect())
}

/// Gives every text of a body its stored spelling.
pub fn spell(shape: &Shape, body: &mut Body) {
    for field in shape.fields {
        texts_mut(field, body).for_each(|text| *text = item(field, text));
        if let Some(Value::Array(items)) = body.get_mut(field.name) {
            let expand = |item: Value| match item.as_str() {
                Some(text) => Vec::from_iter(expanded(field, text).into_iter().map(Value::from)),
                None => vec![item],
            };
            *items = std::mem::take(items).into_iter().flat_map(expand).collect();
        }
        let options = body.get_mut(field.name).and_then(Value::as_object_mut);
        for (option, value) in options.into_iter().flatten().filter(|_| shape.name == Profile::NAME) {
            let given = value.as_str().unwrap_or_default();
            let word = flag(given).map_or_else(
                || given.to_ascii_lowercase(),
                |on| ["no", "yes"][usize::from(on)].to_owned(),
            );
            if !Profile::accepts(option, given) && Profile::accepts(option, &word) {
                *value = word.into();
            }
        }
    }
    shape.sort(body);
}

/// The texts of a body that name a user or a device and could be a number, each with that kind.
pub fn numbered_references<'b>(shape: &Shape, body: &'b mut Body) -> Vec<(&'static str, &'b mut String)> {
    let mut found = Vec::new();
    for (name, value) in body {
        if let Some(Input::Reference(&[kind @ ("user" | "device"), ..])) = shape.field(name).map(|field| field.input) {
            let numbers = strings_mut(value).filter(|text| is_digits(text.trim_start_matches('+')));
            found.extend(numbers.map(|text| (kind, text)));
        }
    }
    found
}

fn texts_mut<'b>(field: &Field, body: &'b mut Body) -> impl Iterator<Item = &'b mut String> {
    body.get_mut(field.name).into_iter().flat_map(strings_mut)
}

fn strings_mut(value: &mut Value) -> impl Iterator<Item = &mut String> {
    let values = match value {
        Value::Array(items) => items.as_mut_slice(),
        value => std::slice::from_mut(value),
    };
    values.iter_mut().filter_map(|value| match value {
        Value::String(text) => Some(text),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(kind: &str, name: &str) -> &'static Field {
        Shape::named(kind).unwrap().field(name).unwrap()
    }

    #[test]
    fn a_text_with_one_meaning_gets_its_stored_spelling_and_any_other_stays() {
        for (kind, name, given, stored) in [
            ("group", "strategy", "In-Order", "in-order"),
            ("group", "strategy", "round robin", "round-robin"),
            ("group", "strategy", "sideways", "sideways"),
            ("phone", "vendor", " Polycom", "poly"),
            ("device", "codecs", "G.722", "g722"),
            ("schedule", "hours", "Mon - Fri 9:00 - 17:00", "mon-fri/9:00-17:00"),
            ("schedule", "hours", "Mon-Fri/09:00-17:00", "Mon-Fri/09:00-17:00"),
            ("menu", "key", "1 = alice", "1=alice"),
            ("inbound-route", "did", "+1 202 555 0120", "+12025550120"),
            ("inbound-route", "did", "(202) 555-0120", "2025550120"),
            ("inbound-route", "did", "+49 (0)30 123456", "+4930123456"),
            ("inbound-route", "did", "100 101 102", "100 101 102"),
            ("inbound-route", "did", "2025550120 2025550121", "2025550120 2025550121"),
            ("blocklist", "caller", "0900 123.", "0900123."),
            ("blocklist", "caller", "190[0-4]XXXXXX", "190[0-4]XXXXXX"),
            ("trunk", "caller_id", "202.555.0100", "2025550100"),
            ("trunk", "password", " 202 555 0100", " 202 555 0100"),
            ("user", "name", "202 555 0100 ", "202 555 0100 "),
            ("user", "numbers", "1001 1002", "1001 1002"),
            ("user", "numbers", "101 030 123456", "101 030 123456"),
            ("inbound-route", "did", "0049 (0)30 123456", "004930123456"),
            ("inbound-route", "did", "(0)30 123456", "030123456"),
            ("inbound-route", "did", "+12025550100-0199", "+12025550100-0199"),
            ("inbound-route", "did", "1001 030 1234567", "1001 030 1234567"),
            ("user", "forward_busy", "030 1234567", "0301234567"),
        ] {
            assert_eq!(item(field(kind, name), given), stored, "{kind} {name}");
        }
    }

    #[test]
    fn a_cell_of_hours_keeps_days_and_times_together() {
        let read = items(field("schedule", "hours"), "Mon - Fri 09:00 - 17:00 sat/10:00-12:00");
        assert_eq!(read.unwrap(), ["mon-fri/09:00-17:00", "sat/10:00-12:00"]);
    }

    #[test]
    fn a_range_of_holidays_is_stored_as_its_days() {
        for (given, stored) in [
            ("12-30..01-02", "12-30 12-31 01-01 01-02"),
            ("02-28..03-01", "02-28 02-29 03-01"),
            ("2030-02-28..2030-03-01", "2030-02-28 2030-03-01"),
            ("2030-03-01..2030-02-28", "2030-03-01..2030-02-28"),
            ("12-24..2031-01-02", "12-24..2031-01-02"),
        ] {
            let mut body = Body::from_iter([("holiday".to_owned(), Value::from([given]))]);
            spell(Shape::of("schedule"), &mut body);
            let mut days = Vec::from_iter(stored.split(' '));
            let mut spelt: Vec<String> = serde_json::from_value(body["holiday"].clone()).unwrap();
            days.sort_unstable();
            spelt.sort_unstable();
            assert_eq!(spelt, days);
        }
    }

    #[test]
    fn a_valid_record_is_not_changed() {
        for schema in fed_core::kinds::all() {
            let example: Body = serde_json::from_str(schema.example).unwrap();
            let mut spelt = example.clone();
            spell(Shape::of(schema.name), &mut spelt);
            assert_eq!(spelt, example);
        }
    }

    mod fuzz {
        use super::*;

        #[test]
        fn spelling_is_idempotent_and_invents_no_digit() {
            let fields = [
                ("inbound-route", "did"),
                ("user", "numbers"),
                ("menu", "key"),
                ("trunk", "caller_id"),
            ];
            let corpus =
                ["+1 (202) 555-0120", "030 1234567.", "1 = a", "Mon 9:00 - 17:00"].map(|text| text.as_bytes().to_vec());
            crate::fuzzing::fuzz(
                "field",
                &corpus,
                &[" ", "(0)", "\u{a0}", "\u{2013}", ".", "+"],
                |bytes| {
                    let text = String::from_utf8_lossy(bytes);
                    let digits = |text: &str| text.chars().filter(char::is_ascii_digit).count();
                    for field in fields.map(|(kind, name)| field(kind, name)) {
                        let spelt = item(field, &text);
                        assert!(item(field, &spelt) == spelt && digits(&spelt) <= digits(&text));
                    }
                    items(field("schedule", "hours"), &text).is_some()
                },
            );
        }
    }
}
