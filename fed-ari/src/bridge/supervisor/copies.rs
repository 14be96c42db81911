//! Drops the copies of a contact event.
//!
//! An endpoint that is created again while Asterisk still holds its predecessor shares that one's topic. The source
//! `endpoint:` then delivers each of its events several times in a row, and a copy of the echo of a deletion would pass
//! for a REGISTER.

use std::{collections::HashMap, time::SystemTime};

use crate::client::ContactStatus;

struct Last {
    event: (String, ContactStatus, SystemTime),
    was_repeated: bool,
    is_trusted: bool,
}

/// The last event of each aor.
#[derive(Default)]
pub(crate) struct Copies(HashMap<String, Last>);

impl Copies {
    /// A real REGISTER can share its millisecond with an echo. So a repeat is kept if the previous event had no copy, and
    /// no endpoint has been `written` since.
    pub(crate) fn is_copy(
        &mut self,
        aor: &str,
        uri: &str,
        status: ContactStatus,
        at: Option<SystemTime>,
        written: Option<SystemTime>,
    ) -> bool {
        let Some(at) = at else { return false };
        let (event, last) = ((uri.to_owned(), status, at), self.0.get_mut(aor));
        let is_trusted = match last {
            Some(last) if last.event == event => {
                last.was_repeated = true;
                return !last.is_trusted;
            }
            last => last.is_some_and(|last| !last.was_repeated && written < Some(last.event.2)),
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
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_repeat_is_a_copy_unless_an_event_since_the_last_write_had_none() {
        let time = |second| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(second));
        let mut copies = Copies::default();
        let mut dropped = |seconds: &[u64], written| -> Vec<u8> {
            let is_copy = |at: &u64| copies.is_copy("ann", "sip:ann", ContactStatus::Reachable, time(*at), written);
            seconds.iter().map(is_copy).map(u8::from).collect()
        };
        assert_eq!(
            dropped(&[1, 1, 2, 2, 2, 3, 90, 90, 91], None),
            [0, 1, 0, 1, 1, 0, 0, 0, 0]
        );
        assert_eq!(dropped(&[93, 93, 94, 95, 95], time(92)), [0, 1, 0, 0, 0]);
    }
}
