//! The order of the cases, and which worker runs which.

use std::collections::VecDeque;

use fed_chaos::seeded::Seeded;

use super::Case;

/// The cases that have not started. Starting a lab is expensive, so a worker stays with its topology.
pub(super) struct Queue {
    groups: Vec<Group>,
}

struct Group {
    topology: &'static str,
    cases: VecDeque<Case>,
    workers: usize,
}

/// A worker joins others at a topology only if it would get this many cases there.
const WORTH_A_LAB: usize = 2;

impl Queue {
    /// With a seed the order is random. Without one, the cases that consume their lab run last.
    pub(super) fn new(mut cases: Vec<Case>, seed: Option<u64>) -> Self {
        match seed {
            Some(seed) => {
                let mut random = Seeded::new(seed);
                cases.sort_by_cached_key(|_| random.below(u64::MAX));
            }
            None => cases.sort_by_key(|case| case.consumes_lab),
        }
        let mut groups: Vec<Group> = Vec::new();
        for case in cases {
            match groups.iter_mut().find(|group| group.topology == case.topology.name) {
                Some(group) => group.cases.push_back(case),
                None => groups.push(Group {
                    topology: case.topology.name,
                    cases: VecDeque::from([case]),
                    workers: 0,
                }),
            }
        }
        Self { groups }
    }

    /// The next case for a worker whose previous one had the topology `last`.
    pub(super) fn next(&mut self, last: Option<&str>) -> Option<Case> {
        if let Some(group) = self.groups.iter_mut().find(|group| Some(group.topology) == last) {
            if let Some(case) = group.cases.pop_front() {
                return Some(case);
            }
            group.workers -= 1;
        }
        let share = |group: &Group| group.cases.len() / (group.workers + 1);
        let wanted = |group: &&mut Group| share(group) >= if group.workers == 0 { 1 } else { WORTH_A_LAB };
        // Topologies that nobody has started come first, so that the largest one fills the end of the run.
        let group =
            (self.groups.iter_mut().rev().filter(wanted)).max_by_key(|group| (group.workers == 0, share(group)))?;
        group.workers += 1;
        group.cases.pop_front()
    }
}
