//! The record of a home, and the two kinds that mirror its numbers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ANSWERS_LEVEL, LEVEL};
use crate::call::pattern::Pattern;
use crate::call::service::Service;
use crate::call::{Check, Entry, Objection, Reach, Warnings};
use crate::edge::is_edge;
use crate::ids::Number;
use crate::kinds::FieldType::{Boolean, List, Map, Text};
use crate::kinds::{Access, Field, InvalidField, Kind, Owner, Profile, SetBy, rules};
use crate::records::Role;

/// A context decides who may call what, as in a profile.
const ADMIN: Access = Access {
    read: Role::Reader,
    write: Role::Admin,
};

/// The most patterns in one field.
pub(super) const MOST_PATTERNS: usize = 64;

/// So many answers fit into a record, beside its other fields.
const MOST_ANSWERS: usize = 300;

/// The answer for an endpoint that is no extension.
pub const NO_NUMBER: &str = "none";

/// A server whose own extensions are mirrored into the map. Its id is the name of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Home {
    /// The context of its phones, in which calls from other servers enter.
    pub context: String,
    /// Digits that precede its numbers in the federation.
    pub prefix: Option<String>,
    /// Patterns of numbers to publish besides its extensions, groups and queues.
    pub publish: Vec<String>,
    /// Patterns of numbers not to publish.
    pub hide: Vec<String>,
    /// Its emergency numbers, besides those that are found.
    pub emergency: Vec<String>,
    /// The number that the emergency calls of visitors present.
    pub callback: Option<String>,
    /// The context for the outside calls of visitors whose home is down.
    pub visitor_context: Option<String>,
    /// The emergency numbers and patterns that its dialplan routes, as its node has found them.
    pub emergency_routes: Vec<String>,
    /// The number of each endpoint for which the dialplan proves none, or `none` if it is no extension.
    pub extension: BTreeMap<String, String>,
    /// Numbers and patterns that are not its emergency numbers, whatever is found.
    pub not_emergency: Vec<String>,
    /// Patterns of the other servers' numbers that go there, although its dialplan may have a use for them.
    pub elsewhere: Vec<String>,
    /// Its own numbers that are emergency numbers elsewhere, as its node has found them.
    pub internal_numbers: Vec<String>,
    /// The endpoints that its node has found to be neither extensions nor trunks, with the reason and the remedy.
    pub unadopted: Vec<String>,
}

/// Whether the text is 1 to 24 digits.
#[must_use]
pub fn is_digits(text: &str) -> bool {
    (1..=24).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_digit())
}

/// Whether the text is a number that can be published: digits, optionally after `+` or `*`.
#[must_use]
pub fn is_number(text: &str) -> bool {
    is_digits(text.strip_prefix(['+', '*']).unwrap_or(text))
}

fn number(text: &str) -> Result<(), String> {
    let rule = "use 1 to 24 digits, optionally after + or *";
    is_number(text).then_some(()).ok_or(rule.to_owned())
}

/// Earlier releases refuse a number that is not all digits.
fn level_of(number: &str) -> u32 {
    if is_digits(number) { 0 } else { ANSWERS_LEVEL }
}

/// Whether the name of a context means the same in every place of a dialplan.
#[must_use]
pub fn is_context(text: &str) -> bool {
    let is_plain = |c: u8| c.is_ascii_alphanumeric() || b"._-".contains(&c);
    (1..=40).contains(&text.len()) && text.bytes().all(is_plain) && !text.starts_with("fed-")
}

fn digits(text: &str) -> Result<(), String> {
    is_digits(text).then_some(()).ok_or("use 1 to 24 digits".to_owned())
}

fn context(text: &str) -> Result<(), String> {
    let rule = "use a context of your own, of 1 to 40 of A-Z a-z 0-9 . _ -";
    is_context(text).then_some(()).ok_or(rule.to_owned())
}

fn pattern(text: &str) -> Result<(), String> {
    match text.len() {
        ..=40 => Pattern::parse(text).map(drop).map_err(str::to_owned),
        _ => Err("use at most 40 characters".to_owned()),
    }
}

