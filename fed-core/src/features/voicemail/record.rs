//! The options of a mailbox.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, Owner, rules};
use crate::records::Role;

/// The mailbox of the user with the same id.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Mailbox {
    /// The address that gets a copy of each message.
    pub email: Option<String>,
    /// Without a PIN, only the user's own devices open the mailbox.
    pub pin: Option<String>,
    /// The number of messages at which callers are refused.
    pub max_messages: u64,
    /// The longest message.
    pub max_seconds: u64,
}

impl Mailbox {
    /// Whether `pin` can be a mailbox's PIN.
    #[must_use]
    pub fn is_pin(pin: &str) -> bool {
        rules::pin(pin).is_ok()
    }
}

impl Default for Mailbox {
    fn default() -> Self {
        Self {
            email: None,
            pin: None,
            max_messages: 100,
            max_seconds: 180,
        }
    }
}

/// Omits the PIN.
impl fmt::Debug for Mailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox")
            .field("email", &self.email)
            .finish_non_exhaustive()
    }
}

impl Kind for Mailbox {
    const NAME: &'static str = "voicemail";
    const HELP: &'static str = "Mailboxes and their messages";
    const ACCESS: Access = Access {
        read: Role::Reader,
        write: Role::Operator,
    };
    const FIELDS: &'static [Field] = &[
        Field::new(
            "email",
            FieldType::Text,
            6,
            "Address that gets each message, through the mail server",
        )
        .labelled("E-mail"),
        Field::secret("pin", 6, "PIN of 4 to 12 digits", rules::pin).labelled("PIN"),
        Field::new(
            "max_messages",
            FieldType::Integer,
            6,
            "Quota, 1 to 500 messages (default 100)",
        ),
        Field::new(
            "max_seconds",
            FieldType::Integer,
            6,
            "Longest message, 2 to 600 seconds (default 180)",
        ),
    ];
    const EXAMPLE: &'static str = r#"{"email":"alice@example.com","max_messages":50,"max_seconds":120,"pin":"482913"}"#;
    const OWNER: Option<Owner> = Some(Owner::User);
    const NODE_WRITABLE: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        require(self.email.as_deref().is_none_or(is_address), "email", ADDRESS_RULE)?;
        require((1..=500).contains(&self.max_messages), "max_messages", "use 1 to 500")?;
        require((2..=600).contains(&self.max_seconds), "max_seconds", "use 2 to 600")
    }
}

pub(super) fn require(valid: bool, field: &str, rule: &str) -> Result<(), InvalidField> {
    valid.then_some(()).ok_or_else(|| InvalidField::new(field, rule))
}

pub(super) const ADDRESS_RULE: &str = "use one e-mail address, such as alice@example.com";

pub(crate) fn is_address(text: &str) -> bool {
    text.split_once('@')
        .is_some_and(|(local, host)| local.len() <= 64 && is_dotted(local, b"-_+'=&") && is_host(host))
}

pub(crate) fn is_host(text: &str) -> bool {
    text.len() <= 253 && is_dotted(text, b"-")
}

/// Non-empty parts of letters, digits and `punctuation`, joined by dots.
fn is_dotted(text: &str, punctuation: &[u8]) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || punctuation.contains(&byte);
    text.split('.')
        .all(|part| !part.is_empty() && part.bytes().all(allowed))
}
