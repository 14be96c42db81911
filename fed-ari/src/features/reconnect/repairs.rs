//! The parties that wait at this node, and the claims by which exactly one of two waiting parties dials the other.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{sync::OwnedMutexGuard, time::Instant};

use crate::live::{Key, Next};

/// How long a party that was claimed waits for the other's call.
const CLAIM: Duration = Duration::from_secs(3);
/// A party that has not reached its handler by then has hung up, or was a leg that has failed too.
const ARRIVAL: Duration = Duration::from_secs(4);
/// Outlasts the longest wait of the other side, which may begin later.
const KEPT: Duration = Duration::from_secs(600);

/// How long an heir's announcement counts for a leg that has not been released.
const ANNOUNCED: Duration = Duration::from_secs(10);

/// A node, and the key under which a party waits there.
type Place = (NodeId, Key);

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

/// The part of a call that lay behind a failed leg.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lost {
    /// The other end of the failed leg.
    pub(crate) node: NodeId,
    /// The party if it was at that server, and otherwise the last leg towards it.
    pub(crate) party: Next,
    /// The nodes where the other party may wait and for which leg, nearest first. A call can pass a server several times,
    /// and a server that is only cut off has lost other legs than its peers have.
    pub(crate) places: Vec<(NodeId, Key)>,
}

