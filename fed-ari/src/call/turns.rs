//! What remains of a plan. A call is planned again after each unanswered stage, because later callees may have moved.

use fed_core::{
    call::{Action, Step},
    route::StageCondition,
};

/// Devices and numbers that a call rang together, and how that ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// Whom it rang, as [`Leg::whom`](super::dialling::Leg::whom) names them.
    pub whom: Vec<String>,
    /// Asterisk's `DIALSTATUS`.
    pub status: String,
}

impl Turn {
    /// Reads what the dialplan keeps of a call (`FED_RANG`): `alice&desk:NOANSWER|bob:BUSY|`.
    pub fn read(kept: &str) -> Vec<Self> {
        let turns = kept.split('|').filter_map(|turn| turn.split_once(':'));
        turns
            .map(|(whom, status)| Self {
                whom: whom.split('&').map(str::to_owned).collect(),
                status: status.to_owned(),
            })
            .collect()
    }

    fn rang_in(&self, stage: &Step) -> bool {
        let rang = |whom: &str| self.whom.iter().any(|rang| rang == whom);
        match &stage.action {
            Action::Ring(targets) => {
                let mobile = stage.mobile.iter().map(|mobile| mobile.outside.number.as_str());
                targets
                    .iter()
                    .map(|target| target.device.as_str())
                    .chain(mobile)
                    .chain(stage.at_home.iter().map(|user| user.as_str()))
                    .any(rang)
            }
            Action::DialOut(outside) => rang(outside.number.as_str()),
            _ => false,
        }
    }

    fn leads_to(&self, stage: &Step) -> bool {
        super::variables::statuses(stage.on).contains(&self.status)
    }
}

/// What is left of a plan after these turns: the stage that comes next, and those that may follow it.
/// Each turn accounts for one stage, so a member of two groups rings in both.
///
/// Empty if the plan no longer begins with a stage that rang. The call then follows its previous plan.
pub(super) fn left(stages: Vec<Step>, rang: &[Turn]) -> Vec<Step> {
    if rang.is_empty() {
        return stages;
    }
    let mut rang: Vec<&Turn> = rang.iter().collect();
    let mut next = 0;
    while let Some(stage) = stages.get(next)
        && let Some(index) = rang.iter().position(|turn| turn.rang_in(stage))
    {
        let turn = rang.remove(index);
        let follows = |(at, stage): &(usize, &Step)| *at > next && stage.after == next && turn.leads_to(stage);
        let Some((following, _)) = stages.iter().enumerate().find(follows) else {
            return Vec::new();
        };
        next = following;
    }
    if next == 0 {
        return Vec::new();
    }
    let mut kept: Vec<usize> = Vec::new();
    let mut left = Vec::new();
    for (at, mut stage) in stages.into_iter().enumerate().skip(next) {
        if at == next {
            (stage.after, stage.on) = (0, StageCondition::Always);
        } else if rang.iter().any(|turn| turn.rang_in(&stage)) {
            continue;
        } else if let Some(after) = kept.iter().position(|before| *before == stage.after) {
            stage.after = after;
        } else {
            continue;
        }
        kept.push(at);
        left.push(stage);
    }
    left
}

#[cfg(test)]
mod tests {
    use fed_core::{
        ids::DeviceId,
        route::{Place, Target},
    };

    use super::*;
    use StageCondition::{Always, Busy, NoAnswer};

    fn plan(stages: &[(&str, usize, StageCondition)]) -> Vec<Step> {
        let target = |device: &str| Target {
            device: DeviceId::new(device).expect("an id"),
            place: Place::Here,
        };
        let stage = |(whom, after, on): &(&str, usize, StageCondition)| {
            Step::new(Action::Ring(whom.split('&').map(target).collect()), 30, *after, *on)
        };
        stages.iter().map(stage).collect()
    }

    #[test]
    fn who_comes_next_depends_on_who_rang_and_how_it_ended() {
        // Alice's forwards: busy to Bob, no answer to Carol and from her to Dave.
        let all = [
            ("alice", 0, Always),
            ("bob", 0, Busy),
            ("carol", 0, NoAnswer),
            ("dave", 2, NoAnswer),
        ];
        for (rang, expected) in [
            ("", all.to_vec()),
            ("alice:BUSY|", vec![("bob", 0, Always)]),
            ("alice:NOANSWER|", vec![("carol", 0, Always), ("dave", 0, NoAnswer)]),
            ("alice:CHANUNAVAIL|carol:CONGESTION|", vec![("dave", 0, Always)]),
            ("alice:NOANSWER|carol:BUSY|", vec![]),
            ("alice:BUSY|bob:NOANSWER|", vec![]),
            ("alice:NOANSWER|carol:NOANSWER|dave:NOANSWER|", vec![]),
            // She had another phone there when it rang.
            ("desk&alice:BUSY|", vec![("bob", 0, Always)]),
            // She is in the plan no more, and what was to follow her neither.
            ("erin:NOANSWER|", vec![]),
        ] {
            assert_eq!(left(plan(&all), &Turn::read(rang)), plan(&expected), "{rang}");
        }
    }

    #[test]
    fn an_overflow_rings_a_member_of_the_first_group_again() {
        let groups = plan(&[("alice", 0, Always), ("alice&bob", 0, Always)]);
        assert_eq!(
            left(groups.clone(), &Turn::read("alice:NOANSWER|")),
            plan(&[("alice&bob", 0, Always)])
        );
        assert_eq!(left(groups, &Turn::read("alice:NOANSWER|alice&bob:NOANSWER|")), []);
    }

    #[test]
    fn nobody_rings_twice_however_the_plan_has_changed() {
        let now = [("alice", 0, Always), ("carol", 0, NoAnswer), ("bob", 1, NoAnswer)];
        let rang = Turn::read("alice:NOANSWER|bob:NOANSWER|");
        assert_eq!(left(plan(&now), &rang), plan(&[("carol", 0, Always)]));
        // One who could not be reached when her turn was does not begin it all again.
        assert_eq!(left(plan(&now), &Turn::read("carol:NOANSWER|")), []);
    }

    mod fuzz {
        #[test]
        fn damaged_turns_are_skipped() {
            let corpus = [b"alice&desk:NOANSWER|bob:BUSY|".to_vec()];
            crate::fuzzing::fuzz("turns", &corpus, &["|", ":", "&"], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                !super::Turn::read(&text).is_empty()
            });
        }
    }
}
