//! Heard: how long ago each phone registered here, by this host's own steady clock.
//!
//! The map orders registrations by its log. Of two that were made on both sides of a broken network the log cannot say which was the later one:
//! then the nodes tell each other how long ago they heard the phone ([`MapPort::heard`](crate::port::MapPort::heard)), and no clocks are compared.

use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

use super::{observe::Registration, swept::Swept};

/// Asterisk lets no registration stand for longer without a word of its phone (`maximum_expiration` of an aor).
const LONGEST: Duration = Duration::from_hours(2);

/// When phones registered at this Asterisk, refreshes included where it tells of them.
#[derive(Default)]
pub struct Heard(Mutex<Swept<Registration, Instant>>);

impl Heard {
    /// How long ago each of these was heard; `None` for one that was not since this process began, or has ended.
    pub fn ago(&self, registrations: &[Registration]) -> Vec<Option<Duration>> {
        let kept = self.0.lock();
        let ago = |registration| kept.get(registration).map(Instant::elapsed);
        registrations.iter().map(ago).collect()
    }

    /// When this one was heard.
    pub(crate) fn at(&self, registration: &Registration) -> Option<Instant> {
        self.0.lock().get(registration).copied()
    }

    pub(crate) fn note(&self, registration: Registration, at: Instant) {
        self.0.lock().insert(registration, at, |at| at.elapsed() < LONGEST);
    }

    pub(crate) fn forget(&self, registration: &Registration) {
        self.0.lock().remove(registration);
    }
}

/// When Asterisk saw what it tells of now. It may have been told late: a process that was stopped reads what waited for it when it goes on.
pub(crate) fn happened(told: Option<SystemTime>) -> Instant {
    let now = Instant::now();
    let late = told.and_then(|told| SystemTime::now().duration_since(told).ok());
    // Both clocks are this host's; one that was set meanwhile says nothing.
    let late = late.filter(|late| *late < LONGEST).unwrap_or_default();
    now.checked_sub(late).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use fed_core::ids::{ContactUri, DeviceId};

    use super::*;

    fn alice(contact: &str) -> Registration {
        let contact = ContactUri::new(contact).expect("a contact");
        (DeviceId::new("alice").expect("an id"), contact)
    }

    #[test]
    fn each_registration_has_its_own_time_until_it_ends() {
        let (heard, at_a, at_b) = (Heard::default(), alice("sip:alice@a"), alice("sip:alice@b"));
        let Some(before) = Instant::now().checked_sub(Duration::from_secs(10)) else {
            panic!("a machine that has just started")
        };
        heard.note(at_a.clone(), before);
        heard.note(at_b.clone(), Instant::now());
        let ago = heard.ago(&[at_a.clone(), at_b, alice("sip:alice@c")]);
        assert!(ago[0] > ago[1] && ago[0] >= Some(Duration::from_secs(10)), "{ago:?}");
        assert_eq!(ago[2], None);
        heard.forget(&at_a);
        assert_eq!(heard.ago(&[at_a]), [None]);
    }

    #[test]
    fn what_was_told_late_happened_before() {
        let ago = |told: SystemTime| happened(Some(told)).elapsed();
        let five = Duration::from_secs(5);
        assert!(ago(SystemTime::now() - five) >= five);
        // A clock that was set: what is told now happened now.
        assert!(ago(SystemTime::now() + five) < five);
        assert!(ago(SystemTime::UNIX_EPOCH) < five);
        assert!(happened(None).elapsed() < five);
    }
}
