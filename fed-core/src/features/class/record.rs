//! Service classes: what their users may dial and use.

use serde::{Deserialize, Serialize};

use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, Profile, rules};
use crate::services::{Feature, Pattern, Patterns};

const ALL_FEATURES: &str = "all";

/// The rules for users whose `service_class` is this record's id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Class {
    /// Patterns of the numbers that may be called.
    pub allow: Vec<String>,
    /// Exceptions from `allow`.
    pub deny: Vec<String>,
    /// Names of [`Feature`]s, or `all`.
    pub feature: Vec<String>,
    /// Simultaneous calls per user in the whole federation; 0 is unlimited.
    pub max_calls: u64,
}

impl Default for Class {
    fn default() -> Self {
        Self {
            allow: vec![".".to_owned()],
            deny: Vec::new(),
            feature: vec![ALL_FEATURES.to_owned()],
            max_calls: 0,
        }
    }
}

impl Class {
    /// Whether its users may use the feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.feature
            .iter()
            .any(|name| name == ALL_FEATURES || name == feature.name())
    }

    /// Whether a user with this many calls may have no more.
    #[must_use]
    pub fn is_at_limit(&self, calls: usize) -> bool {
        self.max_calls > 0 && calls as u64 >= self.max_calls
    }
}

impl Kind for Class {
    const NAME: &'static str = "class";
    const HELP: &'static str = "Service classes: allowed numbers, features and simultaneous calls";
    const ACCESS: Access = Profile::ACCESS;
    const FIELDS: &'static [Field] = &[
        Field::new(
            "allow",
            FieldType::List,
            6,
            "Pattern of numbers that may be called, such as 1XXX or 0Z. (default: all)",
        ),
        Field::new(
            "deny",
            FieldType::List,
            6,
            "Pattern of numbers that are barred even if allowed",
        ),
        Field::new(
            "feature",
            FieldType::List,
            6,
            "Allowed feature: all (default), call-waiting, dnd, forward, message, night-switch, park, pickup, pull, \
             queue, room, transfer, voicemail",
        ),
        Field::new(
            "max_calls",
            FieldType::Integer,
            6,
            "Simultaneous calls per user (default 0: unlimited)",
        ),
    ];
    const EXAMPLE: &'static str = r#"{"allow":["1XXX"],"deny":["19XX"],"feature":["dnd"],"max_calls":2}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        for (field, patterns) in [("allow", &self.allow), ("deny", &self.deny)] {
            rules::list(field, patterns, 200, |text| {
                Pattern::parse(text).map(drop).map_err(str::to_owned)
            })?;
            Patterns::of(patterns)
                .check_size()
                .map_err(|why| InvalidField::new(field, why))?;
        }
        let known: Vec<&str> = [ALL_FEATURES].into_iter().chain(Feature::names()).collect();
        rules::list("feature", &self.feature, known.len(), |name| {
            rules::one_of(name, &known)
        })?;
        rules::range("max_calls", self.max_calls, 0..=1000)
    }

    fn level(&self) -> u32 {
        if self.feature.iter().any(|name| name == Feature::NightSwitch.name()) {
            8
        } else {
            0
        }
    }
}
