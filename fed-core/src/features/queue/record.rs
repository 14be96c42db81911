//! Call queues.

use serde::{Deserialize, Serialize};

use crate::call::{Check, Destination, Entry, Objection, Reach, Warnings};
use crate::features::{DISPLAY_NAME, LEVEL, voicemail};
use crate::ids::Number;
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Music, Owner, RecordRef, Sound, rules};

/// Callers who wait in one order for the next free member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Queue {
    /// Its display name.
    pub name: Option<String>,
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
    /// The [`Sound`] that callers hear before they wait.
    pub greeting: Option<String>,
    /// Seconds between announcements of a caller's position; 0 is never.
    pub announce_position: u64,
    /// The key with which a caller leaves.
    pub exit_key: Option<String>,
    /// Where that key leads, instead of the overflow.
    pub exit_to: Option<String>,
    /// `USER=N`: a member rings only if all with a lower number are unavailable. The default is 1.
    pub priority: Vec<String>,
    /// The consecutive missed calls after which a member is paused; 0 is never.
    pub auto_pause: u64,
    /// What the members' phones show before the caller's name.
    pub name_prefix: Option<String>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            name: None,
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
            greeting: None,
            announce_position: 0,
            exit_key: None,
            exit_to: None,
            priority: Vec::new(),
            auto_pause: 0,
            name_prefix: None,
        }
    }
}

impl Queue {
    /// Whether calls that it does not serve go elsewhere.
    #[must_use]
    pub fn overflows(&self) -> bool {
        self.overflow.is_some() || self.mailbox.is_some()
    }

    /// A member's priority, from 1.
    #[must_use]
    pub fn priority_of(&self, member: &str) -> u8 {
        let mut all = self.priority.iter().filter_map(|text| priority(text));
        all.find(|(user, _)| *user == member)
            .map_or(1, |(_, priority)| priority.max(1))
    }
}

fn priority(text: &str) -> Option<(&str, u8)> {
    let (user, number) = text.split_once('=')?;
    Some((user, number.parse().ok()?))
}

const STRATEGIES: &[&str] = &["all", "in-order", "round-robin", "least-recent"];

