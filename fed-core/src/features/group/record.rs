//! Ring groups.

use serde::{Deserialize, Serialize};

use crate::call::{Check, Destination, Entry, Objection, Reach, Warnings};
use crate::features::{DISPLAY_NAME, LEVEL, voicemail};
use crate::ids::Number;
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, RecordRef, rules};

/// Users who share a number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Group {
    /// Its display name.
    pub name: Option<String>,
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
    /// What the members' phones show before the caller's name.
    pub name_prefix: Option<String>,
}

impl Default for Group {
    fn default() -> Self {
        Self {
            name: None,
            number: Vec::new(),
            member: Vec::new(),
            strategy: Self::ALL.to_owned(),
            ring_timeout: 20,
            overflow: None,
            mailbox: None,
            name_prefix: None,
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

    pub(crate) fn check_member(member: &str) -> Result<(), String> {
        rules::id(Self::nested(member).unwrap_or(member))
    }

    /// The user or group that a member entry names.
    pub(crate) fn reference(member: &str) -> RecordRef {
        Self::nested(member).map_or_else(
            || Owner::User.reference(member),
            |group| RecordRef::new(Self::NAME, group),
        )
    }
}

const STRATEGIES: &[&str] = &[Group::ALL, "in-order", Group::ROUND_ROBIN];

impl Kind for Group {
    const NAME: &'static str = "group";
    const HELP: &'static str = "Ring groups";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", FieldType::List, 6, "Number of the group").labelled("Numbers"),
        Field::new(
            "member",
            FieldType::List,
            6,
            "User id, or group:NAME for the members of another group",
        )
        .labelled("Members")
        .input(Input::Reference(&["user", "group"])),
        Field::new(
            "strategy",
            FieldType::Text,
            6,
            "How members ring: all (default), in-order or round-robin",
        )
        .input(Input::Choice(STRATEGIES)),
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
        )
        .input(Input::Destination),
        Field::new(
            "mailbox",
            FieldType::Text,
            6,
            "User whose mailbox takes calls that remain unanswered",
        )
        .input(Input::Reference(&["user"])),
        Field::new(
            "name_prefix",
            FieldType::Text,
            LEVEL,
            "Text that phones show before the caller's name",
        )
        .advanced(),
        DISPLAY_NAME,
    ];
    const EXAMPLE: &'static str = r#"{"mailbox":"example","member":["example"],"name":"Sales","name_prefix":"Sales:","number":["500"],"overflow":"example","ring_timeout":10,"strategy":"in-order"}"#;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Relay,
        feature: None,
        plan: super::plan,
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::optional("name", &self.name, rules::display_name)?;
        rules::list("number", &self.number, 100, rules::number)?;
        rules::list("member", &self.member, 100, Self::check_member)?;
        rules::optional("name_prefix", &self.name_prefix, rules::name_prefix)?;
        rules::one_of(&self.strategy, STRATEGIES).map_err(|why| InvalidField::new("strategy", why))?;
        rules::range("ring_timeout", self.ring_timeout, 1..=300)?;
        rules::optional("overflow", &self.overflow, Destination::check)?;
        rules::optional("mailbox", &self.mailbox, rules::id)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.member
            .iter()
            .chain(&self.mailbox)
            .map(|member| Self::reference(member))
            .collect()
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

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        let mut warnings = rules::warnings([(
            super::members(check.view, &self.member)?.is_empty(),
            "it has no members",
        )]);
        warnings.extend(voicemail::missing(check.view, self.mailbox.as_ref())?);
        Ok(warnings)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        check.hosted(None)
    }
}
