//! Call queues.

use serde::{Deserialize, Serialize};

use crate::call::{Check, Destination, Entry, Objection, Reach};
use crate::ids::Number;
use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, Music, Owner, RecordRef, rules};

/// Callers who wait in one order for the next free member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Queue {
    /// Its numbers; at least one.
    pub number: Vec<String>,
    /// User ids.
    pub member: Vec<String>,
    /// `all`, `in-order`, `round-robin` or `least-recent`.
    pub strategy: String,
    /// Seconds for which a member rings.
    pub ring_timeout: u64,
    /// Seconds after a call in which a member gets no other.
    pub wrap_up: u64,
    /// Seconds after which a caller overflows; 0 is unlimited.
    pub max_wait: u64,
    /// The most waiting callers; 0 is unlimited.
    pub max_callers: u64,
    /// The number for calls that the queue does not serve.
    pub overflow: Option<String>,
    /// The user whose mailbox takes calls that remain unanswered.
    pub mailbox: Option<String>,
    /// The name of the node that hosts it first.
    pub node: Option<String>,
    /// The [`Music`] for waiting callers.
    pub music: Option<String>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            number: Vec::new(),
            member: Vec::new(),
            strategy: "all".to_owned(),
            ring_timeout: 15,
            wrap_up: 0,
            max_wait: 0,
            max_callers: 0,
            overflow: None,
            mailbox: None,
            node: None,
            music: None,
        }
    }
}

impl Kind for Queue {
    const NAME: &'static str = "queue";
    const HELP: &'static str = "Call queues";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", FieldType::List, 6, "Number of the queue"),
        Field::new("member", FieldType::List, 6, "User id"),
        Field::new(
            "strategy",
            FieldType::Text,
            6,
            "How members ring: all (default), in-order, round-robin or least-recent",
        ),
        Field::new(
            "ring_timeout",
            FieldType::Integer,
            6,
            "Seconds for which a member rings (default 15)",
        ),
        Field::new(
            "wrap_up",
            FieldType::Integer,
            6,
            "Seconds between a member's calls (default 0)",
        ),
        Field::new(
            "max_wait",
            FieldType::Integer,
            6,
            "Seconds until a caller overflows (default 0: unlimited)",
        ),
        Field::new(
            "max_callers",
            FieldType::Integer,
            6,
            "Most waiting callers (default 0: unlimited)",
        ),
        Field::new(
            "overflow",
            FieldType::Text,
            6,
            "Number or other destination for calls that the queue does not serve",
        ),
        Field::new(
            "mailbox",
            FieldType::Text,
            6,
            "User whose mailbox takes calls that remain unanswered",
        ),
        Field::new(
            "node",
            FieldType::Text,
            6,
            "Name of the node that hosts it until that node fails",
        ),
        Field::new("music", FieldType::Text, 8, "Hold music for waiting callers"),
    ];
    const EXAMPLE: &'static str = r#"{"mailbox":"example","max_callers":9,"max_wait":60,"member":["example"],"music":"example","node":"n1","number":["600"],"overflow":"example","ring_timeout":10,"strategy":"in-order","wrap_up":5}"#;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Relay,
        feature: None,
        plan: super::plan,
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::required_numbers(&self.number)?;
        rules::list("member", &self.member, 200, rules::id)?;
        rules::one_of(&self.strategy, &["all", "in-order", "round-robin", "least-recent"])
            .map_err(|why| InvalidField::new("strategy", why))?;
        rules::range("ring_timeout", self.ring_timeout, 1..=300)?;
        rules::range("wrap_up", self.wrap_up, 0..=3600)?;
        rules::range("max_wait", self.max_wait, 0..=86_400)?;
        rules::range("max_callers", self.max_callers, 0..=10_000)?;
        rules::optional("overflow", &self.overflow, Destination::check)?;
        rules::optional("mailbox", &self.mailbox, rules::id)?;
        rules::optional("music", &self.music, rules::id)?;
        rules::optional("node", &self.node, rules::node_name)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.member
            .iter()
            .chain(&self.mailbox)
            .map(|id| Owner::User.reference(id))
            .chain(self.music.iter().map(|id| RecordRef::new(Music::NAME, id)))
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

    fn objection(&self, check: &Check<'_>) -> Objection {
        check.hosted(self.node.as_deref())
    }
}