impl Kind for Home {
    const NAME: &'static str = "home";
    const HELP: &'static str = "Servers that keep their own extensions and dialplan; see `adopt`";
    const ACCESS: Access = ADMIN;
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("context", Text, LEVEL, "Dialplan context of its phones").required(),
        Field::new("prefix", Text, LEVEL, "Digits that other servers dial before its numbers"),
        Field::new("publish", List, LEVEL, "Number or pattern to publish besides extensions, groups and queues"),
        Field::new("hide", List, LEVEL, "Number or pattern not to publish"),
        Field::new("emergency", List, LEVEL, "Emergency number of its dialplan, besides those that are found"),
        Field::new("callback", Text, LEVEL, "Number that visitors' emergency calls present (default: the route's)")
            .phone_number().labelled("Callback number"),
        Field::new("visitor_context", Text, LEVEL, "Context for outside calls of visitors whose home is down (default: none)")
            .advanced(),
        Field::new("emergency_routes", List, LEVEL, "Emergency numbers that its node has found").set_by(SetBy::Node)
            .advanced(),
        Field::new("extension", Map, ANSWERS_LEVEL, "Number of an endpoint, or `none` if it is no extension").advanced(),
        Field::new("not_emergency", List, ANSWERS_LEVEL, "Number that is not one of its emergency numbers").advanced(),
        Field::new("elsewhere", List, ANSWERS_LEVEL, "Number or pattern that goes to other servers, whatever its dialplan has")
            .advanced(),
        Field::new("internal_numbers", List, ANSWERS_LEVEL, "Own numbers that are emergency numbers elsewhere, as its node has found")
            .set_by(SetBy::Node).advanced(),
        Field::new("unadopted", List, ANSWERS_LEVEL, "Endpoints that its node has found to be neither extensions nor trunks")
            .set_by(SetBy::Node).advanced(),
    ];
    const EXAMPLE: &'static str = r#"{"callback":"+12025550100","context":"from-internal","elsewhere":["2XX"],"emergency":["9911"],"emergency_routes":["911","9911"],"extension":{"hall":"120"},"hide":["199"],"internal_numbers":["110"],"not_emergency":["999"],"prefix":"7","publish":["8XX"],"unadopted":["door: no number rings it"],"visitor_context":"outbound-allroutes"}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("context", &self.context, context)?;
        rules::optional("prefix", &self.prefix, |prefix| match prefix.len() {
            ..=8 => digits(prefix),
            _ => Err("use 1 to 8 digits".to_owned()),
        })?;
        rules::list("publish", &self.publish, MOST_PATTERNS, pattern)?;
        rules::list("hide", &self.hide, MOST_PATTERNS, pattern)?;
        rules::list("emergency", &self.emergency, MOST_PATTERNS / 2, digits)?;
        rules::optional("callback", &self.callback, |number| match number.len() {
            ..=16 => rules::external_number(number),
            _ => Err("use at most 15 digits, optionally after +".to_owned()),
        })?;
        rules::optional("visitor_context", &self.visitor_context, context)?;
        rules::list("emergency_routes", &self.emergency_routes, MOST_PATTERNS, pattern)?;
        let endpoints = Vec::from_iter(self.extension.keys().cloned());
        rules::list("extension", &endpoints, MOST_ANSWERS, |endpoint| {
            match self.extension[endpoint].as_str() {
                NO_NUMBER => Ok(()),
                answer => number(answer).map_err(|why| format!("{why}, or {NO_NUMBER}")),
            }
        })?;
        rules::list("not_emergency", &self.not_emergency, MOST_PATTERNS, |text| {
            let is_stated = self.emergency.iter().any(|stated| stated == text);
            pattern(text).and((!is_stated).then_some(()).ok_or("it is in `emergency` too".to_owned()))
        })?;
        rules::list("elsewhere", &self.elsewhere, MOST_PATTERNS, pattern)?;
        rules::list("internal_numbers", &self.internal_numbers, MOST_PATTERNS, digits)?;
        rules::list("unadopted", &self.unadopted, MOST_PATTERNS, |line| {
            let is_plain = !line.contains(char::is_control);
            is_plain.then_some(()).ok_or("use no control characters".to_owned())
        })
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let edge = check
            .view
            .node_by_name(&check.record.id)?
            .filter(|node| is_edge(&node.value));
        Ok(edge.map(|_| "an edge node cannot be a home".to_owned()))
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        let text = "its dialplan has no known emergency number, so the emergency calls of visitors leave through \
                    their home; name it with --emergency";
        let is_missing = check.view.node_by_name(&check.record.id)?.is_none();
        let missing = "no node has this name, so it has no effect until one joins";
        Ok(rules::warnings([
            (is_missing, missing),
            (self.emergency_routes.is_empty(), text),
        ]))
    }
}

