//! Tracks contacts that failed a qualify (`qualify_frequency`), so that their recovery is not taken for a REGISTER.

use std::collections::HashSet;

use crate::client::ContactStatus;

/// Contacts without an answer. Asterisk tells of an answer as it tells of a registration that was refreshed: after a silence it is the first, since who
/// refreshes meanwhile is still told of as unreachable.
#[derive(Debug, Default)]
pub(crate) struct Silence(HashSet<(String, String)>);

impl Silence {
    /// Whether an event tells of a registration, or of its end, as far as this is known.
    pub(crate) fn tells(&mut self, aor: &str, uri: &str, status: ContactStatus) -> bool {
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
        let mut silence = Silence::default();
        for (uri, status, tells) in [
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
            assert_eq!(silence.tells("alice", uri, status), tells, "{uri} {status:?}");
        }
    }
}
