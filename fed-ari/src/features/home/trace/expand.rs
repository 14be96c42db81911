//! Substitutes variables, functions and expressions, as far as their values are known without a call.

use std::collections::BTreeMap;

use super::{super::dialplan::Dialplan, expression};

/// Stands in a text for a part that only a real call would give.
pub(in super::super) const UNKNOWN: &str = "\u{fffd}";

/// The variable that stands for this function.
pub(in super::super) const ENDPOINT: &str = "CHANNEL(endpoint)";

const DEEPEST: usize = 32;
/// Asterisk's limit for the arguments of a step.
const LONGEST: usize = 8_192;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Value {
    pub(super) text: String,
    /// It can change without a reload, as an entry of the database can. No jump is decided by it.
    pub(super) is_volatile: bool,
    /// It is derived from the dialled number.
    pub(super) is_of_callee: bool,
}

impl Value {
    pub(super) fn of(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            ..Self::default()
        }
    }

    /// Whether a condition holds; `None` if it can go either way.
    pub(super) fn holds(&self) -> Option<bool> {
        (!self.is_volatile && !self.text.contains(UNKNOWN)).then(|| expression::is_true(&self.text))
    }
}

/// Channel variables. Those of a subroutine have names such as `LOCAL(ARG1)`.
pub(super) type Variables = BTreeMap<String, Value>;

/// The parts of a text between the separators that are outside all brackets.
pub(in super::super) fn split(text: &str, separator: char, most: usize) -> Vec<&str> {
    let mut depth = 0_usize;
    let is_separator = |c| {
        match c {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && c == separator
    };
    text.splitn(most, is_separator).collect()
}

/// `name(arguments)` as its two parts.
pub(super) fn call(text: &str) -> (&str, &str) {
    let mut depth = 0_usize;
    let is_start = |c| {
        depth = (depth + usize::from(c == '{')).saturating_sub(usize::from(c == '}'));
        depth == 0 && c == '('
    };
    let (name, rest) = text.split_once(is_start).unwrap_or((text, ""));
    (
        name.trim(),
        rest.rsplit_once(')').map_or(rest, |(arguments, _)| arguments),
    )
}

pub(super) struct Expander<'a> {
    pub(super) dialplan: &'a Dialplan,
    pub(super) context: &'a str,
    pub(super) exten: &'a str,
    pub(super) variables: &'a mut Variables,
    /// Has the flags of all that was read so far.
    pub(super) result: Value,
}

