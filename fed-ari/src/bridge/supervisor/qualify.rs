//! Tracks contacts that failed a qualify (`qualify_frequency`), so that their recovery is not taken for a REGISTER.

use std::collections::HashSet;

use crate::client::ContactStatus;

/// Asterisk reports both a refresh and a successful qualify as `Reachable`. The first one after a failure is the
/// qualify, because a refresh of an unreachable contact is still reported as `Unreachable`.
#[derive(Debug, Default)]
pub(crate) struct FailedQualifies(HashSet<(String, String)>);

impl FailedQualifies {
    /// Returns `false` for an event that only reports a recovery.
    pub(crate) fn is_relevant(&mut self, aor: &str, uri: &str, status: ContactStatus) -> bool {
        if self.0.is_empty() && status != ContactStatus::Unreachable {
            return true;
        }
        let contact = (aor.to_owned(), uri.to_owned());
        match status {
            ContactStatus::Unreachable => drop(self.0.insert(contact)),
            ContactStatus::Reachable => return !self.0.remove(&contact),
            ContactStatus::Removed | ContactStatus::Created => drop(self.0.remove(&contact)),
            _ => {}
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ContactStatus::{Created, Reachable, Removed, Unreachable};

    #[test]
    fn an_answer_after_silence_is_no_registration() {
        let mut failed = FailedQualifies::default();
        for (uri, status, relevant) in [
            ("sip:a", Created, true),
            ("sip:a", Reachable, true),
            ("sip:a", Unreachable, true),
            ("sip:b", Reachable, true),
            ("sip:a", Reachable, false),
            // From here on it may be a refresh.
            ("sip:a", Reachable, true),
            ("sip:a", Unreachable, true),
            ("sip:a", Removed, true),
            ("sip:a", Reachable, true),
        ] {
            assert_eq!(failed.is_relevant("alice", uri, status), relevant, "{uri} {status:?}");
        }
    }
}
