//! Ring groups.

use serde::{Deserialize, Serialize};

use crate::call::{Check, Destination, Entry, Objection, Reach};
use crate::ids::Number;
use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, Owner, RecordRef, rules};

/// Users who share a number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Group {
    /// Its numbers.
    pub number: Vec<String>,
    /// User ids, and `group:ID` for the members of another group.
    pub member: Vec<String>,
    /// `all`, `in-order` or `round-robin`.
    pub strategy: String,
    /// Seconds for which a member rings.
    pub ring_timeout: u64,
    /// The number for unanswered calls.
    pub overflow: Option<String>,
    /// The user whose mailbox takes calls that remain unanswered.
    pub mailbox: Option<String>,
}

impl Default for Group {
    fn default() -> Self {
        Self {
            number: Vec::new(),
            member: Vec::new(),
            strategy: Self::ALL.to_owned(),
            ring_timeout: 20,
            overflow: None,
            mailbox: None,
        }
    }
}

impl Group {
    pub(crate) const ALL: &'static str = "all";
    pub(crate) const ROUND_ROBIN: &'static str = "round-robin";

    /// The group that a member entry names, if it names one.
    pub(crate) fn nested(member: &str) -> Option<&str> {
        member.strip_prefix("group:")
    }
}

impl Kind for Group {
    const NAME: &'static str = "group";
    const HELP: &'static str = "Ring groups";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", FieldType::List, 6, "Number of the group"),
        Field::new(
            "member",
            FieldType::List,
            6,
            "User id, or group:NAME for the members of another group",
        ),
        Field::new(
            "strategy",
            FieldType::Text,
            6,
            "How members ring: all (default), in-order or round-robin",
        ),
        Field::new(
            "ring_timeout",
            FieldType::Integer,
            6,
            "Seconds for which a member rings (default 20)",
        ),
        Field::new(
            "overflow",
            FieldType::Text,
            6,
            "Number or other destination for unanswered calls",
        ),
        Field::new(
            "mailbox",
            FieldType::Text,
            6,
            "User whose mailbox takes calls that remain unanswered",
        ),
    ];
    const EXAMPLE: &'static str = r#"{"mailbox":"example","member":["example"],"number":["500"],"overflow":"example","ring_timeout":10,"strategy":"in-order"}"#;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Relay,
        feature: None,
        plan: super::plan,
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::list("number", &self.number, 100, rules::number)?;
        rules::list("member", &self.member, 100, |member| {
            rules::id(Self::nested(member).unwrap_or(member))
        })?;
        rules::one_of(&self.strategy, &[Self::ALL, "in-order", Self::ROUND_ROBIN])
            .map_err(|why| InvalidField::new("strategy", why))?;
        rules::range("ring_timeout", self.ring_timeout, 1..=300)?;
        rules::optional("overflow", &self.overflow, Destination::check)?;
        rules::optional("mailbox", &self.mailbox, rules::id)
    }

    fn references(&self) -> Vec<RecordRef> {
        let reference = |member: &String| match Self::nested(member) {
            Some(group) => RecordRef::new(Self::NAME, group),
            None => Owner::User.reference(member),
        };
        self.member.iter().chain(&self.mailbox).map(reference).collect()
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.overflow.iter().map(|to| Destination::of_overflow(to)).collect()
    }

    fn level(&self) -> u32 {
        Destination::overflow_level(self.overflow.as_deref())
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        check.hosted(None)
    }
}
