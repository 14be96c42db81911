//! What is done to the wires between the nodes.

use super::RunFailure;
use super::director::Director;
use super::done::{Done, lost, names};
use super::journal::Entry;
use super::probe::probe;
use super::roles::{Roles, Split};
use crate::network::{Wire, Wires};
use crate::plan::{Cover, Selector, Shape};

impl Director<'_> {
    pub(super) fn split(&mut self, shape: Shape, roles: &Roles, window: f64) -> Result<Done, RunFailure> {
        let split = roles.split(shape, &mut self.random);
        let at_ns = self.journal.now_ns();
        self.arena
            .rewire(|wires| wires.cut_unless(|a, b| split.together(a, b)))?;
        let mut done = Done::of(match &split.sides {
            Some(sides) => format!(
                "split {}",
                sides.iter().map(|side| names(side)).collect::<Vec<_>>().join(" | ")
            ),
            None => format!("{shape:?} of {}", names(&roles.members)),
        });
        done.at_ns = Some(at_ns);
        if let (Some((leader, term)), Some(sides)) = (roles.leader, &split.sides) {
            let quorum = |side: &Vec<usize>| side.len() >= roles.majority();
            let with_leader = split.side_of(leader).is_some_and(quorum);
            done.words.push_str(&format!("; n{} led", leader + 1));
            if with_leader {
                done.cover.push(Cover::LeaderInMajority);
            } else if sides.iter().any(quorum) {
                done.cover.push(Cover::LeaderInMinority);
                done.lost_leader = Some(lost(leader, term, window));
            }
        }
        self.probe_minority(&split, roles, window);
        Ok(done)
    }

    /// Asks one node of each side without a majority to write something that no history speaks of.
    fn probe_minority(&mut self, split: &Split, roles: &Roles, window: f64) {
        for side in split
            .sides
            .iter()
            .flatten()
            .filter(|side| side.len() < roles.majority())
        {
            let Some(node) = side.first() else { continue };
            let address = self.arena.nodes[*node].process.access();
            self.probes.push(
                self.runtime
                    .spawn(probe(self.journal.clone(), node + 1, address, window)),
            );
        }
    }

    pub(super) fn one_way(
        &mut self,
        from: Selector,
        to: Selector,
        roles: &Roles,
        what: &str,
        change: impl Fn(&mut Wire),
    ) -> Result<Done, RunFailure> {
        let Some([from, to]) = roles.select_ends(from, to, &mut self.random) else {
            let members = names(&roles.members);
            return Err(RunFailure::Plan(format!(
                "there is no wire from {from} to {to} among {members}"
            )));
        };
        self.arena.rewire(|wires| {
            for (a, b) in Wires::pairs(wires.nodes()).filter(|(a, b)| from.contains(a) && to.contains(b)) {
                change(wires.get_mut(a, b));
            }
        })?;
        let led = roles
            .leader
            .map_or(String::new(), |(leader, _)| format!("; n{} led", leader + 1));
        Ok(Done::of(format!("{what} from {} to {}{led}", names(&from), names(&to))))
    }

    pub(super) fn heal(&mut self) -> Result<(), RunFailure> {
        Ok(self.arena.network.set(self.arena.healthy.clone())?)
    }

    /// Writes down what the faults of the wires really took.
    pub(super) fn tell_wires(&self) {
        let Some(tally) = self.arena.network.tally() else {
            return;
        };
        let seen = [
            (tally.cut, Cover::PacketsCut),
            (tally.clogged, Cover::PacketsClogged),
            (tally.lost, Cover::PacketsLost),
            (tally.doubled, Cover::PacketsDoubled),
            (tally.reordered, Cover::PacketsReordered),
        ];
        let cover: Vec<Cover> = seen
            .into_iter()
            .filter(|(n, _)| *n > 0)
            .map(|(_, cover)| cover)
            .collect();
        if !cover.is_empty() {
            self.journal.write(Entry::Seen {
                at_ns: self.journal.now_ns(),
                words: format!(
                    "cuts took {} packets, clogs kept {}; {} were lost, {} doubled and {} reordered",
                    tally.cut, tally.clogged, tally.lost, tally.doubled, tally.reordered
                ),
                cover,
            });
        }
    }
}
