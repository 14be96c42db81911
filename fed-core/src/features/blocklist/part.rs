//! The numbers of a blocklist that do not fit into its record.
//!
//! Each number has one possible part, so a call reads one record however long the list is, and a changed number
//! rewrites one. Clients split and join the list; a node deletes the parts with it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{MOST_NUMBERS, bare};
use crate::call::national::Form;
use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, rules};
use crate::kv::StoreError;
use crate::map::MapView;

/// Frozen. A prime, so that round numbers spread too.
const PARTS: u128 = 251;

/// Numbers of the blocklist whose id precedes the last `.` of this record's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct BlocklistPart {
    /// Whole numbers, not patterns.
    pub caller: Vec<String>,
}

impl Kind for BlocklistPart {
    const NAME: &'static str = "blocklist-part";
    const HELP: &'static str = "Further numbers of a long blocklist";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[Field::new("caller", FieldType::List, 12, "Caller's number").phone_number()];
    const EXAMPLE: &'static str = r#"{"caller":["15550123"]}"#;
    const INTERNAL: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::list("caller", &self.caller, usize::MAX, rules::external_number)
    }
}

impl BlocklistPart {
    /// The most callers of one blocklist. Evenly spread, they fill two thirds of each part.
    pub const MOST_CALLERS: usize = 120_000;

    /// The ids of the parts that a list can have.
    pub fn ids(list: &str) -> impl Iterator<Item = String> {
        (0..PARTS).map(move |part| format!("{list}.{part}"))
    }

    /// The list of the part with this id.
    #[must_use]
    pub fn list_of(id: &str) -> &str {
        id.rsplit_once('.').map_or("", |(list, _)| list)
    }

    /// `None` for a pattern.
    fn id_of(list: &str, number: &str) -> Option<String> {
        rules::external_number(number).ok()?;
        Some(format!("{list}.{}", bare(number).parse::<u128>().ok()? % PARTS))
    }

    /// Puts a list that needs parts into its one order: the patterns, and then the numbers.
    pub fn sort(callers: &mut Vec<String>) {
        if callers.len() > MOST_NUMBERS {
            callers.sort_by_cached_key(|text| (rules::external_number(text).is_ok(), text.clone()));
            callers.dedup();
        }
    }

    /// Leaves in `callers` what the record of `list` holds, and returns the other numbers by the id of their part.
    pub fn split(list: &str, callers: &mut Vec<String>) -> BTreeMap<String, Vec<String>> {
        Self::sort(callers);
        let mut parts = BTreeMap::<_, Vec<_>>::new();
        for caller in callers.split_off(callers.len().min(MOST_NUMBERS)) {
            match Self::id_of(list, &caller) {
                Some(id) => parts.entry(id).or_default().push(caller),
                None => callers.push(caller),
            }
        }
        parts
    }

    /// The entry for this number in the parts of a list.
    pub(super) fn find(view: &MapView<'_>, list: &str, form: &Form) -> Result<Option<String>, StoreError> {
        // As a pattern does.
        let number = form.number.replace(['-', '.'], "");
        let Some(id) = Self::id_of(list, &number) else {
            return Ok(None);
        };
        let part = view.sealed_record::<Self>(&id)?;
        let mut callers = part.into_iter().flat_map(|part| part.value.caller);
        Ok(callers.find(|caller| bare(caller) == bare(&number) && form.suits(caller)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Expect;
    use crate::kinds::RecordCommand;

    #[test]
    fn the_longest_list_fits_into_its_parts_and_keeps_its_patterns_in_its_record() {
        // Consecutive, round and scattered numbers of the longest international form.
        for step in [1, 1_000, 7_919_317] {
            let numbers =
                (0..BlocklistPart::MOST_CALLERS as u64 - 1).map(|n| format!("+{}", 100_000_000_000_000 + n * step));
            let mut callers = Vec::from_iter(numbers.chain(["1900.".to_owned()]));
            let parts = BlocklistPart::split("spam", &mut callers);
            assert_eq!((callers.len(), callers[0].as_str()), (MOST_NUMBERS, "1900."));
            assert_eq!(
                parts.values().map(Vec::len).sum::<usize>(),
                BlocklistPart::MOST_CALLERS - MOST_NUMBERS
            );
            for (id, caller) in parts {
                RecordCommand::put(&id, &BlocklistPart { caller }, Expect::Any).expect(&id);
            }
        }
    }
}
