//! Limits PIN guesses per mailbox, across calls. It is kept in memory so that it also holds without a quorum.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fed_core::ids::UserId;
use subtle::ConstantTimeEq;

const GUESSES: u32 = 5;
const LOCKED_FOR: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Correct,
    Wrong,
    Locked,
}

/// The user's own devices have a counter of their own, so that other callers cannot lock them out.
#[derive(Default)]
pub(super) struct Lockout(HashMap<(UserId, bool), Failures>);

struct Failures {
    /// Setting another PIN unlocks the mailbox.
    pin: String,
    count: u32,
    last: Instant,
}

impl Lockout {
    pub(super) fn check(&mut self, user: &UserId, own_device: bool, pin: &str, guess: &str, now: Instant) -> Verdict {
        let key = (user.clone(), own_device);
        let failures = self.0.get(&key).filter(|failures| failures.pin == pin);
        // The count does not expire: after the first lock, each wrong guess locks again.
        let count = failures.map_or(0, |failures| failures.count);
        if count >= GUESSES && failures.is_some_and(|failures| now < failures.last + LOCKED_FOR) {
            return Verdict::Locked;
        }
        if bool::from(pin.as_bytes().ct_eq(guess.as_bytes())) {
            self.0.remove(&key);
            return Verdict::Correct;
        }
        self.0.insert(
            key,
            Failures {
                pin: pin.to_owned(),
                count: count + 1,
                last: now,
            },
        );
        Verdict::Wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_guesses_lock_out_other_callers_until_time_passes_or_the_pin_changes() {
        let (mut lockout, user, start) = (Lockout::default(), UserId::new("alice").expect("an id"), Instant::now());
        let mut check =
            |own, pin, guess, periods: u32| lockout.check(&user, own, pin, guess, start + LOCKED_FOR * periods);
        for _ in 0..GUESSES {
            assert_eq!(check(false, "1234", "123", 0), Verdict::Wrong);
        }
        assert_eq!(check(true, "1234", "1234", 0), Verdict::Correct);
        assert_eq!(check(false, "1234", "1234", 0), Verdict::Locked);
        assert_eq!(check(false, "1234", "0000", 1), Verdict::Wrong);
        assert_eq!(check(false, "1234", "1234", 1), Verdict::Locked);
        assert_eq!(check(false, "5678", "5678", 1), Verdict::Correct);
    }
}
