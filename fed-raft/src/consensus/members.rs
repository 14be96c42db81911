//! The members as the engine knows them.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use super::Engine;

/// A member's role in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A voter, and the leader.
    Leader,
    /// A voter.
    Voter,
    /// Replicates the log, but does not vote.
    Learner,
}

/// One member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// The `host:port` at which this node dials it. Just after a move, the membership may still record the old one.
    pub address: String,
    /// The [incarnation](crate::Identity::incarnation) of the data directory that joined.
    pub incarnation: u64,
    /// Its role.
    pub role: Role,
    /// Log entries it lacks. Known to the leader only.
    pub lag: Option<u64>,
    /// The time since its last reply to the leader. Known to the leader only.
    pub silent: Option<Duration>,
}

impl<M: Machine> Engine<M> {
    pub(crate) fn members(&self) -> Vec<Member> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let me = self.identity.node.0;
        let last = metrics.last_log_index.unwrap_or(0);
        membership
            .nodes()
            .map(|(&id, peer)| {
                let role = if metrics.current_leader == Some(id) {
                    Role::Leader
                } else if voters.contains(&id) {
                    Role::Voter
                } else {
                    Role::Learner
                };
                let matched = metrics.replication.as_ref().and_then(|all| all.get(&id));
                let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(&id));
                let leads = metrics.state.is_leader();
                Member {
                    id: NodeId(id),
                    address: self.channels.address_of(id, &peer.address),
                    incarnation: peer.incarnation,
                    role,
                    lag: matched.map(|at| last.saturating_sub(at.map_or(0, |id| id.index))),
                    silent: if leads && id == me {
                        Some(Duration::ZERO)
                    } else {
                        heard.and_then(|at| at.as_ref().map(|at| at.elapsed()))
                    },
                }
            })
            .collect()
    }

    /// The member's address in the membership. [`Member::address`] is where it is dialled.
    pub(crate) fn recorded_address(&self, id: u64) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(metrics.membership_config.membership().get_node(&id)?.address.clone())
    }

    /// Whether the member answered the leader lately.
    pub(crate) fn is_alive(&self, member: &Member) -> bool {
        member.silent.is_some_and(|silent| silent < self.silence_limit(member))
    }

    /// How long a live member may go without answering the leader.
    pub(crate) fn silence_limit(&self, member: &Member) -> Duration {
        self.config.election_max + self.distances.margin(member.id.0)
    }
}
