//! How far a majority's logs go: a read index that no leader has to confirm.
//!
//! What was acknowledged is in the logs of a majority, and any two majorities have a member in common: the furthest log of any majority covers it
//! (Charapko, Ailijiang, Demirbas: *Linearizable Quorum Reads in Paxos*, HotStorage 2019). A node counts itself, so that one of three asks one other, once,
//! where the leader would have to be asked and then ask in turn. While there is no leader it works as well.
//!
//! The furthest entry may still be on its way to a majority, or never get there, and members may have changed: [`Newest::covers`] says whether a view will do,
//! and who waits for too long asks the leader.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_machine::machine::Machine;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};

use crate::consensus::Engine;
use crate::protocol::LogId;
use crate::protocol::proto;
use crate::storage::state::View;
use crate::transport::Lane;

/// Others are asked too where somebody has not answered by then.
const HURRY: Duration = Duration::from_millis(5);
/// The timeout for a reply on a LAN. Without a majority of replies, the leader is asked instead.
const ANSWER: Duration = Duration::from_millis(45);
/// An entry on its way is there by then, between neighbours; it may never be.
const COMMITTED_WITHIN: Duration = Duration::from_millis(5);
/// Where no majority was reached, the leader is asked for so long: it may reach one.
const PAUSE: Duration = Duration::from_secs(1);

/// How far the logs of a majority went.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Newest {
    pub(super) index: u64,
    /// The entry that made the members of whom it was a majority.
    members_at: Option<LogId>,
    /// How long the question took.
    took: Duration,
}

impl Newest {
    /// How long the furthest entry is waited for, which may be on its way: another round trip, and a disk.
    pub(super) fn patience(&self) -> Duration {
        COMMITTED_WITHIN + 2 * self.took
    }

    /// Whether this view, which has reached the index, holds all that was acknowledged before the question. Not where the members have changed by then:
    /// others may have acknowledged more.
    pub(super) fn covers(&self, view: &View) -> bool {
        view.members_at() == self.members_at
    }
}

/// Asks the others, and remembers who was late.
#[derive(Default)]
pub(super) struct Majority {
    late: BTreeSet<u64>,
    not_before: Option<Instant>,
}

/// Voters, in two groups while they are being changed.
type Groups = Vec<BTreeSet<u64>>;

/// Whether these are a majority of each group.
fn is_majority(groups: &Groups, who: &BTreeSet<u64>) -> bool {
    let has = |group: &BTreeSet<u64>| 2 * group.intersection(who).count() > group.len();
    !groups.is_empty() && groups.iter().all(has)
}

/// The other voters in the order in which they are asked: the leader, who has everything first, then those after this node, so that each node asks
/// others; last who was late.
fn in_order(groups: &Groups, me: u64, leader: Option<u64>, late: &BTreeSet<u64>) -> Vec<u64> {
    let others: BTreeSet<u64> = groups.iter().flatten().copied().filter(|id| *id != me).collect();
    let mut others: Vec<u64> = others.into_iter().collect();
    others.sort_by_key(|id| (late.contains(id), leader != Some(*id), *id < me, *id));
    others
}

impl Majority {
    /// How far the log of a majority goes; `None` where none answers in time.
    pub(super) async fn newest<M: Machine>(&mut self, node: &Engine<M>) -> Option<Newest> {
        if self.not_before.is_some_and(|at| Instant::now() < at) {
            return None;
        }
        let newest = self.ask(node).await;
        self.not_before = newest.is_none().then(|| Instant::now() + PAUSE);
        newest
    }

    async fn ask<M: Machine>(&mut self, node: &Engine<M>) -> Option<Newest> {
        let (me, begun) = (node.id().0, Instant::now());
        let (groups, members_at, peers) = {
            let metrics = node.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.membership_config.membership();
            let groups: Groups = members.get_joint_config().clone();
            let order = in_order(&groups, me, metrics.current_leader, &self.late);
            let peer = |id: u64| Some((id, members.get_node(&id)?.address.clone()));
            let peers: Vec<_> = order.into_iter().filter_map(peer).collect();
            (groups, *metrics.membership_config.log_id(), peers)
        };
        let mut newest = Newest {
            index: node.newest(),
            members_at,
            took: Duration::ZERO,
        };
        let (mut answered, mut asked) = (BTreeSet::from([me]), BTreeSet::from([me]));
        let mut answers = FuturesUnordered::new();
        let mut peers = peers.into_iter();
        let hurry = sleep(HURRY);
        tokio::pin!(hurry);
        let mut all = false;
        while !is_majority(&groups, &answered) {
            while all || !is_majority(&groups, &asked) {
                let Some((id, address)) = peers.next() else { break };
                asked.insert(id);
                answers.push(async move { (id, ask_one(node, id, &address).await) });
            }
            tokio::select! {
                answer = answers.next() => match answer? {
                    (id, Some(index)) => {
                        self.late.remove(&id);
                        answered.insert(id);
                        newest.index = newest.index.max(index);
                    }
                    (id, None) => {
                        self.late.insert(id);
                        all = true;
                    }
                },
                () = &mut hurry, if !all => {
                    self.late.extend(asked.difference(&answered));
                    all = true;
                }
            }
        }
        newest.took = begun.elapsed();
        Some(newest)
    }
}

async fn ask_one<M: Machine>(node: &Engine<M>, id: u64, address: &str) -> Option<u64> {
    let mut client = node.channels.client(id, address, Lane::Client).ok()?;
    let request = node.channels.request(id, proto::NewestRequest {});
    let within = ANSWER + node.distances.margin(id);
    let answer = timeout(within, client.newest(request)).await.ok()?.ok()?;
    Some(answer.into_inner().index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set<const N: usize>(ids: [u64; N]) -> BTreeSet<u64> {
        ids.into()
    }

    #[test]
    fn a_majority_is_one_of_each_group() {
        let three = vec![set([1, 2, 3])];
        assert!(is_majority(&three, &set([1, 3])));
        assert!(!is_majority(&three, &set([1, 4, 5])), "only voters count");
        assert!(!is_majority(&vec![set([1, 2, 3, 4])], &set([1, 2])), "half is none");
        let changing = vec![set([1, 2, 3]), set([1, 4, 5])];
        assert!(!is_majority(&changing, &set([1, 2, 3])));
        assert!(is_majority(&changing, &set([1, 2, 5])));
        assert!(!is_majority(&vec![], &set([1])), "nobody is known");
    }

    #[test]
    fn the_leader_is_asked_first_and_who_was_late_last() {
        let five = vec![set([1, 2, 3, 4, 5])];
        assert_eq!(in_order(&five, 3, Some(1), &set([])), [1, 4, 5, 2]);
        assert_eq!(in_order(&five, 3, Some(1), &set([1, 4])), [5, 2, 1, 4]);
        assert_eq!(in_order(&five, 5, None, &set([])), [1, 2, 3, 4]);
    }
}