impl Expander<'_> {
    pub(super) fn value(mut self, text: &str) -> Value {
        Value {
            text: self.expand(text, 0),
            ..self.result
        }
    }

    fn expand(&mut self, mut rest: &str, depth: usize) -> String {
        let mut text = String::new();
        while let Some(at) = [rest.find("${"), rest.find("$[")].into_iter().flatten().min() {
            let (open, close) = if rest[at..].starts_with("${") {
                ('{', '}')
            } else {
                ('[', ']')
            };
            let mut level = 0;
            let end = rest[at..].find(|c| {
                level += i32::from(c == open) - i32::from(c == close);
                level == 0 && c == close
            });
            let Some(end) = end.filter(|_| depth < DEEPEST && text.len() < LONGEST) else {
                return UNKNOWN.to_owned();
            };
            let inner = self.expand(&rest[at + 2..at + end], depth + 1);
            let value = match open {
                '{' => self.reference(&inner),
                _ => expression::evaluate(&inner),
            };
            text.extend([&rest[..at], value.as_deref().unwrap_or(UNKNOWN)]);
            rest = &rest[at + end + 1..];
        }
        text + rest
    }

    /// A variable or function, with an optional offset and length.
    fn reference(&mut self, text: &str) -> Option<String> {
        let parts = split(text, ':', 3);
        let value = match call(parts[0]) {
            (name, _) if !parts[0].contains('(') => self.variable(name),
            (function, arguments) => self.function(function, arguments),
        }?;
        let Some(offset) = parts.get(1) else { return Some(value) };
        let known = Some(&value).filter(|value| value.is_ascii())?;
        let from = |position: isize, length: usize| match usize::try_from(position) {
            Ok(position) => position.min(length),
            Err(_) => length.saturating_sub(position.unsigned_abs()),
        };
        let rest = &known[from(offset.trim().parse().ok()?, known.len())..];
        let length = parts.get(2).map_or(Ok(isize::MAX), |length| length.trim().parse());
        Some(rest[..from(length.ok()?, rest.len())].to_owned())
    }

    fn variable(&mut self, name: &str) -> Option<String> {
        let own = [format!("LOCAL({name})"), name.to_owned()];
        match (name, own.iter().find_map(|name| self.variables.get(name))) {
            ("EXTEN", _) => {
                self.result.is_of_callee = true;
                Some(self.exten.to_owned())
            }
            ("CONTEXT", _) => Some(self.context.to_owned()),
            (_, Some(value)) => {
                self.result.is_volatile |= value.is_volatile;
                self.result.is_of_callee |= value.is_of_callee;
                Some(value.text.clone())
            }
            _ if name
                .strip_prefix("ARG")
                .is_some_and(|index| index.parse::<u8>().is_ok()) =>
            {
                Some(String::new())
            }
            _ => {
                // The results of `ChanIsAvail`.
                self.result.is_of_callee |= name.starts_with("AVAIL");
                self.global(name)
            }
        }
    }

    fn global(&mut self, name: &str) -> Option<String> {
        self.result.is_volatile |= self.dialplan.changing.contains(name);
        self.dialplan.globals.get(name).cloned()
    }

    fn function(&mut self, name: &str, text: &str) -> Option<String> {
        let (arguments, known) = (split(text, ',', usize::MAX), (!text.contains(UNKNOWN)).then_some(text));
        let flag = |is: bool| u8::from(is).to_string();
        match (name.to_ascii_uppercase().as_str(), &arguments[..]) {
            ("LEN", _) => Some(known?.len().to_string()),
            ("ISNULL", _) => Some(flag(known?.is_empty())),
            ("EXISTS", _) => Some(flag(!known?.is_empty())),
            ("GLOBAL", _) => self.global(text),
            ("LOCAL", _) => self.variable(text),
            ("CALLERID", ["num" | "number"]) => self.variable(super::CALLER),
            ("CHANNEL", ["endpoint"]) => self.variable(ENDPOINT),
            ("PJSIP_ENDPOINT", ["", _]) => Some(String::new()),
            ("IF", _) => {
                let (condition, both) = text.split_once('?')?;
                let (yes, no) = both.split_once(':').unwrap_or((both, ""));
                let chosen = if Value::of(condition).holds().filter(|_| !self.result.is_volatile)? {
                    yes
                } else {
                    no
                };
                (!no.contains(':') && !both.contains('"')).then(|| chosen.trim().to_owned())
            }
            ("FILTER", [set, number]) => {
                let is_kept = |c: char| {
                    c.is_ascii_digit() && (set.contains("0-9") || set.contains(c)) || c == '+' && set.contains(c)
                };
                number.chars().all(is_kept).then(|| (*number).to_owned())
            }
            ("CUT", [name, separator, field]) if separator.len() == 1 => {
                let whole = self.variable(name).filter(|whole| !whole.contains(UNKNOWN))?;
                let part = whole.split(separator).nth(field.parse::<usize>().ok()?.checked_sub(1)?);
                Some(part.unwrap_or_default().to_owned())
            }
            (function @ ("DB" | "DB_EXISTS"), _) => {
                let entry = known.map(|key| self.dialplan.database.get(key));
                let result = Value {
                    text: entry
                        .map_or(UNKNOWN, |entry| entry.map_or("", String::as_str))
                        .to_owned(),
                    is_volatile: true,
                    is_of_callee: self.result.is_of_callee,
                };
                self.result.is_volatile = true;
                self.variables.insert("DB_RESULT".to_owned(), result.clone());
                Some(if function == "DB" {
                    result.text
                } else {
                    flag(entry?.is_some())
                })
            }
            // It is empty while the phone is not registered.
            ("PJSIP_DIAL_CONTACTS", [endpoint, rest @ ..]) => {
                self.result.is_volatile = true;
                Some(match rest {
                    [_, number] => format!("PJSIP/{number}@{endpoint}"),
                    _ => format!("PJSIP/{endpoint}"),
                })
            }
            ("HINT", [place]) => {
                let (number, context) = known.and(place.split_once('@'))?;
                let hint = self.dialplan.hint(context, number).and_then(|of| of.hint.as_deref());
                let devices = hint.unwrap_or_default().split(',').next()?.replace("${EXTEN}", number);
                Some(devices).filter(|devices| !devices.contains('$'))
            }
            _ => None,
        }
    }
}
