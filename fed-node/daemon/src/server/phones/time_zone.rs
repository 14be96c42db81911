//! A time zone as phones take it: an offset, and the weekdays on which summer time starts and ends.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde::Serialize;

/// The start of 2040. From then on a zone follows its standing rule, and every node computes the same whatever its clock.
const LATER: i64 = 2_208_988_800;

/// Enough for a weekday to fall on every possible date.
const YEARS: usize = 12;

#[derive(Debug, PartialEq, Hash, Serialize)]
pub(super) struct Zone {
    /// Minutes east of UTC in winter.
    offset: i32,
    summer: Option<Summer>,
}

#[derive(Debug, PartialEq, Hash, Serialize)]
struct Summer {
    /// Minutes that it adds.
    save: i32,
    start: Switch,
    end: Switch,
}

#[derive(Debug, PartialEq, Hash, Serialize)]
struct Switch {
    month: i8,
    /// 1 to 4, or 5 for the last.
    week: i8,
    /// 1 is Monday and 7 Sunday.
    weekday: i8,
    /// By the clock before the switch.
    hour: i8,
}

impl Switch {
    /// The nearest such rule for these times.
    fn of(times: &[DateTime]) -> Option<Self> {
        let first = times.first()?;
        let times = || times.iter().filter(|time| time.month() == first.month());
        let is_last = times().all(|time| time.day() + 7 > time.days_in_month());
        Some(Self {
            month: first.month(),
            week: if is_last {
                5
            } else {
                (times().map(|time| time.day()).max()? - 1) / 7 + 1
            },
            weekday: first.weekday().to_monday_one_offset(),
            hour: first.hour(),
        })
    }
}

impl Zone {
    pub(super) fn named(name: &str) -> Result<Self, jiff::Error> {
        let (zone, later) = (fed_ari::services::time_zone(name)?, Timestamp::from_second(LATER)?);
        Ok(Self::of(&zone, later))
    }

    fn of(zone: &TimeZone, from: Timestamp) -> Self {
        let mut before = zone.to_offset(from);
        let (mut lowest, mut highest, mut switches) = (before, before, [Vec::new(), Vec::new()]);
        for switch in zone.following(from).take(2 * YEARS) {
            let after = switch.offset();
            switches[usize::from(after < before)].push(before.to_datetime(switch.timestamp()));
            (lowest, highest, before) = (lowest.min(after), highest.max(after), after);
        }
        let [start, end] = switches.map(|times| Switch::of(&times));
        let save = (highest.seconds() - lowest.seconds()) / 60;
        Self {
            offset: lowest.seconds() / 60,
            summer: start.zip(end).map(|(start, end)| Summer { save, start, end }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_derived_for_both_hemispheres() {
        let switch = |[month, week, weekday, hour]: [i8; 4]| Switch {
            month,
            week,
            weekday,
            hour,
        };
        for (name, offset, summer) in [
            ("Europe/Berlin", 60, Some((60, [3, 5, 7, 2], [10, 5, 7, 3]))),
            ("Europe/Dublin", 0, Some((60, [3, 5, 7, 1], [10, 5, 7, 2]))),
            ("America/St_Johns", -210, Some((60, [3, 2, 7, 2], [11, 1, 7, 2]))),
            ("Australia/Lord_Howe", 630, Some((30, [10, 1, 7, 2], [4, 1, 7, 2]))),
            ("Asia/Kolkata", 330, None),
        ] {
            let summer = summer.map(|(save, start, end)| Summer {
                save,
                start: switch(start),
                end: switch(end),
            });
            assert_eq!(Zone::named(name).expect("a zone"), Zone { offset, summer }, "{name}");
        }
    }
}
