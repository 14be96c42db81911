//! The numbered facts of this node's calls: those in progress, and those that have ended recently.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::live::{Fact, Kind};

/// How long the facts of a call are kept after its end, which is how long a reader may be away.
const WINDOW_MS: u64 = 300_000;
/// Beyond this, ended calls are kept only for as long as a live reader needs them.
const MOST_FACTS: usize = 50_000;
const SHORTEST_MS: u64 = 5_000;
/// Of a longer call, the steps that have lost their effect are forgotten.
const MOST_OF_CALL: usize = 4_000;
/// A call that ended this few facts before a position may then still have been ending at another node.
const OVERLAP: u64 = 100;

/// A position in one node's facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Changes whenever facts were missed.
    pub series: String,
    /// The number of the next fact.
    pub next: u64,
}

pub(super) struct Journal {
    pub(super) end: Cursor,
    /// No fact is missing from this number on.
    whole_from: u64,
    /// Each with the number of its call's end, once it has one.
    facts: BTreeMap<u64, (Arc<Fact>, Option<u64>)>,
    /// The facts of each call in progress, with those of the calls that were joined into it.
    open: BTreeMap<String, Vec<u64>>,
    /// The same for ended calls, each with the time of its end.
    ended: VecDeque<(u64, Vec<u64>)>,
}

impl Journal {
    pub(super) fn new(series: String) -> Self {
        Self {
            end: Cursor { series, next: 0 },
            whole_from: 0,
            facts: BTreeMap::new(),
            open: BTreeMap::new(),
            ended: VecDeque::new(),
        }
    }

    pub(super) fn push(&mut self, fact: &Arc<Fact>) {
        let number = self.end.next;
        self.end.next += 1;
        self.facts.insert(number, (Arc::clone(fact), None));
        let mut numbers = self.open.remove(&fact.call).unwrap_or_default();
        numbers.push(number);
        if numbers.len() > MOST_OF_CALL {
            let spare = self.spare(&numbers);
            numbers.retain(|number| !spare.contains(number));
            self.forget(spare);
        }
        match fact.kind {
            Kind::Merged => self.open.entry(fact.detail.clone()).or_default().extend(numbers),
            Kind::Ended => {
                for own in &numbers {
                    self.facts.entry(*own).and_modify(|(_, end)| *end = Some(number));
                }
                self.ended.push_back((fact.at_ms, numbers));
            }
            _ => drop(self.open.insert(fact.call.clone(), numbers)),
        }
        let is_old = |ended_ms: u64, facts: usize| {
            fact.at_ms.abs_diff(ended_ms) > if facts > MOST_FACTS { SHORTEST_MS } else { WINDOW_MS }
        };
        while let Some((_, numbers)) = self.ended.pop_front_if(|(at, _)| is_old(*at, self.facts.len())) {
            self.forget(numbers);
        }
    }

    /// Those in the older half of a call's facts that its present state does not depend on: all of a party who never
    /// answered and has left, and those that were repeated.
    fn spare(&self, numbers: &[u64]) -> BTreeSet<u64> {
        let (older, mut spare) = (numbers.len() / 2, BTreeSet::new());
        let facts = Vec::from_iter(
            numbers
                .iter()
                .filter_map(|number| Some((*number, &self.facts.get(number)?.0))),
        );
        let (mut later, mut by_channel) = (BTreeSet::new(), BTreeMap::<&str, Vec<(usize, Kind)>>::new());
        for (index, (number, fact)) in facts.iter().enumerate().rev() {
            let party = fact.party.as_ref().map(|(channel, party)| (channel, &party.device));
            spare.extend((!later.insert((fact.kind as u8, party)) && index < older).then_some(*number));
            (party.iter()).for_each(|(channel, _)| by_channel.entry(channel).or_default().push((index, fact.kind)));
        }
        for own in by_channel.into_values() {
            let is_departure = |kind| matches!(kind, Kind::HungUp | Kind::Released);
            let has_only_rung = own
                .iter()
                .all(|(_, kind)| *kind == Kind::Ringing || is_departure(*kind));
            if has_only_rung && own[0].0 < older && is_departure(own[0].1) {
                spare.extend(own.iter().map(|(index, _)| facts[*index].0));
            }
        }
        // Hundreds of parties have answered.
        if spare.len() < older / 4 {
            spare.extend(&numbers[older / 2..older]);
        }
        spare
    }

