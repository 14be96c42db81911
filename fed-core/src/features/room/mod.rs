//! Conference rooms.

use serde::{Deserialize, Serialize};

use super::LEVEL;
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::call::{Check, Entry, Objection, Reach, Warnings};
use crate::ids::Number;
use crate::kinds::Schema;
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, rules};

pub(crate) const PERMISSION: Permission = Permission::new("room", 6);

/// The caller's server checks the PIN, so edges get it.
pub(super) const FEATURE: Declaration =
    Declaration::new(&[|| Schema::new::<Room>(AtEdges::AllWithSecrets)]).with_permissions(&[PERMISSION]);

/// A conference that callers join from any node.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Room {
    /// Its numbers; at least one.
    pub number: Vec<String>,
    /// The PIN that callers must enter.
    pub pin: Option<String>,
    /// The most participants; 0 is unlimited.
    pub max_members: u64,
    /// The name of the node that hosts it first.
    pub node: Option<String>,
    /// The PIN that makes a caller a moderator.
    pub moderator_pin: Option<String>,
    /// Whether the others wait while no moderator is there.
    pub wait_for_moderator: bool,
}

impl Kind for Room {
    const NAME: &'static str = "room";
    const HELP: &'static str = "Conference rooms";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", FieldType::List, 6, "Number of the room")
            .labelled("Numbers")
            .required(),
        Field::secret("pin", 6, "PIN of 4 to 12 digits", rules::pin).labelled("PIN"),
        Field::new(
            "max_members",
            FieldType::Integer,
            6,
            "Most participants (default 0: unlimited)",
        ),
        Field::new(
            "node",
            FieldType::Text,
            6,
            "Name of the node that hosts it until that node fails",
        )
        .labelled("Server")
        .input(Input::Reference(&["node"]))
        .advanced(),
        Field::secret(
            "moderator_pin",
            LEVEL,
            "PIN of 4 to 12 digits for moderators",
            rules::pin,
        )
        .labelled("Moderator PIN"),
        Field::new(
            "wait_for_moderator",
            FieldType::Boolean,
            LEVEL,
            "Participants hear music while no moderator is there",
        ),
    ];
    const EXAMPLE: &'static str = r#"{"max_members":10,"moderator_pin":"8150","node":"n1","number":["900"],"pin":"4711","wait_for_moderator":true}"#;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Terminal,
        feature: Some(PERMISSION),
        plan: |planner, record, _, follows| {
            planner.explain_host(record)?;
            if planner
                .view
                .sealed_record::<Self>(&record.id)?
                .is_some_and(|room| room.value.wait_for_moderator)
            {
                planner.explain("participants wait for a moderator".to_owned());
            }
            planner.invoke(Service::Room, Some(PERMISSION), &record.id, follows)
        },
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::required_numbers(&self.number)?;
        rules::range("max_members", self.max_members, 0..=1000)?;
        if self.wait_for_moderator && self.moderator_pin.is_none() {
            return Err(InvalidField::new("wait_for_moderator", "it needs a moderator PIN"));
        }
        rules::optional("node", &self.node, rules::node_name)
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        check.hosted(self.node.as_deref())
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        // Without the key, the PINs cannot be compared.
        let opened = check.view.record::<Self>(&check.record.id).ok().flatten();
        let is_same = opened.is_some_and(|room| room.value.pin.is_some() && room.value.pin == room.value.moderator_pin);
        Ok(rules::warnings([(
            is_same,
            "its two PINs are the same, so every participant is a moderator",
        )]))
    }
}
