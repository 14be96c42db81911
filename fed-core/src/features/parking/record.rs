//! Parking lots.

use serde::{Deserialize, Serialize};

use crate::call::service::Service;
use crate::call::{Destination, Entry, Reach};
use crate::features::LEVEL;
use crate::ids::Number;
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, RecordRef, rules};

const MAX_SLOTS: u32 = 100;
const HIGHEST_SLOT: u64 = 99_999_999;

/// A range of slots in which calls are parked, and from which they are retrieved at any node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ParkingLot {
    /// The number of the first slot.
    pub first: u32,
    /// The number of the last slot.
    pub last: u32,
    /// Seconds until a parked call returns to the device that parked it.
    pub return_after: u32,
    /// The users whose park code leads here. A lot without members serves the users who are in no lot.
    pub member: Vec<String>,
    /// The [`Destination`] that a returning call tries before its parker.
    pub return_to: Option<String>,
    /// What phones show before the name of a returning caller, instead of the slot.
    pub name_prefix: Option<String>,
}

impl Default for ParkingLot {
    fn default() -> Self {
        Self {
            first: 0,
            last: 0,
            return_after: 120,
            member: Vec::new(),
            return_to: None,
            name_prefix: None,
        }
    }
}

impl ParkingLot {
    /// Its slots, in order.
    pub fn slots(&self) -> impl Iterator<Item = u32> + use<> {
        // Also called during apply, for bodies that this node has not validated.
        (self.first..=self.last).take(MAX_SLOTS as usize)
    }
}

impl Kind for ParkingLot {
    const NAME: &'static str = "parking-lot";
    const HELP: &'static str = "Parking lots";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("first", FieldType::Integer, 6, "Number of the first slot")
            .labelled("First slot")
            .required(),
        Field::new("last", FieldType::Integer, 6, "Number of the last slot")
            .labelled("Last slot")
            .required(),
        Field::new(
            "return_after",
            FieldType::Integer,
            6,
            "Seconds until a call returns to its parker (default 120)",
        ),
        Field::new(
            "member",
            FieldType::List,
            6,
            "User whose park code leads here (default: users in no other lot)",
        )
        .labelled("Members")
        .input(Input::Reference(&["user"])),
        Field::new(
            "return_to",
            FieldType::Text,
            LEVEL,
            "Destination of calls that return (default: the parker)",
        )
        .input(Input::Destination),
        Field::new(
            "name_prefix",
            FieldType::Text,
            LEVEL,
            "Text that phones show before the name of a returning caller (default: Parked and the slot)",
        )
        .advanced(),
    ];
    const EXAMPLE: &'static str = r#"{"first":7101,"last":7102,"member":["example"],"name_prefix":"Back:","return_after":60,"return_to":"example"}"#;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Internal,
        feature: Some(super::PERMISSION),
        plan: |planner, record, slot, follows| {
            let lot: Self = planner.view.record_or_default(&record.id)?;
            let to = lot.return_to.as_deref().unwrap_or("its parker");
            planner.explain(format!("a parked call returns to {to} after {} s", lot.return_after));
            planner.invoke(Service::Unpark, Some(super::PERMISSION), slot, follows)
        },
    });

    fn validate(&self) -> Result<(), InvalidField> {
        let first = u64::from(self.first);
        rules::range("first", first, 1..=HIGHEST_SLOT)?;
        rules::range(
            "last",
            self.last.into(),
            first..=HIGHEST_SLOT.min(first + u64::from(MAX_SLOTS) - 1),
        )?;
        rules::range("return_after", self.return_after.into(), 1..=3_600)?;
        rules::optional("return_to", &self.return_to, Destination::check)?;
        rules::optional("name_prefix", &self.name_prefix, rules::name_prefix)?;
        rules::list("member", &self.member, 200, rules::id)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.member.iter().map(|id| Owner::User.reference(id)).collect()
    }

    fn destinations(&self) -> Vec<Destination> {
        self.return_to.iter().map(|to| Destination::parse(to)).collect()
    }

    fn numbers(&self) -> Vec<Number> {
        self.slots().map(|slot| Number::stored(slot.to_string())).collect()
    }
}
