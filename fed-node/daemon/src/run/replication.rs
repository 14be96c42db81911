//! Notices a replica that answers but takes no entries, as behind a tunnel that drops large packets.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fed_ari::services::{Check, Finding};
use fed_core::ids::NodeId;

/// Longer than an election, and than two polls.
const STALLED: Duration = Duration::from_secs(8);

/// The nodes that lack entries which the leader has applied. The leader knows all, and a follower itself.
#[derive(Default)]
pub(super) struct Replication {
    /// The node's applied index, and since when it has been behind with that.
    behind: BTreeMap<NodeId, (u64, Instant)>,
    /// Whether there was a leader at the last poll.
    has_leader: bool,
}

impl Replication {
    /// Takes the applied indexes of one poll. The leader's was read no later than the others.
    pub(super) fn polled(&mut self, leader: Option<u64>, nodes: &[(NodeId, u64)], now: Instant) {
        let behind = nodes.iter().filter(|(_, applied)| Some(*applied) < leader);
        let since = |&(id, applied): &(NodeId, u64)| {
            let known = self.behind.get(&id).filter(|(before, _)| *before == applied);
            (id, known.copied().unwrap_or((applied, now)))
        };
        (self.behind, self.has_leader) = (behind.map(since).collect(), leader.is_some());
    }

    pub(super) fn findings(&self, here: NodeId, name_of: impl Fn(NodeId) -> String, now: Instant) -> Vec<Finding> {
        let stalled = self.behind.iter().filter(|(_, (_, since))| now - *since >= STALLED);
        let finding = |(&id, &(_, since)): (&NodeId, &(u64, Instant))| {
            let (name, seconds) = (name_of(id), (now - since).as_secs());
            let seen = format!(
                "heartbeats pass between {name} and the leader, but it has applied nothing new for {seconds} s"
            );
            let remedy = "unless it is loading a snapshot, the link may drop large packets: test it with ping -M do -s \
                          1400, and lower the MTU or clamp the MSS; otherwise check its disk with `fed-node check perf`";
            let finding = Check::REPLICATION.fail(seen, remedy).guessed();
            finding.about(if id == here { String::new() } else { name })
        };
        let mut found = Vec::from_iter(stalled.map(finding));
        if found.iter().all(|finding| !finding.subject.is_empty()) {
            found.push(match self.has_leader {
                true => Check::REPLICATION.ok("the replica follows the leader"),
                false => Check::REPLICATION.skipped("there is no leader"),
            });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_is_behind_and_stands_still_is_named() {
        let (mut replication, start) = (Replication::default(), Instant::now());
        let [level, slow, stuck] = [1, 2, 3].map(NodeId);
        let mut poll = |seconds, applied: [u64; 3]| {
            let now = start + Duration::from_secs(seconds);
            let nodes = Vec::from_iter([level, slow, stuck].into_iter().zip(applied));
            replication.polled(Some(50), &nodes, now);
            let found = replication.findings(level, |id| format!("n{id}"), now).into_iter();
            Vec::from_iter(found.filter(Finding::is_problem).map(|finding| finding.subject))
        };
        assert!(poll(0, [50, 10, 10]).is_empty() && poll(6, [50, 20, 10]).is_empty());
        assert_eq!(poll(9, [50, 30, 10]), ["n3"]);
        assert!(poll(12, [50, 40, 11]).is_empty());
    }
}