    fn forget(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            self.facts.remove(&number);
            self.whole_from = self.whole_from.max(number + 1);
        }
    }

    /// Whether all facts from the cursor on are here.
    pub(super) fn has(&self, cursor: &Cursor) -> bool {
        cursor.series == self.end.series && (self.whole_from..=self.end.next).contains(&cursor.next)
    }

    /// Oldest first.
    pub(super) fn from(&self, number: u64) -> impl Iterator<Item = &Fact> {
        self.facts.range(number..).map(|(_, (fact, _))| &**fact)
    }

    /// The facts from `position` on, and the earlier ones of the calls that were in progress there. Only those below the
    /// number `before`, newest first: a call that is forgotten between two pages then lacks its start, not its end.
    pub(super) fn back_to(&self, position: u64, before: u64) -> impl Iterator<Item = (u64, &Fact)> {
        let facts = self.facts.range(..before).rev();
        facts
            .filter(move |(_, (_, end))| end.is_none_or(|end| end + OVERLAP >= position))
            .map(|(number, (fact, _))| (*number, &**fact))
    }

    /// The facts of the calls in progress, oldest first.
    pub(super) fn open(&self) -> impl Iterator<Item = &Fact> {
        let open = self.facts.values().filter(|(_, end)| end.is_none());
        open.map(|(fact, _)| &**fact)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::Party;

    fn push(journal: &mut Journal, at_ms: u64, call: &str, kind: Kind, channel: &str) {
        journal.push(&Arc::new(Fact {
            call: call.to_owned(),
            at_ms,
            kind,
            party: Some((channel.to_owned(), Party::default())),
            detail: channel.to_owned(),
            seconds: None,
            outcome: None,
            is_restated: false,
        }));
    }

    #[test]
    fn an_ended_call_is_kept_for_the_window_and_one_in_progress_for_as_long_as_it_lasts() {
        let mut journal = Journal::new("s".to_owned());
        push(&mut journal, 0, "long", Kind::Started, "ann");
        let start = journal.end.clone();
        for (call, kind, detail) in [
            ("b", Kind::Started, ""),
            ("b", Kind::Merged, "a"),
            ("a", Kind::Ended, ""),
        ] {
            push(&mut journal, 0, call, kind, detail);
        }
        let later = journal.end.clone();
        push(&mut journal, WINDOW_MS, "long", Kind::Held, "ann");
        assert!(journal.has(&start) && journal.from(start.next).count() == 4);
        push(&mut journal, WINDOW_MS + 1, "long", Kind::Resumed, "ann");
        assert!(!journal.has(&start) && journal.has(&later));
        let past = journal.back_to(later.next, u64::MAX).map(|(_, fact)| fact.kind);
        assert!(past.eq([Kind::Resumed, Kind::Held, Kind::Started]));
    }

    #[test]
    fn a_call_that_rings_and_is_held_for_hours_keeps_its_state_in_bounded_space() {
        let mut journal = Journal::new("s".to_owned());
        push(&mut journal, 0, "a", Kind::Started, "ann");
        push(&mut journal, 0, "a", Kind::Answered, "bob");
        for round in 0..MOST_OF_CALL {
            push(&mut journal, 0, "a", Kind::Ringing, &round.to_string());
            push(&mut journal, 0, "a", Kind::Released, &round.to_string());
            push(&mut journal, 0, "a", Kind::Held, "bob");
            push(&mut journal, 0, "a", Kind::Resumed, "bob");
        }
        let count = |kind| journal.open().filter(|fact| fact.kind == kind).count();
        assert!(
            journal.facts.len() <= MOST_OF_CALL && journal.end.next - journal.whole_from >= MOST_OF_CALL as u64 / 4
        );
        assert_eq!([Kind::Started, Kind::Answered].map(count), [1, 1]);
        assert_eq!(count(Kind::Ringing), count(Kind::Released));
    }
}
