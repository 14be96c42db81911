//! The companion of a user: the settings that the frozen [`crate::records::User`] lacks.

use serde::{Deserialize, Serialize};

use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, SetBy, rules};

/// Settings that users change by feature code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct UserOptions {
    /// Whether a second call rings during a call.
    pub call_waiting: bool,
    /// Whether the user takes no queue calls for now.
    pub paused: bool,
    /// The queues of which the user is a member, but logged out.
    pub logged_out: Vec<String>,
}

impl Default for UserOptions {
    fn default() -> Self {
        Self {
            call_waiting: true,
            paused: false,
            logged_out: Vec::new(),
        }
    }
}

impl Kind for UserOptions {
    const NAME: &'static str = "user-options";
    const HELP: &'static str = "Call waiting and queue status of users";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new(
            "call_waiting",
            FieldType::Boolean,
            6,
            "A second call rings during a call (default true)",
        )
        .set_by(SetBy::Use),
        Field::new("paused", FieldType::Boolean, 6, "The user takes no queue calls for now").set_by(SetBy::Use),
        Field::new(
            "logged_out",
            FieldType::List,
            6,
            "Queue from which the user is logged out",
        )
        .labelled("Logged out of")
        .input(Input::Reference(&["queue"]))
        .set_by(SetBy::Use),
    ];
    const EXAMPLE: &'static str = r#"{"call_waiting":false,"logged_out":["example"],"paused":true}"#;
    const OWNER: Option<Owner> = Some(Owner::User);
    const NODE_WRITABLE: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::list("logged_out", &self.logged_out, 250, rules::id)
    }
}
