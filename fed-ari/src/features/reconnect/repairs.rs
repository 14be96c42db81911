//! The parties that wait at this node, and the claims by which exactly one of two waiting parties dials the other.

use std::{collections::HashMap, time::Duration};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::live::{Key, Next};

/// How long a party that was claimed waits for the other's call.
const CLAIM: Duration = Duration::from_secs(3);
/// Outlasts the longest wait of the other side, which may begin later.
const KEPT: Duration = Duration::from_secs(600);

/// The reply to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// The party waits for the claimant's call.
    Granted,
    /// The party still has its leg, or is about to call the claimant.
    Later,
    /// The party has hung up, or talks again.
    Over,
    /// The party's channel was lost with its Asterisk.
    Unknown,
}

#[derive(Clone, Debug)]
pub(super) struct Repair {
    pub(super) party: Next,
    /// The other end of the failed leg.
    pub(super) node: NodeId,
    pub(super) deadline: Instant,
    /// The channel that waits here, once its handler runs.
    pub(super) channel: Option<String>,
    /// The id of the call, if the lost party was in a room.
    member: Option<String>,
    is_claiming: bool,
    claimed: Option<Instant>,
}

impl Repair {
    /// The nodes where the other party may wait, and for which leg. A node that was only cut off waits in its place.
    pub(super) fn others(&self, key: &Key) -> Vec<(NodeId, Key)> {
        let mut others = vec![(self.node, key.clone())];
        if let Next::Leg(node, key) = &self.party {
            others.push((*node, key.clone()));
        }
        others
    }
}

/// By the key of the failed leg. `None` stands for a leg that was ended.
#[derive(Default)]
pub(super) struct Repairs(Mutex<HashMap<Key, (Instant, Option<Repair>)>>);

impl Repairs {
    /// `party` was behind the leg `key` to `node`.
    pub(super) fn begin(&self, key: &Key, node: NodeId, party: Next, timeout: Duration) {
        let repair = Repair {
            party,
            node,
            deadline: Instant::now() + timeout,
            channel: None,
            member: None,
            is_claiming: false,
            claimed: None,
        };
        self.insert(key, Some(repair));
    }

    /// Notes that a Local channel waits in place of the room's member whose call this is.
    pub(super) fn replace_member(&self, key: &Key, call: String) {
        self.with(key, |repair| repair.member = Some(call));
    }

    /// Ends the repair for a member who is in the room again, and returns the channel that waits.
    pub(super) fn rejoined(&self, call: &str) -> Option<String> {
        let is_replaced = |repair: &mut Repair| repair.member.as_deref() == Some(call);
        let mut all = self.0.lock();
        all.values_mut()
            .find_map(|(_, repair)| repair.take_if(is_replaced))?
            .channel
    }

    pub(super) fn end(&self, key: &Key) {
        self.insert(key, None);
    }

    fn insert(&self, key: &Key, repair: Option<Repair>) {
        let mut all = self.0.lock();
        all.retain(|_, (at, _)| at.elapsed() < KEPT);
        all.insert(key.clone(), (Instant::now(), repair));
    }

    fn with<T>(&self, key: &Key, change: impl FnOnce(&mut Repair) -> T) -> Option<T> {
        self.0.lock().get_mut(key)?.1.as_mut().map(change)
    }

    pub(super) fn get(&self, key: &Key) -> Option<Repair> {
        self.with(key, |repair| repair.clone())
    }

    /// Notes that `channel` waits, and is not claiming the other party.
    pub(super) fn wait(&self, key: &Key, channel: &str) -> Option<Repair> {
        self.with(key, |repair| {
            (repair.channel, repair.is_claiming) = (Some(channel.to_owned()), false);
            repair.clone()
        })
    }

    /// Returns false if the other party has claimed this one first.
    pub(super) fn start_claim(&self, key: &Key) -> bool {
        let start = |repair: &mut Repair| {
            repair.is_claiming = repair.claimed.is_none_or(|at| at.elapsed() > CLAIM);
            repair.is_claiming
        };
        self.with(key, start).unwrap_or(false)
    }

    /// Answers a claim by `from` for the party that waits for the leg `key`. Of two that claim at once, the lower wins.
    pub(super) fn grant(&self, here: NodeId, key: &Key, from: NodeId) -> Reply {
        match self.0.lock().get_mut(key) {
            None => Reply::Unknown,
            Some((_, Some(repair))) => {
                let Some((_, theirs)) = repair.others(key).into_iter().find(|(node, _)| *node == from) else {
                    return Reply::Over;
                };
                let wins = (from, &theirs) < (here, key);
                if repair.channel.is_none() || repair.is_claiming && !wins {
                    return Reply::Later;
                }
                repair.claimed = Some(Instant::now());
                Reply::Granted
            }
            Some((_, None)) => Reply::Over,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_parties_that_claim_each_other_exactly_one_dials() {
        let (key, nodes) = ("k".to_owned(), [NodeId(1), NodeId(2)]);
        // Each side starts its claim and then has it answered, in every order.
        for order in [
            [0, 0, 1, 1],
            [0, 1, 0, 1],
            [0, 1, 1, 0],
            [1, 0, 0, 1],
            [1, 0, 1, 0],
            [1, 1, 0, 0],
        ] {
            let sides = [1, 0].map(|other| {
                let side = Repairs::default();
                side.begin(&key, nodes[other], Next::Outside, CLAIM);
                side.wait(&key, "PJSIP/a-01");
                side
            });
            let (mut started, mut granted) = ([None; 2], 0);
            for at in order {
                match started[at] {
                    None => started[at] = Some(sides[at].start_claim(&key)),
                    Some(true) if sides[1 - at].grant(nodes[1 - at], &key, nodes[at]) == Reply::Granted => granted += 1,
                    Some(_) => {}
                }
            }
            assert_eq!(granted, 1, "{order:?}");
        }
    }

    #[test]
    fn only_the_other_partys_node_can_claim_a_party_that_waits() {
        let (repairs, key, here) = (Repairs::default(), "k".to_owned(), NodeId(1));
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Unknown);
        repairs.begin(&key, NodeId(2), Next::Leg(NodeId(3), "j".into()), CLAIM);
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Later);
        repairs.wait(&key, "PJSIP/a-01");
        assert_eq!(repairs.grant(here, &key, NodeId(4)), Reply::Over);
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Granted);
        repairs.end(&key);
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Over);
    }
}
