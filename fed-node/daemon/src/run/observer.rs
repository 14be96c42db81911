//! Looks at the federation from this node, again and again, and takes note of it in the diary.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fed_ari::router::Router;
use fed_ari::services::{PeerError, Services};
use fed_core::event::{Change, UnboundWhy};
use fed_core::ids::NodeId;
use fed_core::kv::StoreError;
use fed_core::map::{FederationMap, MapView};
use fed_raft::{Cluster, Role, Status, WatchItem};
use futures::FutureExt;
use futures::future::join_all;

use super::peer_states::{self, PeerStates, States};
use super::replication::Replication;
use crate::service::AsteriskSide;
use crate::service::diagnostics::node_info;
use crate::telemetry::event_log::{AsteriskSeen, ClusterEvent, ClusterView, EventLog, Seen};

/// Between two looks; a new leader is seen at once.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Between two looks at what changed in the map.
const BREATH: Duration = Duration::from_millis(20);
/// Longest wait for an answer.
const ANSWER_WITHIN: Duration = Duration::from_millis(700);

/// A node that looks around.
pub(super) struct Observer {
    pub(super) cluster: Cluster<FederationMap>,
    /// This node's name, which the map may not have yet.
    pub(super) name: String,
    pub(super) asterisk: Arc<dyn AsteriskSide>,
    pub(super) diary: Arc<EventLog>,
    pub(super) states: PeerStates,
    /// Is told how the other nodes' clocks differ.
    pub(super) router: Arc<Router>,
    pub(super) replication: Arc<parking_lot::Mutex<Replication>>,
}

/// After this a node looks around though it does not know everybody yet.
const ACQUAINTED_WITHIN: Duration = Duration::from_secs(5);

/// What is asked about at once when it changes: who leads, the quorum, and who has a session.
#[derive(PartialEq)]
struct Occasion(Option<NodeId>, bool, Vec<(NodeId, bool)>);

impl Occasion {
    fn of(sight: &ClusterView) -> Self {
        let sessions = sight.members.iter().map(|(id, seen)| (*id, seen.session));
        Self(sight.leader, sight.quorum, sessions.collect())
    }
}

impl Observer {
    pub(super) fn report_replication(&self, services: &Services) {
        let (replication, diary, here) = (self.replication.clone(), self.diary.clone(), self.cluster.id());
        services.inspect_with(move |inspection| {
            let sight = diary.now();
            let name_of = |id| sight.as_ref().map_or_else(|| nameless(id), |(sight, _)| sight.name(id));
            (inspection.findings).extend(replication.lock().findings(here, name_of, Instant::now()));
        });
    }

    /// Looks until dropped.
    pub(super) async fn look_around(self) {
        let moves = self.follow_moves();
        tokio::pin!(moves);
        let (begun, mut poll_at) = (Instant::now(), Instant::now());
        let (mut states, mut current, mut read_for) = (States::new(), None, None);
        let mut addresses = BTreeMap::new();
        loop {
            let status = self.cluster.status();
            let (leader, asterisk) = (status.leader, self.asterisk.status());
            self.report_new_addresses(&mut addresses, &status.members);
            let inputs = Some((
                status.revision,
                status.members_index,
                status.term,
                leader,
                status.quorum,
                asterisk,
            ));
            let mut changed = false;
            // An idle node does not read every node's record again.
            match (inputs != read_for).then(|| self.sight(status)) {
                None => {}
                // Who was there before this node is not told as somebody who joins.
                Some(Ok(sight))
                    if current.is_none() && !self.knows_all(&sight) && begun.elapsed() < ACQUAINTED_WITHIN => {}
                Some(Ok(sight)) => {
                    if current.as_ref().map(Occasion::of) != Some(Occasion::of(&sight)) {
                        poll_at = Instant::now();
                    }
                    (current, read_for, changed) = (Some(sight), inputs, true);
                }
                Some(Err(error)) => tracing::debug!(%error, "failed to read the map"),
            }
            if let Some(sight) = &current {
                if Instant::now() >= poll_at {
                    self.poll(sight, &mut states).await;
                    changed |= self.states.publish(&states, &self.router);
                    poll_at = Instant::now() + peer_states::INTERVAL;
                }
                if changed {
                    self.diary.look(completed(sight.clone(), &states)).iter().for_each(log);
                }
            }
            tokio::select! {
                () = self.cluster.leader_other_than(leader, LOOK_EVERY) => {}
                () = &mut moves => return,
            }
        }
    }

    /// A clone that starts before its original looks like a move.
    fn report_new_addresses(&self, known: &mut BTreeMap<NodeId, String>, members: &[fed_raft::Member]) {
        for member in members {
            if known.get(&member.id) != Some(&member.address)
                && let Some(old) = known.insert(member.id, member.address.clone())
            {
                let name = self
                    .diary
                    .now()
                    .map_or_else(|| nameless(member.id), |(sight, _)| sight.name(member.id));
                let event = ClusterEvent::new(
                    "address_changed",
                    &name,
                    format!("{name} has moved to {}", member.address),
                );
                self.diary
                    .moved(event.because(format!("it was at {old}; if it has not moved, this is a clone")));
            }
        }
    }