impl Lost {
    /// `route` followed the leg `key` at `node`. Returns `None` if only an application did.
    pub(super) fn behind<'a>(node: NodeId, key: &Key, route: impl Iterator<Item = &'a Next>) -> Option<Self> {
        let (mut places, mut end) = (vec![(node, key.clone())], None);
        for next in route {
            match next {
                Next::Leg(to, key) => places.push((*to, key.clone())),
                party => end = Some(party.clone()),
            }
        }
        // Nobody waits at an application of the failed server.
        places.pop_if(|(last, _)| *last == node && end.is_none());
        let (last, key) = places.last()?.clone();
        let party = end.filter(|_| last == node).unwrap_or(Next::Leg(last, key));
        Some(Self { node, party, places })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Repair {
    pub(super) lost: Lost,
    pub(super) begun: Instant,
    pub(super) deadline: Instant,
    /// The heir of a floating address has called this party, or calls the other.
    pub(super) is_resumed: bool,
    /// The places that an heir has replaced.
    ordinary: Option<Vec<Place>>,
    has_called_back: bool,
    /// The channel that waits here, once its handler runs.
    pub(super) channel: Option<String>,
    /// The id of the call, if the lost party was in a room.
    member: Option<String>,
    is_claiming: bool,
    claimed: Option<Instant>,
}

/// By the key of the failed leg.
#[derive(Default)]
pub(crate) struct Repairs {
    /// `None` stands for a leg that was ended.
    all: Mutex<HashMap<Key, (Instant, Option<Repair>)>>,
    /// Where the lost party will wait, as an heir has announced it. It is locked first.
    heirs: Mutex<HashMap<Key, (Instant, Place)>>,
    releasing: Mutex<HashMap<Key, Weak<tokio::sync::Mutex<()>>>>,
}

impl Repairs {
    pub(super) fn begin(&self, key: &Key, mut lost: Lost, timeout: Duration) {
        let mut heirs = self.heirs.lock();
        let heir = heirs.remove(key).filter(|(at, _)| at.elapsed() < ANNOUNCED);
        let ordinary = heir.map(|(_, place)| std::mem::replace(&mut lost.places, vec![place]));
        let repair = Repair {
            lost,
            is_resumed: ordinary.is_some(),
            ordinary,
            has_called_back: false,
            begun: Instant::now(),
            deadline: Instant::now() + timeout,
            channel: None,
            member: None,
            is_claiming: false,
            claimed: None,
        };
        self.insert(key, Some(repair));
    }

    /// For a phone that this node is about to resume. [`Self::prolong`] keeps it until the phone answers.
    pub(crate) fn begin_resumed(&self, key: &Key, lost: Lost, timeout: Duration) {
        self.begin(key, lost, timeout);
        self.with(key, |repair| repair.is_resumed = true);
    }

    pub(crate) fn prolong(&self, key: &Key) {
        if let Some((since, Some(repair))) = self.all.lock().get_mut(key) {
            *since = Instant::now();
            repair.deadline = repair.deadline.max(*since + ARRIVAL);
        }
    }

    /// Leaves the party to an ordinary call back.
    pub(crate) fn forget(&self, key: &Key) {
        self.all.lock().remove(key);
    }

    /// Notes where the party behind a leg will wait. False if it is too late, because a call back has begun.
    pub(super) fn expect_heir(&self, key: &Key, place: Place) -> bool {
        let mut heirs = self.heirs.lock();
        heirs.retain(|_, (at, _)| at.elapsed() < ANNOUNCED);
        match self.all.lock().get_mut(key) {
            None => drop(heirs.insert(key.clone(), (Instant::now(), place))),
            Some((_, Some(repair))) if !repair.has_called_back => {
                let before = std::mem::replace(&mut repair.lost.places, vec![place]);
                repair.ordinary.get_or_insert(before);
                repair.is_resumed = true;
            }
            Some(_) => return false,
        }
        true
    }

    /// Undoes [`Self::expect_heir`]. That the heir has no such party then says nothing about the phone's call.
    pub(super) fn forget_heir(&self, key: &Key) {
        self.heirs.lock().remove(key);
        self.with(key, |repair| {
            repair.ordinary.take().map(|places| repair.lost.places = places)
        });
    }

    /// False if an heir has come since `lost` was read.
    pub(super) fn start_call_back(&self, key: &Key, lost: &Lost) -> bool {
        let start = |repair: &mut Repair| {
            repair.has_called_back |= repair.lost == *lost;
            repair.has_called_back
        };
        self.with(key, start).unwrap_or(false)
    }

    /// Waits until no other task releases this leg.
    pub(super) async fn releasing(&self, key: &Key) -> OwnedMutexGuard<()> {
        let turn = {
            let mut all = self.releasing.lock();
            all.retain(|_, turn| turn.strong_count() > 0);
            let turn = all.get(key).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(key.clone(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    pub(super) fn has_ended(&self, key: &Key) -> bool {
        matches!(self.all.lock().get(key), Some((_, None)))
    }

    /// Notes that a Local channel waits in place of the room's member whose call this is.
    pub(super) fn replace_member(&self, key: &Key, call: String) {
        self.with(key, |repair| repair.member = Some(call));
    }

    /// Ends the repair for a member who is in the room again, and returns the channel that waits.
    pub(super) fn rejoined(&self, call: &str) -> Option<String> {
        let is_replaced = |repair: &mut Repair| repair.member.as_deref() == Some(call);
        let mut all = self.all.lock();
        all.values_mut()
            .find_map(|(_, repair)| repair.take_if(is_replaced))?
            .channel
    }

    pub(crate) fn end(&self, key: &Key) {
        self.insert(key, None);
    }

    fn insert(&self, key: &Key, repair: Option<Repair>) {
        let mut all = self.all.lock();
        all.retain(|_, (at, _)| at.elapsed() < KEPT);
        all.insert(key.clone(), (Instant::now(), repair));
    }

    fn with<T>(&self, key: &Key, change: impl FnOnce(&mut Repair) -> T) -> Option<T> {
        self.all.lock().get_mut(key)?.1.as_mut().map(change)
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
        let (heirs, mut all) = (self.heirs.lock(), self.all.lock());
        let repair = match all.get(key) {
            None if heirs.get(key).is_some_and(|(at, _)| at.elapsed() < ANNOUNCED) => return Reply::Later,
            None => return Reply::Unknown,
            Some((_, None)) => return Reply::Over,
            Some((begun, Some(repair))) if repair.channel.is_none() && begun.elapsed() > ARRIVAL => return Reply::Over,
            Some((_, Some(repair))) => repair,
        };
        let waits_here = |leg| matches!(all.get(leg), Some((_, Some(_))));
        let mut places = repair.lost.places.iter();
        let Some((_, theirs)) = places.find(|(node, leg)| *node == from && (from != here || waits_here(leg))) else {
            return Reply::Over;
        };
        let wins = (from, theirs) < (here, key);
        if repair.channel.is_none() || repair.is_claiming && !wins {
            return Reply::Later;
        }
        if let Some((_, Some(repair))) = all.get_mut(key) {
            repair.claimed = Some(Instant::now());
        }
        Reply::Granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leg(node: u64, key: &str) -> Next {
        Next::Leg(NodeId(node), key.to_owned())
    }

    /// What is lost behind the leg `k` to a node.
    fn lost(node: u64, route: &[Next]) -> Option<Lost> {
        Lost::behind(NodeId(node), &"k".to_owned(), route.iter())
    }

    #[test]
    fn the_lost_party_is_found_however_often_the_call_passes_the_failed_server() {
        let far = Next::Outside;
        for (route, party, places) in [
            (vec![far.clone()], far.clone(), vec![2]),
            (vec![leg(3, "a"), far.clone()], leg(3, "a"), vec![2, 3]),
            (vec![leg(3, "a"), leg(2, "b"), far.clone()], far.clone(), vec![2, 3, 2]),
            (
                vec![leg(3, "a"), leg(2, "b"), leg(4, "c"), far.clone()],
                leg(4, "c"),
                vec![2, 3, 2, 4],
            ),
            // An application of the failed server, and an earlier release.
            (vec![leg(3, "a"), leg(2, "b")], leg(3, "a"), vec![2, 3]),
            (vec![leg(3, "a")], leg(3, "a"), vec![2, 3]),
        ] {
            let lost = lost(2, &route).expect("somebody to reconnect");
            assert_eq!(lost.party, party, "{route:?}");
            assert_eq!(Vec::from_iter(lost.places.iter().map(|(node, _)| node.0)), places);
        }
        assert_eq!(lost(2, &[]), None);
    }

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
                side.begin(&key, lost(nodes[other].0, &[Next::Outside]).expect("a party"), CLAIM);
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

    #[tokio::test(start_paused = true)]
    async fn a_party_that_never_arrives_does_not_keep_the_other_waiting() {
        let (repairs, key) = (Repairs::default(), "k".to_owned());
        repairs.begin(&key, lost(2, &[Next::Outside]).expect("a party"), KEPT);
        tokio::time::advance(2 * ARRIVAL).await;
        assert_eq!(repairs.grant(NodeId(1), &key, NodeId(2)), Reply::Over);
    }

    #[test]
    fn an_heir_replaces_the_call_back_unless_that_has_begun() {
        let (key, heir, phone) = ("k".to_owned(), (NodeId(3), "r".to_owned()), lost(2, &[Next::Outside]));
        let phone = phone.expect("a party");
        for order in ["hbc", "bhc", "bch"] {
            let (repairs, mut acts) = (Repairs::default(), 0);
            for step in order.chars() {
                match step {
                    'b' => repairs.begin(&key, phone.clone(), KEPT),
                    'h' => acts += u8::from(repairs.expect_heir(&key, heir.clone())),
                    _ => acts += u8::from(repairs.start_call_back(&key, &phone)),
                }
            }
            assert_eq!(acts, 1, "{order}");
            repairs.wait(&key, "PJSIP/a-01");
            let is_granted = repairs.grant(NodeId(1), &key, heir.0) == Reply::Granted;
            assert_eq!(is_granted, order != "bch", "{order}");
            repairs.forget_heir(&key);
            assert_eq!(repairs.get(&key).map(|repair| repair.lost), Some(phone.clone()));
        }
    }

    #[test]
    fn only_the_other_partys_node_can_claim_a_party_that_waits() {
        let (repairs, key, here) = (Repairs::default(), "k".to_owned(), NodeId(1));
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Unknown);
        repairs.begin(&key, lost(2, &[leg(3, "j")]).expect("a leg"), CLAIM);
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Later);
        repairs.wait(&key, "PJSIP/a-01");
        assert_eq!(repairs.grant(here, &key, NodeId(4)), Reply::Over);
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Granted);
        repairs.end(&key);
        assert_eq!(repairs.grant(here, &key, NodeId(3)), Reply::Over);
    }
}
