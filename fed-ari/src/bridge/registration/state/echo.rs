//! Separates the events caused by the bridge's own writes to a contact from those caused by the phone.
//!
//! Asterisk reports a write over ARI exactly as it reports a REGISTER, so the two can only be counted. Deleting a
//! contact yields `Up` (if refresh events are enabled) and then `Down`. One more `Up` before that `Down` means that
//! the phone refreshed the contact, and that the deletion may have discarded an acknowledged registration.

use std::time::{Duration, Instant};

use crate::client::{Fields, has_run_out};

/// An event that has not arrived after this long is considered lost.
const LOST_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Echo {
    Up,
    Down,
}

#[derive(Debug, Default)]
pub(super) struct Echoes {
    expected: Vec<Echo>,
    /// The contact as it was before the deletion, until its removal is reported.
    pub(super) backup: Option<Fields>,
    previous_up: Option<Instant>,
    last_write: Option<Instant>,
}

impl Echoes {
    pub(super) fn expect(&mut self, echo: Echo, now: Instant) {
        self.expected.push(echo);
        self.last_write = Some(now);
    }

    pub(super) fn expect_deletion(&mut self, fields: &Fields, now: Instant) {
        // A retry reads what the first attempt has already expired.
        if !has_run_out(fields) {
            self.backup = Some(fields.clone());
        }
        self.previous_up = None;
        self.expect(Echo::Up, now);
        self.expect(Echo::Down, now);
    }

    /// Withdraws the latest expectation of this kind, because the write did not happen.
    pub(super) fn cancel(&mut self, echo: Echo) {
        if let Some(index) = self.expected.iter().rposition(|expected| *expected == echo) {
            self.expected.remove(index);
        }
    }

    pub(super) fn awaits_removal(&self) -> bool {
        self.expected.contains(&Echo::Down)
    }

    /// Counts an `Up` event. Returns when the phone registered, or `None` for an echo.
    pub(super) fn up(&mut self, at: Instant) -> Option<Instant> {
        let previous = self.previous_up.replace(at);
        if self.expected.first() == Some(&Echo::Up) {
            self.expected.remove(0);
            return None;
        }
        // A discarded refresh precedes the bridge's write, so the earlier event carries its time.
        Some(previous.filter(|_| self.awaits_removal()).unwrap_or(at))
    }

    /// Counts a `Down` event and returns whether it is an echo. Earlier writes have been reported by now, or never are.
    pub(super) fn down(&mut self) -> bool {
        let own = self.expected.iter().position(|echo| *echo == Echo::Down);
        let reported = own.map_or(self.expected.len(), |index| index + 1);
        self.expected.drain(..reported);
        if !self.awaits_removal() {
            self.backup = None;
        }
        own.is_some()
    }

    /// Gives up on overdue events and returns whether there were any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        self.last_write.is_some_and(|at| now >= at + LOST_AFTER) && !std::mem::take(self).expected.is_empty()
    }
}
