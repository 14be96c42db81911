//! Feature codes. No code exists until a record does, so an upgrade captures no extension.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Code;
use crate::call::{Check, Objection};
use crate::features::all_codes;
use crate::ids::Number;
use crate::kinds::field::suggestion;
use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, Profile, SetBy, rules};
use crate::services::emergency_numbers;

/// A set of feature codes. Every set applies to the whole federation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct FeatureCodes {
    /// The keys to dial, by action.
    pub codes: BTreeMap<String, String>,
}

impl Default for FeatureCodes {
    fn default() -> Self {
        Self::of_level(6)
    }
}

impl FeatureCodes {
    pub(crate) const LONGEST: usize = 8;

    /// The default codes of the actions that exist at a feature level.
    pub(crate) fn of_level(level: u32) -> Self {
        let codes = all_codes().filter(|code| code.level <= level);
        Self {
            codes: codes
                .map(|code| (code.action.to_owned(), code.default.to_owned()))
                .collect(),
        }
    }

    /// The codes that a number may follow.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        let with_number = all_codes().filter(|code| code.takes_number);
        with_number
            .filter_map(|code| self.codes.get(code.action).map(String::as_str))
            .filter(|keys| is_prefix(keys))
    }

    pub(crate) fn find(&self, keys: &str) -> Option<&'static Code> {
        all_codes().find(|code| self.codes.get(code.action).is_some_and(|own| own == keys))
    }
}

/// A code that begins with a digit takes no number: it would capture a range of ordinary extensions.
fn is_prefix(keys: &str) -> bool {
    keys.starts_with(['*', '#'])
}

impl Kind for FeatureCodes {
    const NAME: &'static str = "feature-codes";
    const HELP: &'static str = "Feature codes (a new record has the standard ones)";
    const ACCESS: Access = Profile::ACCESS;
    const FIELDS: &'static [Field] =
        &[Field::new("codes", FieldType::Map, 6, "Action and its code (dnd-on=*78)").set_by(SetBy::Node)];
    const EXAMPLE: &'static str = r#"{"codes":{"voicemail":"8500"}}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        let actions = || all_codes().map(|code| code.action);
        let is_key = |c: char| c.is_ascii_digit() || "*#".contains(c);
        for (action, keys) in &self.codes {
            let twin = self.codes.iter().find(|(other, same)| *other < action && *same == keys);
            let prefix = self
                .prefixes()
                .find(|prefix| keys.len() > prefix.len() && keys.starts_with(prefix));
            let why = if !actions().any(|known| known == action) {
                format!("there is no such action{}", suggestion(action, actions()))
            } else if !(2..=Self::LONGEST).contains(&keys.len()) || !keys.chars().all(is_key) {
                format!("use 2 to {} of 0-9 * #", Self::LONGEST)
            } else if let Some((other, _)) = twin {
                format!("{keys} is already the code of {other}")
            } else if let Some(prefix) = prefix {
                format!("{keys} could be read as the code {prefix} followed by a number")
            } else if all_codes().any(|code| code.action == action && code.needs_number) && !is_prefix(keys) {
                "a number follows this code, so it must begin with * or #".to_owned()
            } else {
                continue;
            };
            return Err(InvalidField::new(&format!("code {action}"), why));
        }
        Ok(())
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(self.codes.values())
    }

    fn level(&self) -> u32 {
        let used = all_codes().filter(|code| self.codes.contains_key(code.action));
        used.map(|code| code.level).max().unwrap_or(0)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let emergency = emergency_numbers(check.view)?;
        let taken = self.codes.values().find(|keys| emergency.find(keys).is_some());
        Ok(taken.map(|keys| format!("{keys} is an emergency number")))
    }
}