    /// The leader polls every node, and voters poll each other. Everything else is taken from the leader.
    async fn poll(&self, sight: &ClusterView, states: &mut States) {
        let reported = match sight.leader {
            Some(leader) if leader == sight.here => Some(Arc::default()),
            Some(leader) => match self.states.fetch(leader).await {
                // An older leader reports nothing.
                Err(PeerError::Unsupported) => Some(Arc::default()),
                fetched => fetched.ok(),
            },
            None => None,
        };
        let votes = sight.members.get(&sight.here).is_some_and(|own| own.voter);
        states.retain(|id, _| sight.members.contains_key(id));
        let mut polls = Vec::new();
        for (&id, seen) in sight.members.iter().filter(|(id, _)| **id != sight.here) {
            let is_direct = sight.leader == Some(id) || seen.voter && (votes || reported.is_none());
            match reported.as_ref().map(|reported: &Arc<States>| reported.get(&id)) {
                Some(Some(state)) if !is_direct && state.session == seen.session => {
                    drop(states.insert(id, state.clone()))
                }
                // During an election, handshakes between all nodes would compete with the votes.
                None if !is_direct => {}
                _ => polls.push(node_info::ask(&self.cluster, id, ANSWER_WITHIN)),
            }
        }
        let applied = || self.cluster.status().applied_index;
        let (own, answers) = (applied(), join_all(polls).await);
        // An edge has no log.
        let members = self.cluster.members();
        let of_members = answers
            .iter()
            .filter(|answer| members.iter().any(|member| member.id == answer.id));
        let others = Vec::from_iter(of_members.filter_map(|of| Some((of.id, of.about.as_ref().ok()?.applied))));
        let (leader, nodes) = match sight.leader == Some(sight.here) {
            true => (Some(own), others),
            false => {
                let leader = others.iter().find(|(id, _)| Some(*id) == sight.leader);
                // Its heartbeats arrive, so a stuck connection must have swallowed its reply.
                let unanswered = sight.leader.map(|_| u64::MAX);
                (
                    leader.map(|(_, applied)| *applied).or(unanswered),
                    vec![(sight.here, applied())],
                )
            }
        };
        self.replication.lock().polled(leader, &nodes, Instant::now());
        for answer in answers {
            let state = states.entry(answer.id).or_default();
            state.session = sight.members.get(&answer.id).is_some_and(|seen| seen.session);
            state.answered = answer.heard();
            if let Some(seconds) = answer.clock_ahead_ms().and_then(|ms| i32::try_from(ms / 1_000).ok()) {
                state.clock_ahead_s = seconds;
            }
            if let Some(asterisk) = answer.about.ok().and_then(|about| about.asterisk) {
                let AsteriskSeen { works, trouble } = node_info::asterisk_seen(&asterisk);
                state.asterisk = Some((works, trouble));
            }
        }
    }

    /// Whether this node is a member and the map has the names of the others, as it has once a new node has caught up.
    fn knows_all(&self, sight: &ClusterView) -> bool {
        let nameless = |(id, seen): (&NodeId, &Seen)| seen.name == nameless(*id);
        sight.members.contains_key(&sight.here) && !sight.members.iter().any(nameless)
    }

    /// What can be seen without asking anybody.
    fn sight(&self, status: Status) -> Result<ClusterView, StoreError> {
        let snapshot = self.cluster.local();
        let view = MapView::new(&snapshot);
        let mut members = BTreeMap::new();
        let edges = fed_core::edge::nodes(&view)?.into_iter().map(|edge| (edge.id, false));
        let in_cluster = status
            .members
            .iter()
            .map(|member| (member.id, member.role != Role::Learner));
        for (id, voter) in in_cluster.chain(edges) {
            let record = view.node(id)?;
            let own = id == status.node;
            let name = match record {
                Some(record) => record.value.name,
                None if own => self.name.clone(),
                None => nameless(id),
            };
            let seen = Seen {
                name,
                voter,
                session: view.session_of(id)?.is_some(),
                heard: own,
                asterisk: own.then(|| node_info::asterisk_seen(&self.asterisk.status())),
            };
            members.insert(id, seen);
        }
        Ok(ClusterView {
            here: status.node,
            quorum: status.quorum,
            leader: status.leader.filter(|_| status.quorum),
            term: status.term,
            led: None,
            members,
        })
    }