/// Marks the user with the same id as the mirror of an extension. If that user has a device, it has the id too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HomeExtension {
    /// The id of its [`Home`].
    pub home: String,
    /// Its PJSIP endpoint there.
    pub endpoint: String,
    /// Its number there. `None` if it is gone, but a record still needs the user.
    pub number: Option<String>,
    /// Whether its phone can register at other servers.
    pub roams: bool,
    /// The options that its endpoint has at other servers, as in a [`Profile`].
    pub options: BTreeMap<String, String>,
}

pub(super) fn endpoint_key(home: &str, endpoint: &str) -> String {
    format!("the endpoint |{home}/{endpoint}")
}

impl HomeExtension {
    /// Its options.
    #[must_use]
    pub fn profile(&self) -> Profile {
        self.options.clone().into_iter().collect()
    }
}

impl Kind for HomeExtension {
    const NAME: &'static str = "home-extension";
    const HELP: &'static str = "The extensions of homes";
    const ACCESS: Access = ADMIN;
    const FIELDS: &'static [Field] = &[
        Field::new("home", Text, LEVEL, "Its home").required(),
        Field::new("endpoint", Text, LEVEL, "Its endpoint there").required(),
        Field::new("number", Text, LEVEL, "Its number there"),
        Field::new("roams", Boolean, LEVEL, "Its phone can register at other servers"),
        Field::new("options", Map, LEVEL, "PJSIP option that it has at other servers"),
    ];
    const EXAMPLE: &'static str =
        r#"{"endpoint":"101","home":"n1","number":"101","options":{"media_encryption":"sdes"},"roams":true}"#;
    const OWNER: Option<Owner> = Some(Owner::User);
    const INTERNAL: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("home", &self.home, rules::id)?;
        rules::value("endpoint", &self.endpoint, rules::id)?;
        rules::optional("number", &self.number, number)?;
        self.profile().validate()
    }

    fn level(&self) -> u32 {
        self.number.as_deref().map_or(0, level_of)
    }

    fn keys(&self) -> Vec<String> {
        Vec::from_iter(self.number.as_ref().map(|_| endpoint_key(&self.home, &self.endpoint)))
    }
}

/// A published number that is no extension, such as a ring group. Its id is [`HomeNumber::published`], with `star.`
/// for `*` and `plus.` for `+`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HomeNumber {
    /// The id of its [`Home`].
    pub home: String,
    /// Its number there.
    pub number: String,
    /// Its number in the federation.
    pub published: String,
}

impl Kind for HomeNumber {
    const NAME: &'static str = "home-number";
    const HELP: &'static str = "The groups, queues and other numbers that homes publish";
    const ACCESS: Access = ADMIN;
    const FIELDS: &'static [Field] = &[
        Field::new("home", Text, LEVEL, "Its home").required(),
        Field::new("number", Text, LEVEL, "Its number there").required(),
        Field::new("published", Text, LEVEL, "Its number in the federation").required(),
    ];
    const EXAMPLE: &'static str = r#"{"home":"n1","number":"600","published":"7600"}"#;
    const INTERNAL: bool = true;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Terminal,
        feature: None,
        plan: |planner, record, _, follows| {
            let published: Self = planner.view.record_or_default(&record.id)?;
            planner.explain(format!("it is {} at its home {}", published.number, published.home));
            Ok(planner.enter(Service::Home, &record.id, follows))
        },
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("home", &self.home, rules::id)?;
        rules::value("number", &self.number, number)?;
        rules::value("published", &self.published, rules::number)
    }

    fn level(&self) -> u32 {
        level_of(&self.number)
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers([&self.published])
    }
}
