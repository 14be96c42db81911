//! What each phone must hear and show in a state of the model.

use std::collections::BTreeSet;

use crate::action::Party;
use crate::model::{Line, LineId, Model, State};

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Audio {
    pub(crate) voices: BTreeSet<Party>,
    /// `None` if either is right.
    pub(crate) music: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lamp {
    Idle,
    Ringing,
    InUse,
}

impl Model {
    /// `None` while the phone's user is not listening to this line.
    pub(crate) fn audio(&self, id: LineId) -> Option<Audio> {
        let line = &self.lines[&id];
        let (voices, music) = match line.state {
            _ if line.is_held => return None,
            State::Ringing(_) => return None,
            State::Calling { .. } => (Vec::new(), None),
            State::Talking(other) if self.lines[&other].is_held => (Vec::new(), Some(true)),
            State::Talking(other) => (vec![other], Some(false)),
            State::Queued(..) | State::Parked(_) => (Vec::new(), Some(true)),
            State::Room(_) => (self.find(|of| of.state == line.state && !of.is_held), Some(false)),
            State::Menu | State::Mailbox | State::Paging => (Vec::new(), Some(false)),
            State::Paged(pager) => (vec![pager], Some(false)),
        };
        let others = voices.iter().filter(|other| **other != id);
        Some(Audio {
            voices: others.map(|other| self.lines[other].party).collect(),
            music,
        })
    }

    /// The line whose party the display names. A provider receives no connected-line updates.
    pub(crate) fn display(&self, id: LineId) -> Option<&Line> {
        match self.lines[&id].state {
            _ if self.lines[&id].party == Party::Outsider => None,
            State::Ringing(other) | State::Talking(other) | State::Paged(other) => Some(&self.lines[&other]),
            _ => None,
        }
    }

    pub(crate) fn is_ringing(&self, id: LineId) -> bool {
        (self.lines.get(&id)).is_some_and(|line| matches!(line.state, State::Ringing(_)))
    }

    /// The right states of a user's lamp.
    pub(crate) fn lamp(&self, user: Party) -> Vec<Lamp> {
        let lamp = |line: &Line| match line.state {
            State::Ringing(_) => Lamp::Ringing,
            _ => Lamp::InUse,
        };
        let lines = self
            .lines
            .values()
            .filter(|line| line.party.user() == user || line.owner().user() == user);
        let lamps: Vec<Lamp> = lines.map(lamp).collect();
        if lamps.is_empty() { vec![Lamp::Idle] } else { lamps }
    }

    pub(crate) fn slot_lamp(&self, slot: usize) -> Vec<Lamp> {
        let is_free = self.find(|line| line.state == State::Parked(slot)).is_empty();
        vec![if is_free { Lamp::Idle } else { Lamp::InUse }]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Action;

    fn after(steps: &str) -> Option<Model> {
        steps.split(", ").try_fold(Model::default(), |model, step| {
            let action = Action::try_from(step.to_owned()).expect("a step");
            Some(model.after(action)?.0)
        })
    }

    /// Each line that is listened to, with what it hears.
    fn heard(steps: &str) -> String {
        let model = after(steps).expect("possible steps");
        let line = |(id, line): (&LineId, &Line)| {
            let audio = model.audio(*id)?;
            let music = audio.music.filter(|music| *music).map(|_| "music".to_owned());
            let all: Vec<_> = audio.voices.iter().map(Party::to_string).chain(music).collect();
            Some(format!("{}:{}", line.party, all.join("+")))
        };
        Vec::from_iter(model.lines.iter().filter_map(line)).join(" ")
    }

    #[test]
    fn people_hear_each_other_and_only_the_waiting_hear_music() {
        let talk = "cat calls bob, bob answers";
        for (steps, expected) in [
            ("bob holds", "cat:music"),
            ("bob holds, bob resumes", "cat:bob bob:cat"),
            ("bob transfers blindly to ann, mobile answers", "cat:mobile mobile:cat"),
            (
                "bob holds, bob calls dan, dan answers, bob completes the transfer",
                "cat:dan dan:cat",
            ),
            (
                "bob transfers blindly to the parking code, dan calls parking slot 1",
                "cat:dan dan:cat",
            ),
            (
                "bob transfers blindly to room 1, ann calls room 1, dan calls room 1, dan holds",
                "cat:ann ann:cat",
            ),
            ("dan calls queue 1, cat hangs up, cat answers", "dan:cat cat:dan"),
            ("dan calls outsider", "cat:bob bob:cat"),
            ("ann calls the page group", "cat:bob bob:cat ann: dan:ann"),
            ("dan calls the intercom code for bob", "cat:bob bob:cat"),
            ("cat hangs up, dan blocks bob, bob calls dan", ""),
            (
                "cat hangs up, cat gets a mobile, dan calls cat, outsider answers",
                "dan:outsider outsider:dan",
            ),
        ] {
            assert_eq!(heard(&format!("{talk}, {steps}")), expected, "{steps}");
        }
    }

    #[test]
    fn pages_and_the_intercom_skip_a_user_who_blocks_the_caller() {
        for (steps, expected) in [
            ("bob calls the intercom code for dan", ""),
            ("bob calls the page group", "bob: cat:bob"),
            ("cat calls the intercom code for dan", "cat:dan dan:cat"),
            ("dan calls the intercom code for bob", "dan:bob bob:dan"),
            ("dan unblocks bob, bob calls the page group", "bob: cat:bob dan:bob"),
        ] {
            assert_eq!(heard(&format!("dan blocks bob, {steps}")), expected, "{steps}");
        }
    }

    #[test]
    fn what_a_phone_cannot_do_is_impossible() {
        for steps in [
            "bob answers",
            "ann calls ann",
            "bob calls cat, bob holds",
            "bob calls cat, cat answers, bob calls dan",
            "bob calls parking slot 1",
        ] {
            assert!(after(steps).is_none(), "{steps}");
        }
    }
}
