//! Outbound routes: which trunks carry calls to which numbers.

use serde::{Deserialize, Serialize};

use crate::call::{Check, Objection};
use crate::features::trunk::Index;
use crate::kinds::FieldType::{Boolean, Integer, List, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, Provider, RecordRef, Trunk, rules};

pub(super) const MOST_TRUNKS: usize = 8;

/// The trunks for the numbers that match its patterns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct OutboundRoute {
    /// Patterns of the numbers as they are dialled.
    pub pattern: Vec<String>,
    /// In the order of failover: a trunk, or several that share the calls, such as `a:3+b:1`.
    pub trunk: Vec<String>,
    /// Characters removed from the start of the number.
    pub strip: u64,
    /// What is then put before it.
    pub prepend: Option<String>,
    /// The caller ID; each final `X` stands for a digit from the end of the caller's number.
    pub caller_id: Option<String>,
    /// Simultaneous calls in the whole federation; 0 is unlimited.
    pub max_channels: u64,
    /// Whether the trunks of the caller's site come first.
    pub prefer_site: bool,
}

impl OutboundRoute {
    /// Each trunk as (position, id, weight). A malformed weight is 0.
    pub(crate) fn shares(&self) -> impl Iterator<Item = (usize, &str, u16)> {
        self.trunk.iter().enumerate().flat_map(|(position, shared)| {
            shared.split('+').map(move |share| {
                let (id, weight) = share.split_once(':').unwrap_or((share, "1"));
                (position, id, weight.parse().unwrap_or(0))
            })
        })
    }
}

impl Kind for OutboundRoute {
    const NAME: &'static str = "outbound-route";
    const HELP: &'static str = "Which trunks carry calls to which external numbers";
    const ACCESS: Access = Provider::ACCESS;
    const FIELDS: &'static [Field] = &[
        Field::new("pattern", List, 7, "Pattern of dialled numbers, such as 0Z. or 112")
            .labelled("Patterns")
            .required(),
        Field::new(
            "trunk",
            List,
            7,
            "Trunk, in the order of failover; a:3+b:1 shares the calls by weight",
        )
        .labelled("Trunks")
        .input(Input::Reference(&["trunk"]))
        .required(),
        Field::new("strip", Integer, 7, "Characters to remove from the start of the number"),
        Field::new("prepend", Text, 7, "Digits to put before the number after that"),
        Field::new(
            "caller_id",
            Text,
            7,
            "Caller ID; final Xs take the last digits of the caller's number",
        )
        .phone_number()
        .labelled("Caller ID"),
        Field::new(
            "max_channels",
            Integer,
            7,
            "Simultaneous calls in the federation (default 0: unlimited)",
        )
        .advanced(),
        Field::new(
            "prefer_site",
            Boolean,
            crate::features::site::LEVEL,
            "Try the trunks of the caller's site first",
        )
        .advanced(),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"caller_id":"+120255501XX","max_channels":5,"pattern":["9NXXNXXXXXX"],"prefer_site":true,"#,
        r#""prepend":"+1","strip":1,"trunk":["example"]}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        rules::range("strip", self.strip, 0..=20)?;
        rules::required("pattern", &self.pattern, 500, |text| {
            match Index::Outbound.parse(text)?.length() {
                Some(length) if length + usize::from(self.prepend.is_some()) <= self.strip as usize => {
                    Err("nothing would be left to dial: lower strip".to_owned())
                }
                _ => Ok(()),
            }
        })?;
        let trunks: Vec<String> = self.shares().map(|(_, id, _)| id.to_owned()).collect();
        rules::required("trunk", &trunks, MOST_TRUNKS, rules::id)?;
        if self.shares().any(|(.., weight)| !(1..=1_000).contains(&weight)) {
            return Err(InvalidField::new("trunk", "use weights from 1 to 1000, as in a:3+b:1"));
        }
        rules::optional("prepend", &self.prepend, |text| {
            let keys = text.strip_prefix('+').unwrap_or(text);
            let valid = (1..=20).contains(&text.len()) && keys.chars().all(|c| c.is_ascii_digit() || "*#".contains(c));
            valid
                .then_some(())
                .ok_or_else(|| "use up to 20 of 0-9 * #, optionally after +".to_owned())
        })?;
        rules::optional("caller_id", &self.caller_id, |text| {
            rules::external_number(text.trim_end_matches('X'))
        })?;
        rules::range("max_channels", self.max_channels, 0..=100_000)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.shares()
            .map(|(_, id, _)| RecordRef::new(Trunk::NAME, id))
            .collect()
    }

    fn keys(&self) -> Vec<String> {
        Index::Outbound.keys(&self.pattern)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        crate::trunks::objection(check.view, check.record)
    }
}
