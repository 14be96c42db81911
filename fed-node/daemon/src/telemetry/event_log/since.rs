//! Tracks when each state last changed. Pure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fed_core::ids::NodeId;

use super::cluster_view::{ClusterView, State};

/// Since when something is as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Since {
    /// When it was first seen so.
    pub at: Instant,
    /// It was so when this node first looked: it may be longer.
    pub at_least: bool,
}

impl Since {
    /// How long.
    #[must_use]
    pub fn ago(&self) -> Duration {
        self.at.elapsed()
    }
}

/// Since when each part of a sight has been so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// The leader, or that there is none.
    pub leader: Since,
    /// The quorum, or that there is none.
    pub quorum: Since,
    /// Each member's state.
    pub members: BTreeMap<NodeId, Since>,
    /// Whether this node's own Asterisk works.
    pub asterisk: Since,
}

impl Standing {
    /// At the first look.
    #[must_use]
    pub fn first(sight: &ClusterView, at: Instant) -> Self {
        let since = Since { at, at_least: true };
        Self {
            leader: since,
            quorum: since,
            members: sight.members.keys().map(|id| (*id, since)).collect(),
            asterisk: since,
        }
    }

    /// After another look.
    #[must_use]
    pub fn after(&self, then: &ClusterView, now: &ClusterView, at: Instant) -> Self {
        let new = Since { at, at_least: false };
        let keep = |same: bool, old: Since| if same { old } else { new };
        // Whoever is silent is so from the first moment on, not from when a quorum found it to be down.
        let state = |sight: &ClusterView, id: &NodeId| -> Option<State> {
            let state = sight.members.get(id)?.state(sight.quorum);
            Some(if state.is_silent() { State::Down } else { state })
        };
        let member = |id: &NodeId| {
            let old = self.members.get(id).copied().unwrap_or(new);
            (*id, keep(state(then, id) == state(now, id), old))
        };
        Self {
            leader: keep((then.leader, then.term) == (now.leader, now.term), self.leader),
            quorum: keep(then.quorum == now.quorum, self.quorum),
            members: now.members.keys().map(member).collect(),
            asterisk: keep(works(then) == works(now), self.asterisk),
        }
    }
}

fn works(sight: &ClusterView) -> Option<bool> {
    let own = sight.members.get(&sight.here)?;
    own.asterisk.as_ref().map(|asterisk| asterisk.works)
}

#[cfg(test)]
mod tests {
    use super::super::cluster_view::Seen;
    use super::*;

    #[test]
    fn what_changed_is_new_and_what_did_not_keeps_its_time() {
        let seen = Seen {
            heard: true,
            session: true,
            ..Seen::default()
        };
        let then = ClusterView {
            here: NodeId(1),
            quorum: true,
            leader: Some(NodeId(1)),
            term: 1,
            led: None,
            members: BTreeMap::from([(NodeId(1), seen.clone()), (NodeId(2), seen)]),
        };
        let start = Instant::now();
        let first = Standing::first(&then, start);
        assert!(first.leader.at_least, "it may have led for longer");
        let mut now = then.clone();
        now.members.get_mut(&NodeId(2)).unwrap().session = false;
        let later = start + Duration::from_secs(60);
        let second = first.after(&then, &now, later);
        assert_eq!((second.leader.at, second.leader.at_least), (start, true));
        assert_eq!(second.members[&NodeId(1)].at, start);
        // Without a quorum, and with it again, it is down since then.
        let mut alone = now.clone();
        (alone.quorum, alone.members.get_mut(&NodeId(2)).unwrap().heard) = (false, false);
        let mut down = alone.clone();
        down.quorum = true;
        let third = second.after(&now, &alone, later + Duration::from_secs(1));
        let fourth = third.after(&alone, &down, later + Duration::from_secs(60));
        assert_eq!(fourth.members[&NodeId(2)], third.members[&NodeId(2)]);
        let changed = second.members[&NodeId(2)];
        assert_eq!((changed.at, changed.at_least), (later, false));
    }
}