    /// Notes each move of a device from one node to another; ends with the node.
    async fn follow_moves(&self) {
        let is_binding = |change: &Change| matches!(change, Change::Bound { .. } | Change::Unbound { .. });
        let from_now = || self.cluster.watch_only(self.cluster.revision(), is_binding);
        let mut watch = from_now();
        loop {
            // Nobody waits for the diary: what comes at short distances is looked at together, not by a wake-up for each change.
            let item = match watch.next().now_or_never() {
                Some(item) => item,
                None => {
                    tokio::time::sleep(BREATH).await;
                    watch.next().await
                }
            };
            match item {
                Some(WatchItem::Events { events, .. }) => {
                    for (device, from, to) in moves(&events) {
                        self.diary.moved(self.moved(&device, from, to));
                    }
                }
                Some(WatchItem::Progress(_)) => {}
                Some(WatchItem::Compacted { .. }) => watch = from_now(),
                Some(WatchItem::Stopped { .. }) | None => return,
            }
        }
    }

    fn moved(&self, device: &str, from: NodeId, to: NodeId) -> ClusterEvent {
        let snapshot = self.cluster.local();
        let sight = self.diary.now();
        // The last look around may be older than a node's name in the map; one that has left is known from there alone.
        let name = |id| match MapView::new(&snapshot).node(id) {
            Ok(Some(record)) => record.value.name,
            _ => sight.as_ref().map_or_else(|| nameless(id), |(sight, _)| sight.name(id)),
        };
        let text = format!("{device} moved from {} to {}", name(from), name(to));
        ClusterEvent::new("moved", device, text).because("it registered there")
    }
}

/// Who comes and goes is in the node's log too, once; the rest is said there by those who do it.
fn log(happening: &ClusterEvent) {
    let ClusterEvent { kind, text, why, .. } = happening;
    match *kind {
        "silent" | "node_down" => tracing::warn!("{text}: {why}"),
        "node_up" | "heard" => tracing::info!("{text}: {why}"),
        _ => {}
    }
}

/// What a member is called whose name is not known.
fn nameless(id: NodeId) -> String {
    format!("node {id}")
}

fn completed(mut sight: ClusterView, states: &States) -> ClusterView {
    for (id, state) in states {
        if let Some(seen) = sight.members.get_mut(id) {
            seen.heard = state.answered;
            seen.asterisk = state
                .asterisk
                .clone()
                .map(|(works, trouble)| AsteriskSeen { works, trouble });
        }
    }
    sight
}

/// The devices that moved in one revision, with from where to where.
fn moves(changes: &[Change]) -> Vec<(String, NodeId, NodeId)> {
    let bound = changes.iter().filter_map(|change| match change {
        Change::Bound { binding } => Some(binding),
        _ => None,
    });
    bound
        .filter_map(|now| {
            let then = changes.iter().find_map(|change| match change {
                Change::Unbound {
                    binding,
                    why: UnboundWhy::Superseded | UnboundWhy::Dead,
                } if binding.device == now.device && binding.node != now.node => Some(binding),
                _ => None,
            })?;
            Some((now.device.to_string(), then.node, now.node))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use fed_core::ids::{ContactUri, DeviceId, SessionId};
    use fed_core::records::Binding;

    use super::*;

    fn at(device: &str, node: u64) -> Binding {
        Binding {
            device: DeviceId::new(device).unwrap(),
            contact: ContactUri::new(format!("sip:{device}@192.0.2.{node}")).unwrap(),
            node: NodeId(node),
            session: SessionId(node),
            user_agent: None,
            path: None,
        }
    }

    #[test]
    fn a_device_moved_when_it_was_bound_elsewhere_in_the_same_revision() {
        let bound = |device: &str, node| Change::Bound {
            binding: at(device, node),
        };
        let gone = |device: &str, node, why| Change::Unbound {
            binding: at(device, node),
            why,
        };
        for (changes, expected, what) in [
            (
                vec![gone("alice", 1, UnboundWhy::Superseded), bound("alice", 2)],
                vec![("alice".to_owned(), NodeId(1), NodeId(2))],
                "to another node",
            ),
            (
                vec![bound("alice", 2), gone("alice", 1, UnboundWhy::Dead)],
                vec![("alice".to_owned(), NodeId(1), NodeId(2))],
                "away from a dead node, in whatever order it is told",
            ),
            (vec![bound("alice", 2)], Vec::new(), "its first registration"),
            (
                vec![gone("alice", 2, UnboundWhy::Superseded), bound("alice", 2)],
                Vec::new(),
                "another contact at the same node",
            ),
            (
                vec![gone("bob", 1, UnboundWhy::Superseded), bound("alice", 2)],
                Vec::new(),
                "somebody else",
            ),
            (
                vec![gone("alice", 1, UnboundWhy::Unregistered), bound("alice", 2)],
                Vec::new(),
                "it had unregistered",
            ),
        ] {
            assert_eq!(moves(&changes), expected, "{what}");
        }
    }
}
