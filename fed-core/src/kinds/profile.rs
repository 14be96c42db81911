//! Profiles: named sets of PJSIP endpoint and aor options for devices.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Access, Field, FieldType, InvalidField, Kind};
use crate::records::Role;

mod options;
mod syntax;

const AOR: &str = "aor.";

/// Options of which the first may not exceed the second, each with Asterisk's default.
const ORDERED: [[(&str, u32); 2]; 2] = [
    [("timers_min_se", 90), ("timers_sess_expires", 1800)],
    [("aor.minimum_expiration", 60), ("aor.maximum_expiration", 7200)],
];

/// PJSIP options that override the federation's defaults. Profiles do not inherit from each other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Profile {
    /// Values by option name. Options of the aor have the prefix `aor.`.
    pub options: BTreeMap<String, String>,
}

impl Profile {
    /// The name of the profile for devices that name none.
    pub const DEFAULT: &'static str = "default";

    /// Whether the option exists and can have this value.
    #[doc(hidden)]
    #[must_use]
    pub fn accepts(option: &str, value: &str) -> bool {
        options::syntax_of(option).is_ok_and(|syntax| syntax.check(value).is_ok())
    }

    /// Whether an endpoint has an option of this name.
    #[doc(hidden)]
    #[must_use]
    pub fn is_option(name: &str) -> bool {
        options::static_name(name).is_some() || options::is_owned(name)
    }

    /// The endpoint's options in name order, which puts `deny` before `permit`. `set_var` repeats for each variable.
    pub fn endpoint_options(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let options = self.known().filter(|(name, _)| !name.starts_with(AOR));
        options.flat_map(|(name, value)| {
            let values = value.split(move |c| name == "set_var" && c == syntax::VARIABLE_SEPARATOR);
            values.map(move |value| (name, value))
        })
    }

    /// The aor's options in name order, without their prefix.
    pub fn aor_options(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.known()
            .filter_map(|(name, value)| Some((name.strip_prefix(AOR)?, value)))
    }

    /// Skips options that only a later version allows.
    fn known(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.options
            .iter()
            .filter_map(|(name, value)| Some((options::static_name(name)?, value.as_str())))
    }

    fn number(&self, (name, default): (&str, u32)) -> u32 {
        self.options
            .get(name)
            .and_then(|value| value.parse().ok())
            .unwrap_or(default)
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Profile {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(options: I) -> Self {
        let options = options.into_iter().map(|(name, value)| (name.into(), value.into()));
        Self {
            options: options.collect(),
        }
    }
}

impl Kind for Profile {
    const NAME: &'static str = "profile";
    const HELP: &'static str = "Profiles of PJSIP options (`default` applies to devices without one)";
    // Like the setting `dialplan_context`, a profile's context and ACLs decide who may call what.
    const ACCESS: Access = Access {
        read: Role::Reader,
        write: Role::Admin,
    };
    const FIELDS: &'static [Field] = &[Field::new(
        "options",
        FieldType::Map,
        5,
        "PJSIP endpoint option (dtmf_mode=info) or aor option (aor.qualify_frequency=30)",
    )];
    const EXAMPLE: &'static str = r#"{"options":{"aor.qualify_frequency":"30","media_encryption":"sdes"}}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        let invalid = |name: &str, why: String| InvalidField::new(&format!("option {name}"), why);
        for (name, value) in &self.options {
            options::syntax_of(name)
                .and_then(|syntax| syntax.check(value))
                .map_err(|why| invalid(name, why))?;
        }
        for [low, high] in ORDERED {
            let least = self.number(low);
            if self.number(high) < least {
                return Err(invalid(
                    high.0,
                    format!("it must be at least {}, which is {least}", low.0),
                ));
            }
        }
        Ok(())
    }
}
