//! Brings a new board to a reader's position, and orders the facts that the reader has missed since.

use std::collections::BTreeMap;

use fed_ari::services::{Cursor, Past};
use fed_core::ids::NodeId;

use super::board::{Board, Numbered};
use super::position::{Place, Position};

#[derive(Debug, Default)]
pub(super) struct Replay {
    /// Oldest first.
    pub(super) missed: Vec<Numbered>,
    /// Where the past of each node that has answered ends.
    pub(super) ends: BTreeMap<NodeId, Cursor>,
    /// The nodes at which the position cannot be resumed.
    pub(super) lost: Vec<NodeId>,
}

/// The time of a node's clock at `now_ms` of this node's. It read `node_ms` between a request and its reply.
///
/// A clock that may agree with this one is taken to agree, so that a slow reply does not reorder the facts.
pub(super) fn clock_at(node_ms: u64, (asked_ms, replied_ms): (u64, u64), now_ms: u64) -> u64 {
    node_ms.saturating_add(now_ms.saturating_sub(node_ms.max(asked_ms).min(replied_ms)))
}

impl Replay {
    /// `pasts` are those of the nodes that have answered, with their clocks at one moment.
    pub(super) fn begin(board: &mut Board, position: Position, pasts: BTreeMap<NodeId, Past>) -> Self {
        let mut replay = Self::default();
        let (mut known, mut missed) = (Vec::new(), Vec::new());
        replay
            .lost
            .extend(position.0.keys().filter(|node| !pasts.contains_key(node)));
        for (node, past) in pasts {
            let place = position.0.get(&node).filter(|_| past.is_resumed);
            // Ages compare across nodes whatever their clocks say. A node's own order holds even if its clock has stepped.
            let mut age = u64::MAX;
            for (number, fact) in past.facts.into_iter().rev() {
                age = age.min(past.now_ms.saturating_sub(fact.at_ms));
                match place.is_none_or(|place| place.has_sent(number)) {
                    true => known.push((age, (node, fact))),
                    false => missed.push((age, (node, number, fact))),
                }
            }
            replay.lost.extend(place.is_none().then_some(node));
            replay.ends.insert(node, past.end);
        }
        known.sort_by_key(|(age, _)| std::cmp::Reverse(*age));
        missed.sort_by_key(|(age, _)| std::cmp::Reverse(*age));
        // A lost place stays in the ids until the reader has been told.
        board.position = position;
        board.recall(known.into_iter().map(|(_, fact)| fact));
        replay.missed = missed.into_iter().map(|(_, fact)| fact).collect();
        // A lost node has told of the present, in which its part of a missed call may be over.
        let missed = replay.missed.iter().filter(|_| !replay.lost.is_empty());
        missed.for_each(|(.., fact)| board.revive(&fact.call));
        replay
    }

    /// Moves the board to the present at the nodes that were lost.
    pub(super) fn finish(&self, board: &mut Board) {
        for node in &self.lost {
            board.position.0.remove(node);
            (board.position.0).extend(self.ends.get(node).map(|end| (*node, Place::at(end.clone()))));
        }
    }
}
