//! The companion of a device: the fields that the frozen [`crate::records::Device`] lacks.

use serde::{Deserialize, Serialize};

use super::{Access, Field, FieldType, ID_RULE, Input, InvalidField, Kind, Owner, Profile, RecordRef, is_id};
use crate::records::Role;

/// The profile and the authentication name of a device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DeviceOptions {
    /// Its profile; `None`: [`Profile::DEFAULT`], if that exists.
    pub profile: Option<String>,
    /// The digest user name; `None`: the device id. The device's digest is computed from it.
    pub auth_name: Option<String>,
}

impl DeviceOptions {
    /// Options with these values. An empty text is the same as `None`.
    #[must_use]
    pub fn new(profile: Option<&str>, auth_name: Option<&str>) -> Self {
        let set = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        Self {
            profile: set(profile),
            auth_name: set(auth_name),
        }
    }

    /// The name with which the device authenticates.
    #[must_use]
    pub fn auth_name_or<'a>(&'a self, device: &'a str) -> &'a str {
        self.auth_name.as_deref().unwrap_or(device)
    }

    /// The name of the profile that applies.
    #[must_use]
    pub fn profile_name(&self) -> &str {
        self.profile.as_deref().unwrap_or(Profile::DEFAULT)
    }
}

impl Kind for DeviceOptions {
    const NAME: &'static str = "device-options";
    const HELP: &'static str = "Profiles and authentication names of devices";
    const ACCESS: Access = Access {
        read: Role::Reader,
        write: Role::Operator,
    };
    const FIELDS: &'static [Field] = &[
        Field::new("profile", FieldType::Text, 5, "Profile of the device").input(Input::Reference(&["profile"])),
        Field::new(
            "auth_name",
            FieldType::Text,
            5,
            "Authentication name; changes only with the password",
        )
        .labelled("Authentication name"),
    ];
    const EXAMPLE: &'static str = r#"{"auth_name":"0004f2aabbcc","profile":"example"}"#;
    const OWNER: Option<Owner> = Some(Owner::Device);

    fn validate(&self) -> Result<(), InvalidField> {
        if !self.profile.as_deref().is_none_or(is_id) {
            return Err(InvalidField::new("profile", ID_RULE));
        }
        if !self.auth_name.as_deref().is_none_or(is_auth_name) {
            let rule = "use 1 to 79 of A-Z a-z 0-9 . _ - + @ beginning with a letter, a digit or +";
            return Err(InvalidField::new("auth_name", rule));
        }
        Ok(())
    }

    fn references(&self) -> Vec<RecordRef> {
        self.profile
            .iter()
            .map(|name| RecordRef::new(Profile::NAME, name))
            .collect()
    }
}

fn is_auth_name(text: &str) -> bool {
    text.len() <= 79
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '+')
        && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-+@".contains(&c))
}
