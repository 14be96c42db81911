//! Limits wrong guesses at the PIN of a room or sound, across calls. It is kept in memory so that it also holds without a quorum.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use fed_core::ids::DeviceId;

/// Wrong guesses that are allowed in a row. One is forgiven each [`INTERVAL`].
const BURST: u32 = 10;
const INTERVAL: Duration = Duration::from_secs(5 * 60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Correct,
    Wrong,
    Locked,
}

/// Whose guesses are counted together.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Guesser {
    pub(super) record: String,
    /// Setting another PIN unlocks it.
    pub(super) pins: Vec<String>,
    /// `None` for all outside callers, who can choose their caller ID.
    pub(super) device: Option<DeviceId>,
}

/// When all of a guesser's failures will have been forgiven.
///
/// The right PIN forgives none, unlike at a mailbox: each guest who joins would give an attacker new guesses.
#[derive(Default)]
pub(super) struct Guesses(HashMap<Guesser, Instant>);

impl Guesses {
    pub(super) fn check(&mut self, guesser: &Guesser, guess: &str, now: Instant) -> Verdict {
        self.0.retain(|_, forgiven| *forgiven > now);
        let forgiven = self.0.get(guesser).copied().unwrap_or(now);
        if forgiven > now + INTERVAL * (BURST - 1) {
            return Verdict::Locked;
        }
        if guesser.pins.iter().any(|pin| pin == guess) {
            return Verdict::Correct;
        }
        self.0.insert(guesser.clone(), forgiven + INTERVAL);
        Verdict::Wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_guesses_lock_out_only_their_source_until_time_passes_or_the_pin_changes() {
        let (mut guesses, start) = (Guesses::default(), Instant::now());
        let mut check = |device: &str, pin: &str, guess, intervals: u32| {
            let (record, pins, device) = ("board".to_owned(), vec![pin.to_owned()], DeviceId::new(device).ok());
            guesses.check(&Guesser { record, pins, device }, guess, start + INTERVAL * intervals)
        };
        for _ in 0..BURST {
            assert_eq!(check("", "1234", "1234", 0), Verdict::Correct);
            assert_eq!(check("", "1234", "0000", 0), Verdict::Wrong);
        }
        assert_eq!(check("", "1234", "1234", 0), Verdict::Locked);
        assert_eq!(check("desk", "1234", "1234", 0), Verdict::Correct);
        assert_eq!(check("", "5678", "5678", 0), Verdict::Correct);
        assert_eq!(check("", "1234", "0000", 1), Verdict::Wrong);
        assert_eq!(check("", "1234", "1234", 1), Verdict::Locked);
        assert_eq!(check("", "1234", "1234", 2), Verdict::Correct);
    }
}
