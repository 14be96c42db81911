//! Drops the copies of a contact event.
//!
//! An endpoint that is created again while Asterisk still holds its predecessor shares that one's topic. The source
//! `endpoint:` then delivers each of its events several times in a row, and a copy of the echo of a deletion would pass
//! for a REGISTER.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime},
};

use crate::client::ContactStatus;

/// A real REGISTER can share its millisecond with an echo. So after an event without a copy, nothing is dropped for this
/// long, in which the endpoint is hardly created again.
const TRUSTED: Duration = Duration::from_secs(5);

struct Last {
    event: (String, ContactStatus, SystemTime),
    was_repeated: bool,
    is_trusted: bool,
}

/// The last event of each aor.
#[derive(Default)]
pub(crate) struct Copies(HashMap<String, Last>);

impl Copies {
    pub(crate) fn is_copy(&mut self, aor: &str, uri: &str, status: ContactStatus, at: Option<SystemTime>) -> bool {
        let Some(at) = at else { return false };
        let (event, last) = ((uri.to_owned(), status, at), self.0.get_mut(aor));
        let is_trusted = match last {
            Some(last) if last.event == event => {
                last.was_repeated = true;
                return !last.is_trusted;
            }
            last => last.is_some_and(|last| !last.was_repeated && at < last.event.2 + TRUSTED),
        };
        let last = Last {
            event,
            was_repeated: false,
            is_trusted,
        };
        self.0.insert(aor.to_owned(), last);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_is_a_copy_unless_the_event_just_before_had_none() {
        let mut copies = Copies::default();
        let seconds = [1, 1, 2, 2, 2, 3, 4, 4, 5, 20, 20];
        let dropped = seconds.map(|second| {
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            u8::from(copies.is_copy("ann", "sip:ann", ContactStatus::Reachable, Some(at)))
        });
        assert_eq!(dropped, [0, 1, 0, 1, 1, 0, 0, 0, 0, 0, 1]);
    }
}
