//! Decides what is old enough to delete, on a wall clock that may be years off.
//!
//! The node notes each jump of its clock by more than a day, also from one start to the next, and does not count it as
//! time that has passed. It cannot tell a long downtime from a jump, so that delays deletions too.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const DAY_S: i64 = 86_400;
/// An older jump no longer holds back a deadline.
const DEADLINE_MEMORY_S: i64 = 30 * DAY_S;
const MOST_JUMPS: usize = 1_000;
const OBSERVE_EVERY: Duration = Duration::from_secs(2);
const SAVE_EVERY: Duration = Duration::from_secs(3_600);
const FILE: &str = "clock.json";
/// Without the file, the last change of these shows when the node last ran.
const DATED: [&str; 3] = ["cdr.db", "cdr.db-wal", "recordings"];

/// What the wall clock has shown, in Unix seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Timeline {
    now: i64,
    /// The time before and after each jump, oldest first.
    jumps: Vec<(i64, i64)>,
}

impl Timeline {
    /// `elapsed` is the monotonic time since the last reading. Returns the size of a jump.
    fn observe(&mut self, now: i64, elapsed: i64) -> Option<i64> {
        let expected = std::mem::replace(&mut self.now, now).saturating_add(elapsed);
        let jump = Some(now.saturating_sub(expected)).filter(|jump| jump.saturating_abs() > DAY_S)?;
        self.jumps.drain(..self.jumps.len().saturating_sub(MOST_JUMPS - 1));
        self.jumps.push((expected, now));
        Some(jump)
    }

    /// Adds a visit to `time`, if the clock went back that far between two observations.
    fn has_shown(&mut self, time: i64) {
        if time < self.cutoff(DAY_S) {
            let now = self.now;
            self.observe(time, 0);
            self.observe(now, 0);
        }
    }

    /// The periods between the jumps, newest first: start, end, and the time that has passed since the end.
    fn periods(&self) -> impl Iterator<Item = (i64, i64, i64)> {
        let jumps = self.jumps.iter().rev().copied().chain([(i64::MIN, i64::MIN)]);
        jumps.scan((self.now, 0_i64), |(end, since), (before, start)| {
            let period = (start, *end, *since);
            (*end, *since) = (before, since.saturating_add(end.saturating_sub(start).max(0)));
            Some(period)
        })
    }

    /// The earliest time that the clock has shown within the last `age` seconds.
    fn cutoff(&self, age: i64) -> i64 {
        let recent = self.periods().take_while(|(_, _, since)| *since <= age);
        let earliest = recent.map(|(start, end, since)| start.max(end.saturating_sub(age - since)));
        earliest.fold(self.now.saturating_sub(age), i64::min)
    }

    /// Whether the clock has reached `deadline` other than by jumping over it.
    fn has_reached(&self, deadline: i64) -> bool {
        let reached = |(start, end, since): (i64, i64, i64)| {
            since > DEADLINE_MEMORY_S || (start..=end.saturating_add(since)).contains(&deadline)
        };
        deadline <= self.now && self.periods().any(reached)
    }
}

fn unix(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs() as i64)
}

/// The wall clock of this node, and its past.
pub struct RetentionClock {
    path: PathBuf,
    /// With the monotonic time of its last reading.
    timeline: Mutex<(Timeline, Instant)>,
}

impl RetentionClock {
    pub(crate) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let saved = std::fs::read(&path)
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let timeline = saved.unwrap_or_else(|| {
            let changed = DATED
                .iter()
                .filter_map(|name| data_dir.join(name).metadata().ok()?.modified().ok());
            Timeline {
                now: unix(changed.max().unwrap_or_else(SystemTime::now)),
                jumps: Vec::new(),
            }
        });
        let clock = Self {
            path,
            timeline: Mutex::new((timeline, Instant::now())),
        };
        clock.read(|_| ());
        clock
    }

    fn read<T>(&self, read: impl FnOnce(&mut Timeline) -> T) -> T {
        let (timeline, read_at) = &mut *self.timeline.lock();
        let elapsed = std::mem::replace(read_at, Instant::now()).elapsed().as_secs() as i64;
        if let Some(jump) = timeline.observe(unix(SystemTime::now()), elapsed) {
            let text = match jump > 0 {
                true => {
                    "the clock has jumped, or this node was off: that time does not count towards retention periods"
                }
                false => {
                    "the clock was set back: tokens and bans that were made while it was ahead last too long; see \
                          `fed-node token list` and `fed-node ban list`"
                }
            };
            tracing::warn!(days = jump / DAY_S, "{text}");
        }
        read(timeline)
    }

    /// The Unix time before which something is certainly older than this many days.
    pub fn cutoff(&self, days: u64) -> i64 {
        self.read(|timeline| timeline.cutoff(i64::try_from(days).unwrap_or(i64::MAX).saturating_mul(DAY_S)))
    }

    /// Keeps something new with this date for its whole retention period, also if the clock was wrong only for a moment.
    pub fn protect(&self, unix_s: i64) {
        self.read(|timeline| timeline.has_shown(unix_s));
    }

    pub(crate) fn has_reached(&self, deadline: SystemTime) -> bool {
        self.read(|timeline| timeline.has_reached(unix(deadline)))
    }

    /// Observes the clock and saves its past, until dropped.
    pub(crate) async fn run(&self) {
        let mut saved: Option<(Option<(i64, i64)>, Instant)> = None;
        loop {
            let last_jump = self.read(|timeline| timeline.jumps.last().copied());
            if saved.is_none_or(|(jump, at)| jump != last_jump || at.elapsed() > SAVE_EVERY) {
                let (path, timeline) = (self.path.clone(), self.read(|timeline| timeline.clone()));
                if let Ok(Err(error)) = tokio::task::spawn_blocking(move || save(&path, &timeline)).await {
                    tracing::warn!(file = %self.path.display(), %error, "failed to save the clock's history");
                }
                saved = Some((last_jump, Instant::now()));
            }
            tokio::time::sleep(OBSERVE_EVERY).await;
        }
    }
}

