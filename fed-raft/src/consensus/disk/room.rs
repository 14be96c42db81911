//! When a leader whose disk is nearly full gives its place to the next voter. Pure: the caller brings the time.

use std::time::Duration;

/// Pause before it is given away again, should it come back.
const FIRST: Duration = Duration::from_secs(60);
/// The longest pause.
const LONGEST: Duration = Duration::from_secs(3_600);

/// What is free on the others' disks is not known here. So the place goes round: at once, and if it comes back ever later, for then nobody may have more.
#[derive(Debug, Default)]
pub(super) struct MakeRoom {
    /// Until it may be given away again.
    wait: Duration,
    pause: Duration,
}

impl MakeRoom {
    /// Whether to give the leadership away now; `passed` is the time since the last look.
    pub(super) fn look(&mut self, low: bool, leads: bool, passed: Duration) -> bool {
        if !low {
            *self = Self::default();
            return false;
        }
        self.wait = self.wait.saturating_sub(passed);
        if !leads || !self.wait.is_zero() {
            return false;
        }
        self.pause = (self.pause * 2).clamp(FIRST, LONGEST);
        self.wait = self.pause;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_secs(1);

    #[test]
    fn a_full_leader_gives_its_place_away_at_once_and_ever_later_again() {
        let mut room = MakeRoom::default();
        assert!(!room.look(false, true, STEP), "there is room");
        assert!(!room.look(true, false, STEP), "another one leads");
        let given: Vec<usize> = (0..100).filter(|_| room.look(true, true, STEP)).collect();
        assert_eq!(given, [0, 60]);
        assert!(!room.look(false, true, STEP));
        assert!(room.look(true, true, STEP), "full again");
    }
}
