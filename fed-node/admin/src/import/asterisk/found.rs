//! What one of Asterisk's files defines, in the federation's terms.

use std::ops::RangeInclusive;

use fed_core::kinds::Body;

use crate::notes::Notes;

#[derive(Default)]
pub(super) struct Found {
    pub(super) entries: Vec<Entry>,
    /// One line for each entry that is invalid. It never quotes a value, which may be a PIN.
    pub(super) errors: Vec<String>,
    /// Entries that the federation cannot take; the notes have the reasons.
    pub(super) skipped: usize,
    pub(super) notes: Notes,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Entry {
    /// Its name in the file; `box@context` for a mailbox.
    pub(super) name: String,
    /// The id of its record.
    pub(super) id: String,
    /// Only the fields that the file determines.
    pub(super) body: Body,
}

impl Found {
    pub(super) fn skip(&mut self, reason: &str, name: &str) {
        self.skipped += 1;
        self.notes.add(&format!("not imported, {reason}"), name);
    }

    /// The value of a numeric option of the entry `name`, fitted to `range`. If that excludes 0, it means no limit.
    pub(super) fn number(
        &mut self,
        name: &str,
        option: &str,
        value: &str,
        range: RangeInclusive<u64>,
    ) -> Result<u64, String> {
        let given: u64 = value.parse().map_err(|_| format!("{option} is not a whole number"))?;
        let fitted = match given {
            0 if !range.contains(&0) => *range.end(),
            _ => given.clamp(*range.start(), *range.end()),
        };
        if fitted != given {
            self.notes
                .add(&format!("{option} changed to the limit of {fitted}"), name);
        }
        Ok(fitted)
    }

    /// Notes an option without an equivalent. A malformed line can put a PIN into its name.
    pub(super) fn ignore(&mut self, option: &str) {
        let is_word = option.chars().all(|c| c.is_ascii_alphabetic() || "-_".contains(c));
        let shown = if is_word { option } else { "(malformed)" };
        self.notes.add("not imported, options", shown);
    }
}