fn save(path: &Path, timeline: &Timeline) -> std::io::Result<()> {
    use std::{io::Write, os::unix::fs::OpenOptionsExt};
    let staged = path.with_extension("new");
    let mut file = std::fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&staged)?;
    file.write_all(&serde_json::to_vec(timeline)?)?;
    file.sync_all()?;
    std::fs::rename(staged, path)
}

#[cfg(test)]
mod tests {
    use proptest::{
        prelude::RngExt,
        test_runner::{RngAlgorithm, TestRng},
    };

    use super::*;

    const TODAY: i64 = 1_800_000_000;
    const YEAR: i64 = 365 * DAY_S;
    const FORMAT_1: &str = include_str!("clock-1.json");

    #[test]
    fn nothing_expires_early_on_any_clock_and_everything_does_once_it_is_right() {
        const RETENTION: i64 = 30 * DAY_S;
        for seed in 0..200 {
            let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
            let mut timeline = Timeline {
                now: TODAY,
                jumps: Vec::new(),
            };
            let (mut offset, mut written) = (0, Vec::new());
            for day in 0..120 {
                if random.random_bool(0.1) {
                    offset = [0, 5 * YEAR, -25 * YEAR, 40 * DAY_S][random.random_range(0..4)];
                }
                let truth = TODAY + day * DAY_S;
                let shown = truth + if day < 80 { offset } else { 0 };
                timeline.observe(shown, DAY_S * day.min(1));
                written.push((truth, shown));
                let cutoff = timeline.cutoff(RETENTION);
                let is_early = |(at, dated): &(i64, i64)| *dated < cutoff && truth - at < RETENTION;
                assert!(!written.iter().any(is_early), "seed {seed}, day {day}");
            }
            assert_eq!(timeline.cutoff(RETENTION), timeline.now - RETENTION, "seed {seed}");
        }
    }

    #[test]
    fn a_deadline_that_the_clock_jumps_over_comes_on_time() {
        let mut timeline = Timeline {
            now: TODAY,
            jumps: Vec::new(),
        };
        timeline.observe(TODAY + YEAR, 0);
        assert!(timeline.has_reached(TODAY - 1) && !timeline.has_reached(TODAY + 600));
        timeline.observe(TODAY + YEAR + 600, 600);
        assert!(timeline.has_reached(TODAY + 600) && timeline.has_reached(TODAY + YEAR + 60));
        assert!(!timeline.has_reached(TODAY + 601) && !timeline.has_reached(TODAY + YEAR + 601));
    }

    #[test]
    fn what_was_dated_between_two_observations_is_kept_for_its_retention_period() {
        let mut timeline = Timeline {
            now: TODAY,
            jumps: Vec::new(),
        };
        timeline.has_shown(TODAY - 3_600);
        assert_eq!(timeline.cutoff(30 * DAY_S), TODAY - 30 * DAY_S);
        timeline.has_shown(TODAY - 25 * YEAR);
        timeline.has_shown(TODAY - 25 * YEAR + 1);
        assert_eq!((timeline.now, timeline.jumps.len()), (TODAY, 2));
        timeline.observe(TODAY + 30 * DAY_S, 30 * DAY_S);
        assert!(timeline.cutoff(30 * DAY_S) <= TODAY - 25 * YEAR);
        timeline.observe(TODAY + 30 * DAY_S + 1, 1);
        assert_eq!(timeline.cutoff(30 * DAY_S), TODAY + 1);
    }

    #[test]
    fn format_1_is_read() {
        let timeline: Timeline = serde_json::from_str(FORMAT_1).expect("valid");
        assert_eq!(timeline.cutoff(DAY_S), TODAY - DAY_S + 60);
    }

    mod fuzz {
        use super::*;

        #[test]
        fn a_damaged_file_causes_no_panic() {
            let words = ["-9223372036854775808", "9223372036854775807", "-", "[0,0],"];
            crate::fuzzing::fuzz("clock.json", &[FORMAT_1.into()], &words, |bytes| {
                serde_json::from_slice(bytes).is_ok_and(|mut timeline: Timeline| {
                    timeline.observe(TODAY, 2);
                    timeline.has_reached(TODAY - YEAR);
                    assert!(timeline.cutoff(YEAR) <= TODAY - YEAR);
                    true
                })
            });
        }
    }
}
