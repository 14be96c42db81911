//! The password of an IAX2 device. IAX2 hashes it with each challenge, so a stored digest cannot replace it.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Access, Field, InvalidField, Kind, Owner};
use crate::records::Role;

/// The password of the device with the same id. It applies only while the device's digest is computed from it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Iax2Secret {
    /// The password.
    pub secret: Option<String>,
}

/// Omits the password.
impl fmt::Debug for Iax2Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Iax2Secret").finish_non_exhaustive()
    }
}

impl Kind for Iax2Secret {
    const NAME: &'static str = "iax2-secret";
    const HELP: &'static str = "Passwords of IAX2 devices";
    const ACCESS: Access = Access {
        read: Role::Reader,
        write: Role::Operator,
    };
    const FIELDS: &'static [Field] = &[Field::secret("secret", 7, "Password of the device", |secret| {
        // A semicolon would separate alternative passwords.
        let is_valid = (1..80).contains(&secret.len()) && secret.bytes().all(|c| c.is_ascii_graphic() && c != b';');
        is_valid
            .then_some(())
            .ok_or("use 1 to 79 printable ASCII characters, without spaces and semicolons")
    })];
    const EXAMPLE: &'static str = r#"{"secret":"correct-horse"}"#;
    const OWNER: Option<Owner> = Some(Owner::Device);

    fn validate(&self) -> Result<(), InvalidField> {
        Ok(())
    }
}
