//! Orders two contacts of a device by their last REGISTER.
//!
//! The log cannot order registrations that a node saw late or not at all. Each node measures its evidence on its own
//! clocks and reports durations, so the nodes' clocks need not agree.

use std::{
    cmp::Ordering,
    collections::HashMap,
    time::{Duration, Instant},
};

use fed_core::ids::Revision;
use serde::{Deserialize, Serialize};

use super::bindings::Rival;

/// Asterisk stores an expiry in whole seconds, and that of a restored contact is rounded again.
const RESOLUTION_US: i64 = 2_000_000;

/// The resolution of an expiry that the registrar has set.
const SECOND_US: i64 = 1_000_000;

/// Two registrations whose intervals seem to differ by less have the same one, and an event was late.
const LATEST_EVENT_US: i64 = 10_000_000;

/// What a node knows about a contact's last REGISTER, at one moment. Peers exchange it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// Since its event.
    pub(crate) age_us: Option<i64>,
    /// Since it was last known to be absent.
    pub(crate) max_age_us: Option<i64>,
    /// Until the contact expires. Only PJSIP has it, and an earlier release does not report it.
    pub(crate) remaining_us: Option<i64>,
    /// If it is inherited: the revision of its first binding. Its age is then that of its placement.
    pub(crate) origin: Option<Revision>,
}

/// A rival's evidence, from a moment within the round trip after `asked`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) asked: Instant,
    pub(crate) round_trip: Duration,
    pub(crate) evidence: Evidence,
}

pub(crate) type Answers = HashMap<Rival, Answer>;

/// Microseconds from one instant to another; negative if that is the earlier one.
pub(super) fn micros(from: Instant, to: Instant) -> i64 {
    let between = |from, to: Instant| i64::try_from(to.saturating_duration_since(from).as_micros()).unwrap_or(i64::MAX);
    between(from, to) - between(to, from)
}

/// `Greater` if `ours` is the later REGISTER, and `Equal` if the evidence does not tell. `ours` is from `theirs.asked`.
///
/// Of two registrations with one interval, the later has the longer remaining lifetime, however late its event was.
/// Only the same user agent is assumed to ask for the same interval, unless the ages show otherwise.
/// A new contact that `is_unbound` wins within the same second: had the phone left it, it was probably bound first.
pub(super) fn order(ours: Evidence, theirs: &Answer, is_same_agent: bool, is_unbound: bool) -> Ordering {
    let round_trip = micros(theirs.asked, theirs.asked + theirs.round_trip);
    let difference = |a: Option<i64>, b: Option<i64>| Some(a?.saturating_sub(b?));
    let by_age = difference(theirs.evidence.age_us, ours.age_us);
    // A lifetime beyond the other's whole interval comes from a longer interval.
    let exceeds = |one: Evidence, other: Evidence| {
        difference(difference(one.remaining_us, other.remaining_us), other.age_us) > Some(LATEST_EVENT_US)
    };
    let by_lifetime = difference(ours.remaining_us, theirs.evidence.remaining_us).filter(|lead| {
        is_same_agent
            && !exceeds(ours, theirs.evidence)
            && !exceeds(theirs.evidence, ours)
            && by_age.is_none_or(|by_age| by_age.abs_diff(*lead) < LATEST_EVENT_US.unsigned_abs())
    });
    let compare = |lead: Option<i64>, margin: i64| match lead {
        Some(lead) if lead > margin + round_trip => Ordering::Greater,
        Some(lead) if lead < -margin => Ordering::Less,
        _ => Ordering::Equal,
    };
    let is_later = compare(difference(theirs.evidence.age_us, ours.max_age_us), 0).is_gt();
    let is_earlier = compare(difference(theirs.evidence.max_age_us, ours.age_us), 0).is_lt();
    is_later
        .cmp(&is_earlier)
        .then(compare(by_lifetime, RESOLUTION_US))
        .then(compare(by_age, 0))
        .then(compare(by_lifetime, SECOND_US))
        .then((is_unbound && ours.max_age_us.is_some() && by_lifetime > Some(-SECOND_US / 2)).cmp(&false))
}

#[cfg(test)]
mod tests {
    use Ordering::{Equal, Greater, Less};

    use super::*;

    #[test]
    fn the_later_register_wins_or_neither() {
        let evidence = |(age_ms, remaining_ms): (Option<i64>, Option<i64>)| Evidence {
            age_us: age_ms.map(|ms| ms * 1_000),
            max_age_us: None,
            origin: None,
            remaining_us: remaining_ms.map(|ms| ms * 1_000),
        };
        let dated = |age, remaining| (Some(age), Some(remaining));
        for (case, ours, theirs, is_same_agent, expected) in [
            ("ages", (Some(1_000), None), (Some(5_000), None), true, Greater),
            (
                "within the round trip",
                (Some(1_000), None),
                (Some(1_010), None),
                true,
                Equal,
            ),
            ("no event", (None, Some(60_000)), dated(3_000, 57_000), true, Greater),
            (
                "within a second",
                (None, Some(60_000)),
                (None, Some(59_000)),
                true,
                Equal,
            ),
            ("two seconds", (None, Some(60_000)), dated(1_500, 58_000), true, Greater),
            ("another phone", (None, Some(60_000)), (None, Some(9_000)), false, Equal),
            ("a late event", dated(100, 55_000), dated(2_000, 58_000), true, Less),
            (
                "another interval",
                dated(100, 59_900),
                dated(2_000, 3_598_000),
                true,
                Greater,
            ),
            ("one second", dated(100, 59_000), dated(200, 59_800), true, Greater),
        ] {
            let order = |ours, theirs| {
                let answer = Answer {
                    asked: Instant::now(),
                    round_trip: Duration::from_millis(20),
                    evidence: evidence(theirs),
                };
                order(evidence(ours), &answer, is_same_agent, false)
            };
            assert_eq!(order(ours, theirs), expected, "{case}");
            assert!(!(expected.is_gt() && order(theirs, ours).is_ge()), "{case}, reversed");
        }
    }
}
