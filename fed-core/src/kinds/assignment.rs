//! The server to which a user's DNS name leads.

use serde::{Deserialize, Serialize};

use super::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, rules};

/// A user's assigned server. While it is down, drained or removed, the user's name leads to another one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Assignment {
    /// The name of the node.
    pub node: String,
}

impl Kind for Assignment {
    const NAME: &'static str = "assignment";
    const HELP: &'static str = "Assigned servers of users";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[Field::new(
        "node",
        FieldType::Text,
        7,
        "Name of the node to which the user's DNS name leads",
    )
    .labelled("Server")
    .input(Input::Reference(&["node"]))
    .required()];
    const EXAMPLE: &'static str = r#"{"node":"n1"}"#;
    const OWNER: Option<Owner> = Some(Owner::User);

    fn validate(&self) -> Result<(), InvalidField> {
        rules::node_name(&self.node).map_err(|why| InvalidField::new("node", why))
    }
}
