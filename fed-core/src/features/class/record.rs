//! Service classes: what their users may dial and use.

use serde::{Deserialize, Serialize};

use crate::features::PERMISSIONS;
use crate::features::site::LEVEL;
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Profile, rules};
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
    /// Outside calls per user and day; 0 is unlimited.
    pub daily_calls: u64,
    /// Their minutes; 0 is unlimited.
    pub daily_minutes: u64,
    /// The e-mail addresses that are told when a user reaches one of these.
    pub cap_alert: Vec<String>,
    /// The hours after which a login at a desk ends.
    pub desk_hours: u64,
}

impl Default for Class {
    fn default() -> Self {
        Self {
            allow: vec![".".to_owned()],
            deny: Vec::new(),
            feature: vec![ALL_FEATURES.to_owned()],
            max_calls: 0,
            daily_calls: 0,
            daily_minutes: 0,
            cap_alert: Vec::new(),
            desk_hours: 12,
        }
    }
}

impl Class {
    /// Whether its users may use the feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.lists(feature.name())
    }

    pub(super) fn lists(&self, permission: &str) -> bool {
        self.feature
            .iter()
            .any(|name| name == ALL_FEATURES || name == permission)
    }

    /// Whether a user with this many calls may have no more.
    #[must_use]
    pub fn is_at_limit(&self, calls: usize) -> bool {
        self.max_calls > 0 && calls as u64 >= self.max_calls
    }
}

/// What the field `feature` may hold.
const CHOICES: [&str; PERMISSIONS.len() + 1] = {
    let (mut names, mut at) = ([ALL_FEATURES; PERMISSIONS.len() + 1], 0);
    while at < PERMISSIONS.len() {
        names[at + 1] = PERMISSIONS[at].name;
        at += 1;
    }
    names
};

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
        )
        .labelled("Allowed numbers"),
        Field::new(
            "deny",
            FieldType::List,
            6,
            "Pattern of numbers that are barred even if allowed",
        )
        .labelled("Barred numbers"),
        Field::new("feature", FieldType::List, 6, "Allowed feature (default: all)")
            .labelled("Features")
            .input(Input::Choice(&CHOICES)),
        Field::new(
            "max_calls",
            FieldType::Integer,
            6,
            "Simultaneous calls per user (default 0: unlimited)",
        ),
        Field::new(
            "daily_calls",
            FieldType::Integer,
            LEVEL,
            "Outside calls per user and day (default 0: unlimited)",
        )
        .advanced(),
        Field::new(
            "daily_minutes",
            FieldType::Integer,
            LEVEL,
            "Minutes of outside calls per user and day (default 0: unlimited)",
        )
        .advanced(),
        Field::new(
            "cap_alert",
            FieldType::List,
            LEVEL,
            "E-mail address to alert when a daily cap is reached",
        )
        .labelled("Alert addresses")
        .advanced(),
        Field::new(
            "desk_hours",
            FieldType::Integer,
            LEVEL,
            "Hours after which a login at a desk ends (default 12)",
        )
        .advanced(),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"allow":["1XXX"],"cap_alert":["ops@example.com"],"daily_calls":200,"daily_minutes":600,"#,
        r#""deny":["19XX"],"desk_hours":9,"feature":["dnd"],"max_calls":2}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        for (field, patterns) in [("allow", &self.allow), ("deny", &self.deny)] {
            rules::list(field, patterns, 200, |text| {
                Pattern::parse(text).map(drop).map_err(str::to_owned)
            })?;
            Patterns::of(patterns)
                .check_size()
                .map_err(|why| InvalidField::new(field, why))?;
        }
        rules::list("feature", &self.feature, CHOICES.len(), |name| {
            rules::one_of(name, &CHOICES)
        })?;
        rules::caps(self.daily_calls, self.daily_minutes, &self.cap_alert)?;
        rules::range("desk_hours", self.desk_hours, 1..=720)?;
        rules::range("max_calls", self.max_calls, 0..=1000)
    }

    fn level(&self) -> u32 {
        let named = PERMISSIONS
            .iter()
            .filter(|known| self.feature.iter().any(|name| name == known.name));
        named.map(|known| known.level).max().unwrap_or(0)
    }
}
