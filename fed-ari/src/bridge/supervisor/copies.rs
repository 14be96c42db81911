//! Drops the copies of a contact event.
//!
//! An endpoint that is created again while Asterisk still holds its predecessor shares that one's topic. The source
//! `endpoint:` then delivers each of its events several times in a row, and a copy of the echo of a deletion would pass
//! for a REGISTER.

use std::{collections::HashMap, time::SystemTime};

use crate::client::ContactStatus;

struct Last {
    event: (String, ContactStatus, SystemTime),
    /// How often it has been delivered.
    count: usize,
    /// How often Asterisk delivers one event, if that is known.
    each: Option<usize>,
    /// Whether the event before it had another status, as around the replacement of an endpoint.
    is_change: bool,
}

/// The last event of each aor.
#[derive(Default)]
pub(crate) struct Copies(HashMap<String, Last>);

impl Copies {
    /// A real REGISTER can share its millisecond with an echo. So a repeat is kept if it exceeds the fewest deliveries of
    /// any event since the status last changed, and no endpoint has been `written` since.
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
        let is_change = last.as_ref().is_none_or(|last| last.event.1 != status);
        let each = match last {
            Some(last) if last.event == event => {
                last.count += 1;
                return last.each.is_none_or(|each| !(last.count - 1).is_multiple_of(each));
            }
            last => last.filter(|last| written < Some(last.event.2)).map(|last| {
                last.each
                    .filter(|_| !last.is_change)
                    .map_or(last.count, |each| each.min(last.count))
            }),
        };
        let last = Last {
            event,
            count: 1,
            each,
            is_change,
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
    fn a_repeat_is_a_copy_unless_it_exceeds_those_of_an_event_since_the_last_write() {
        let time = |second| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(second));
        let mut copies = Copies::default();
        let mut dropped = |seconds: &[u64], written| -> Vec<u8> {
            let is_copy = |at: &u64| copies.is_copy("ann", "sip:ann", ContactStatus::Reachable, time(*at), written);
            seconds.iter().map(is_copy).map(u8::from).collect()
        };
        assert_eq!(
            dropped(&[1, 1, 1, 2, 2, 2, 3, 90, 90, 91], None),
            [0, 1, 1, 0, 1, 1, 0, 0, 0, 0]
        );
        assert_eq!(dropped(&[93, 93, 94, 95, 95], time(92)), [0, 1, 0, 0, 0]);
        // A REGISTER and an echo in one millisecond, each delivered twice.
        assert_eq!(dropped(&[97, 97, 98, 98, 98, 98], time(96)), [0, 1, 0, 1, 0, 1]);
        assert_eq!(dropped(&[99, 99, 99, 99], time(96)), [0, 1, 0, 1]);
    }

    #[test]
    fn a_late_event_of_the_former_endpoint_is_forgotten() {
        use ContactStatus::{Created, Reachable, Removed};
        let mut copies = Copies::default();
        let events = [(1, Removed), (2, Created), (2, Created), (3, Reachable), (3, Reachable)];
        let dropped = events.map(|(second, status)| {
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            copies.is_copy("ann", "sip:ann", status, Some(at), None)
        });
        assert_eq!(dropped, [false, false, false, false, true]);
    }
}
