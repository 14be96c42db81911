//! Keeps the result of a qualify (`qualify_frequency`) from being taken for a REGISTER.

use std::collections::HashSet;

use crate::client::ContactStatus;

/// The contacts that have failed a qualify, or have had none since Asterisk started.
///
/// Asterisk reports both a refresh and a successful qualify as `Reachable`. For these contacts it is the qualify, because
/// a refresh repeats the previous status.
#[derive(Debug, Default)]
pub(crate) struct Unqualified(HashSet<(String, String)>);

impl Unqualified {
    /// Returns `false` for an event that only reports a qualify.
    pub(crate) fn is_relevant(&mut self, aor: &str, uri: &str, status: ContactStatus) -> bool {
        let contact = (aor.to_owned(), uri.to_owned());
        match status {
            ContactStatus::Unreachable | ContactStatus::NonQualified => drop(self.0.insert(contact)),
            ContactStatus::Reachable => return !self.0.remove(&contact),
            ContactStatus::Removed | ContactStatus::Created => drop(self.0.remove(&contact)),
            ContactStatus::Unknown => {}
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ContactStatus::{Created, NonQualified, Reachable, Removed, Unreachable};

    #[test]
    fn an_answer_after_silence_is_no_registration() {
        let mut failed = Unqualified::default();
        for (uri, status, relevant) in [
            ("sip:a", Created, true),
            ("sip:a", Reachable, true),
            ("sip:a", Unreachable, true),
            ("sip:b", Reachable, true),
            ("sip:a", Reachable, false),
            // From here on it may be a refresh.
            ("sip:a", Reachable, true),
            ("sip:a", Unreachable, true),
            // A refresh after a restart of Asterisk, and then the first qualify.
            ("sip:c", NonQualified, true),
            ("sip:c", Reachable, false),
            ("sip:a", Removed, true),
            ("sip:a", Reachable, true),
        ] {
            assert_eq!(failed.is_relevant("alice", uri, status), relevant, "{uri} {status:?}");
        }
    }
}
