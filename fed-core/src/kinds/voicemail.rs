//! The kinds of voicemail: mailbox options, message metadata, delivery receipts and mail servers.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Access, Field, FieldType, InvalidField, Kind, Owner};
use crate::records::Role;

mod message;
mod smtp;

pub use message::{Greeting, VoiceMessage, VoicemailReceipts};
pub use smtp::SmtpServer;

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
        (4..=12).contains(&pin.len()) && pin.bytes().all(|byte| byte.is_ascii_digit())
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
            "Address that gets each message (see `smtp`)",
        ),
        Field::secret("pin", 6, "PIN of 4 to 12 digits", |pin| {
            Self::is_pin(pin).then_some(()).ok_or("use 4 to 12 digits")
        }),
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

fn require(valid: bool, field: &str, rule: &str) -> Result<(), InvalidField> {
    valid.then_some(()).ok_or_else(|| InvalidField::new(field, rule))
}

const ADDRESS_RULE: &str = "use one e-mail address, such as alice@example.com";

fn is_address(text: &str) -> bool {
    text.split_once('@')
        .is_some_and(|(local, host)| local.len() <= 64 && is_dotted(local, b"-_+'=&") && is_host(host))
}

pub(super) fn is_host(text: &str) -> bool {
    text.len() <= 253 && is_dotted(text, b"-")
}

/// Non-empty parts of letters, digits and `punctuation`, joined by dots.
fn is_dotted(text: &str, punctuation: &[u8]) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || punctuation.contains(&byte);
    text.split('.')
        .all(|part| !part.is_empty() && part.bytes().all(allowed))
}
