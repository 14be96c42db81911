//! Pickup groups.

use serde::{Deserialize, Serialize};

use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, RecordRef, rules};

/// Users who answer each other's calls with the pickup code.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PickupGroup {
    /// Their ids.
    pub member: Vec<String>,
}

impl Kind for PickupGroup {
    const NAME: &'static str = "pickup-group";
    const HELP: &'static str = "Groups of users who pick up each other's calls";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[Field::new("member", FieldType::List, 6, "User in the group")
        .labelled("Members")
        .input(Input::Reference(&["user"]))];
    const EXAMPLE: &'static str = r#"{"member":["example"]}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::list("member", &self.member, 200, rules::id)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.member.iter().map(|id| Owner::User.reference(id)).collect()
    }
}