impl Kind for Queue {
    const NAME: &'static str = "queue";
    const HELP: &'static str = "Call queues";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", FieldType::List, 6, "Number of the queue")
            .labelled("Numbers")
            .required(),
        Field::new("member", FieldType::List, 6, "User id")
            .labelled("Members")
            .input(Input::Reference(&["user"])),
        Field::new(
            "strategy",
            FieldType::Text,
            6,
            "How members ring: all (default), in-order, round-robin or least-recent",
        )
        .input(Input::Choice(STRATEGIES)),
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
        )
        .advanced(),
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
        )
        .advanced(),
        Field::new(
            "overflow",
            FieldType::Text,
            6,
            "Number or other destination for calls that the queue does not serve",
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
            "node",
            FieldType::Text,
            6,
            "Name of the node that hosts it until that node fails",
        )
        .labelled("Server")
        .input(Input::Reference(&["node"]))
        .advanced(),
        Field::new("music", FieldType::Text, 8, "Hold music for waiting callers").input(Input::Reference(&["music"])),
        Field::new(
            "greeting",
            FieldType::Text,
            LEVEL,
            "Sound that callers hear before they wait",
        )
        .input(Input::Reference(&["sound"])),
        Field::new(
            "announce_position",
            FieldType::Integer,
            LEVEL,
            "Seconds between announcements of a caller's position (default 0: never)",
        )
        .advanced(),
        Field::new(
            "exit_key",
            FieldType::Text,
            LEVEL,
            "Key with which a caller leaves the queue",
        )
        .advanced(),
        Field::new(
            "exit_to",
            FieldType::Text,
            LEVEL,
            "Destination of that key (default: the overflow or mailbox)",
        )
        .input(Input::Destination)
        .advanced(),
        Field::new(
            "priority",
            FieldType::List,
            LEVEL,
            "USER=N: rings only if all members with a lower N are unavailable (default 1)",
        )
        .labelled("Priorities")
        .advanced(),
        Field::new(
            "auto_pause",
            FieldType::Integer,
            LEVEL,
            "Consecutive missed calls after which a member is paused (default 0: never)",
        )
        .advanced(),
        Field::new(
            "name_prefix",
            FieldType::Text,
            LEVEL,
            "Text that phones show before the caller's name",
        )
        .advanced(),
        DISPLAY_NAME,
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"announce_position":30,"auto_pause":3,"exit_key":"0","exit_to":"mailbox:example","greeting":"example","#,
        r#""mailbox":"example","max_callers":9,"max_wait":60,"member":["example"],"music":"example","#,
        r#""name":"Customer Service","name_prefix":"Support:","node":"n1","number":["600"],"overflow":"example","priority":["example=2"],"#,
        r#""ring_timeout":10,"strategy":"in-order","wrap_up":5}"#
    );
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Relay,
        feature: None,
        plan: super::plan,
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::optional("name", &self.name, rules::display_name)?;
        rules::required_numbers(&self.number)?;
        rules::list("member", &self.member, 200, rules::id)?;
        rules::one_of(&self.strategy, STRATEGIES).map_err(|why| InvalidField::new("strategy", why))?;
        rules::range("ring_timeout", self.ring_timeout, 1..=300)?;
        rules::range("wrap_up", self.wrap_up, 0..=3600)?;
        rules::range("max_wait", self.max_wait, 0..=86_400)?;
        rules::range("max_callers", self.max_callers, 0..=10_000)?;
        rules::optional("overflow", &self.overflow, Destination::check)?;
        rules::optional("mailbox", &self.mailbox, rules::id)?;
        rules::optional("music", &self.music, rules::id)?;
        rules::optional("greeting", &self.greeting, rules::id)?;
        if self.announce_position > 0 {
            rules::range("announce_position", self.announce_position, 5..=600)?;
        }
        rules::optional("exit_key", &self.exit_key, |key| {
            match key.len() == 1 && "0123456789*#".contains(key) {
                false => Err("use one of 0-9, * and #".to_owned()),
                true if self.exit_to.is_none() && !self.overflows() => {
                    Err("it needs exit_to, an overflow or a mailbox".to_owned())
                }
                true => Ok(()),
            }
        })?;
        rules::optional("exit_to", &self.exit_to, Destination::check)?;
        rules::list("priority", &self.priority, 200, |text| match priority(text) {
            Some((user, _))
                if self
                    .priority
                    .iter()
                    .filter_map(|text| priority(text))
                    .filter(|(other, _)| *other == user)
                    .count()
                    > 1 =>
            {
                Err("that member has another priority too".to_owned())
            }
            Some((user, 1..=9)) if self.member.iter().any(|member| member == user) => Ok(()),
            _ => Err("write USER=N, with a member and a number from 1 to 9".to_owned()),
        })?;
        rules::range("auto_pause", self.auto_pause, 0..=100)?;
        rules::optional("name_prefix", &self.name_prefix, rules::name_prefix)?;
        rules::optional("node", &self.node, rules::node_name)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.member
            .iter()
            .chain(&self.mailbox)
            .map(|id| Owner::User.reference(id))
            .chain(self.music.iter().map(|id| RecordRef::new(Music::NAME, id)))
            .chain(self.greeting.iter().map(|id| RecordRef::new(Sound::NAME, id)))
            .collect()
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }

    fn destinations(&self) -> Vec<Destination> {
        let overflow = self.overflow.iter().map(|to| Destination::of_overflow(to));
        overflow
            .chain(self.exit_to.iter().map(|to| Destination::parse(to)))
            .collect()
    }

    fn level(&self) -> u32 {
        Destination::overflow_level(self.overflow.as_deref())
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let fault = self
            .greeting
            .as_ref()
            .map(|sound| Sound::fault(check.view, sound))
            .transpose()?
            .flatten();
        fault.map_or_else(|| check.hosted(self.node.as_deref()), |fault| Ok(Some(fault)))
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        let mut warnings = rules::warnings([
            (self.member.is_empty(), "it has no members"),
            (
                self.exit_to.is_some() && self.exit_key.is_none(),
                "exit_to is unused without an exit_key",
            ),
        ]);
        warnings.extend(voicemail::missing(check.view, self.mailbox.as_ref())?);
        Ok(warnings)
    }
}
