//! Who belongs to the cluster, and how that changes: one change at a time, by the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::membership::RaftMembershipEdit as _;
use openraft::{ChangeMembers, Precondition};
use proto::change_members_reply::Result as Reply;
use tokio::time::Instant;

use super::Members;
use super::{Asked, Change, Order};
use crate::base::error::MembersError;
use crate::consensus::Leader;
use crate::consensus::members::{Member, Role};
use crate::consensus::supervision::cause;
use crate::membership::audit::Written;
use crate::protocol::proto;
use crate::protocol::{Membership, Payload, Peer, TypeConfig};
use crate::transport::{Lane, REMOVED, never_sent};

/// How long a change may take before its outcome is unknown.
const PATIENCE: Duration = Duration::from_secs(10);
const ATTEMPT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// What the leader made of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Changed {
    /// With the log entry that names the members now.
    Done(u64),
    NotLeader,
    Refused(String),
    Unknown(String),
}

/// Why the second process of a node is refused, after who it is. It ends then.
pub(crate) const COPIED: &str =
    "already, so this data folder is a copy of that one's: a new server joins with an empty folder";

impl<M: Machine> Members<M> {
    /// Makes the change through the leader, wherever that is; the log entry that names the members then.
    pub(crate) async fn change_members(&self, order: Order) -> Result<u64, MembersError> {
        let until = Instant::now() + PATIENCE;
        let mut perhaps: Option<String> = None;
        while Instant::now() < until {
            if self.has_left(&order, perhaps.as_deref()) {
                return Ok(self.members_at());
            }
            if self.engine.life.is_closing() {
                return Err(MembersError::Stopped(self.engine.life.reason()));
            }
            let changed = match self.engine.leader() {
                Leader::Here => self.change_here(&order).await,
                Leader::There { id, address } => self.change_there(id, &address, &order).await,
                Leader::Unknown => Changed::NotLeader,
            };
            match changed {
                Changed::Done(members_at) => return Ok(members_at),
                // What changed the members may have been an earlier attempt of this one.
                Changed::Refused(why) if order.asked.if_members_at.is_some() && perhaps.is_some() => {
                    return Err(MembersError::OutcomeUnknown(why));
                }
                Changed::Refused(why) => return Err(MembersError::Refused(why)),
                Changed::NotLeader => self.engine.leader_changed(PAUSE).await,
                Changed::Unknown(why) => {
                    perhaps = Some(why);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        Err(perhaps.map_or(MembersError::NoLeader, MembersError::OutcomeUnknown))
    }

    /// Whether `order` removes this node, and that is known to have happened. The leader closes a removed node's
    /// connections, so its reply can be lost; it then refuses the next attempt, with `last_error`.
    fn has_left(&self, order: &Order, last_error: Option<&str>) -> bool {
        let me = self.engine.identity.node.0;
        matches!(order.change, Change::Remove(id) | Change::RemoveLosingQuorum(id) if id == me)
            && (self.engine.state.is_retired(me)
                || last_error.is_some_and(|why| why.ends_with(REMOVED))
                || self.engine.life.reason().contains(REMOVED))
    }

    async fn change_there(&self, leader: u64, address: &str, order: &Order) -> Changed {
        match self.engine.channels.client(leader, address, Lane::Client) {
            Ok(client) => {
                let request = self.engine.channels.request(leader, order.to_wire());
                ask(client, request).await
            }
            Err(status) => Changed::Unknown(status.message().to_owned()),
        }
    }

    /// Asks a node at an address to be let in, whatever its id: one that joins knows only addresses.
    pub(crate) async fn enter_over(&self, node: u64, address: &str, peer: Peer) -> Changed {
        let enter = Change::Enter(self.engine.identity.node.0, peer);
        self.change_there(node, address, &Order::by(self.engine.id(), enter))
            .await
    }

    /// The leader's part.
    pub(crate) async fn change_here(&self, order: &Order) -> Changed {
        let asked = &order.asked;
        let made = match &order.change {
            Change::Enter(id, peer) => self.enter_here(*id, peer.clone(), asked).await,
            Change::Promote(id) => self.promote_here(*id, asked).await,
            Change::Remove(id) => self.remove_here(*id, false, asked).await,
            Change::RemoveLosingQuorum(id) => self.remove_here(*id, true, asked).await,
            Change::TransferTo(id) => self.transfer_here(*id, asked).await,
        };
        made.unwrap_or_else(|refused| refused)
    }

    async fn enter_here(&self, id: u64, peer: Peer, asked: &Asked) -> Result<Changed, Changed> {
        if self.engine.state.is_retired(id) {
            return refused(format!(
                "node {id} was removed from the cluster: empty its folder and join again, it gets a new id"
            ));
        }
        let members = self.engine.members();
        let (holders, others): (Vec<_>, Vec<_>) = members
            .iter()
            .filter(|m| m.address == peer.address)
            .partition(|m| m.id.0 == id);
        // A member that answers at this address gets it, even if another member had it before.
        if let ([], [other, ..]) = (&holders[..], &others[..])
            && !(members.iter().any(|m| m.id.0 == id) && self.answers_at(id, &peer.address).await)
        {
            return refused(format!(
                "the address {} belongs to node {}: remove that node first, or use another address",
                peer.address, other.id
            ));
        }
        let recorded = self.engine.recorded_address(id).unwrap_or_default();
        match members.iter().find(|m| m.id.0 == id) {
            Some(known) if known.incarnation != peer.incarnation => refused(format!(
                "node {id} uses a different data folder than the one it joined with: remove node {id}, empty the folder and join again"
            )),
            Some(_) if recorded == peer.address => Ok(self.done()),
            Some(_) if self.is_twice(id, [&recorded, &peer.address]).await => {
                tracing::error!(
                    node = id,
                    at = recorded,
                    copy_at = peer.address,
                    "duplicate node detected"
                );
                refused(format!("node {id} runs at {recorded} {COPIED}"))
            }
            Some(known) => {
                if known.address != peer.address && id != self.engine.id().0 {
                    self.relocate(id, &recorded, &peer.address).await;
                }
                let what = format!("member {id} is at {} now", peer.address);
                let nodes = BTreeMap::from([(id, peer)]);
                self.change_raft(ChangeMembers::SetNodes(nodes), what, asked).await
            }
            None => {
                let needed = self.engine.state.feature_level();
                if let Some(known) = self.newest_level_of(id, &peer.address).await
                    && known < needed
                {
                    return refused(format!(
                        "node {id} supports only feature level {known}, this cluster uses {needed}: install the version that the others run"
                    ));
                }
                let what = format!("member {id} let in at {}", peer.address);
                let nodes = BTreeMap::from([(id, peer)]);
                self.change_raft(ChangeMembers::AddNodes(nodes), what, asked).await
            }
        }
    }

    async fn promote_here(&self, id: u64, asked: &Asked) -> Result<Changed, Changed> {
        // What is judged here holds until it is done.
        let mut one_at_a_time = self.changing.lock().await;
        let member = self.member(id)?;
        match member.role {
            Role::Leader | Role::Voter => Ok(self.done()),
            // A vote that nobody casts: three voters of which one is dead would be two of four.
            Role::Learner if !self.engine.is_alive(&member) => refused(format!(
                "node {id} does not answer, and promoting it would raise the quorum: start it first"
            )),
            Role::Learner => {
                let change = ChangeMembers::AddVoterIds(BTreeSet::from([id]));
                let what = format!("member {id} promoted to voter");
                self.change_in_turn(&mut one_at_a_time, change, false, what, asked)
                    .await
            }
        }
    }

    async fn remove_here(&self, id: u64, losing_quorum: bool, asked: &Asked) -> Result<Changed, Changed> {
        // Of two that leave at once, each of which the others could spare, one may be too many.
        let mut one_at_a_time = self.changing.lock().await;
        if self.engine.state.is_retired(id) {
            return Ok(self.done());
        }
        let member = self.member(id)?;
        let what = format!("member {id} removed");
        if member.role == Role::Learner {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
            return self
                .change_in_turn(&mut one_at_a_time, change, false, what, asked)
                .await;
        }
        let rest: Vec<Member> = self
            .engine
            .members()
            .into_iter()
            .filter(|m| m.id.0 != id && m.role != Role::Learner)
            .collect();
        let alive: Vec<&Member> = rest.iter().filter(|m| self.engine.is_alive(m)).collect();
        let next = alive.iter().min_by_key(|m| m.lag.unwrap_or(u64::MAX));
        let Some(next) = next.filter(|_| losing_quorum || alive.len() > rest.len() / 2) else {
            return refused(no_majority_without(id, alive.len(), rest.len()));
        };
        if id == self.engine.identity.node.0 {
            drop(one_at_a_time);
            self.transfer_here(next.id.0, asked).await?;
            // The new leader removes this node.
            return Ok(Changed::NotLeader);
        }
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([id]));
        self.change_in_turn(&mut one_at_a_time, change, false, what, asked)
            .await
    }

    /// What [`Self::remove_here`] refuses for want of a majority, judged by whom the leader hears now. Where nobody leads, that is for the change
    /// itself to say.
    pub(crate) async fn check_removal(&self, id: u64, within: Duration) -> Result<(), MembersError> {
        let voters = self.engine.members().into_iter().filter(|m| m.role != Role::Learner);
        let (leaving, rest): (Vec<Member>, Vec<Member>) = voters.partition(|m| m.id.0 == id);
        let answering = self.answering(within).await;
        let alive = rest.iter().filter(|m| answering.contains(&m.id)).count();
        if leaving.is_empty() || answering.is_empty() || alive > rest.len() / 2 {
            return Ok(());
        }
        Err(MembersError::Refused(no_majority_without(id, alive, rest.len())))
    }

    /// Exchanges the roles of a voter and a learner in one change, so that there are never fewer voters.
    pub(crate) async fn replace_here(&self, voter: u64, by: u64, why: &str) -> Changed {
        let members = self.engine.members();
        let voters = members.iter().filter(|m| m.role != Role::Learner && m.id.0 != voter);
        let voters = voters.map(|m| m.id.0).chain([by]).collect();
        let change = ChangeMembers::ReplaceAllVoters(voters);
        let what = format!("member {by} promoted to voter in place of {voter}, {why}");
        self.change_by_itself(change, what).await
    }

    async fn transfer_here(&self, id: u64, asked: &Asked) -> Result<Changed, Changed> {
        if id == self.engine.identity.node.0 {
            return Ok(self.done());
        }
        let mut one_at_a_time = self.changing.lock().await;
        self.check_members(asked.if_members_at)?;
        let member = self.member(id)?;
        if member.role == Role::Learner {
            return refused(format!("node {id} is a learner, and only a voter can lead"));
        }
        if !self.engine.is_alive(&member) {
            return refused(format!("node {id} does not answer"));
        }
        let what = format!("leadership given to node {id}");
        self.write_down(&mut one_at_a_time, what, asked).await?;
        let stopped = |e: &dyn std::fmt::Display| Changed::Unknown(e.to_string());
        self.engine
            .raft
            .trigger()
            .transfer_leader(id)
            .await
            .map_err(|e| stopped(&e))?;
        let until = Instant::now()
            + self.engine.config.election_max
            + self.engine.config.election_min
            + self.engine.distances.voter_margin();
        while Instant::now() < until {
            let leader = self.engine.raft.metrics().borrow_watched().current_leader;
            if leader == Some(id) {
                let made = self.done();
                self.settle(&mut one_at_a_time, &made).await;
                return Ok(made);
            }
            self.engine.leader_changed(PAUSE).await;
        }
        let why = format!("node {id} did not take over in time");
        self.settle(&mut one_at_a_time, &Changed::Refused(why.clone())).await;
        Ok(Changed::Unknown(why))
    }

    /// Nothing is left to do.
    fn done(&self) -> Changed {
        Changed::Done(self.members_at())
    }

    /// The log entry that names the members.
    fn members_at(&self) -> u64 {
        let metrics = self.engine.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.log_id().map_or(0, |id| id.index)
    }

    fn check_members(&self, only_if: Option<u64>) -> Result<(), Changed> {
        let now = self.members_at();
        match only_if {
            Some(then) if then != now => refused(format!(
                "the members have changed since: they are those of log entry {now}, no longer of {then}; nothing was changed"
            )),
            _ => Ok(()),
        }
    }

    fn member(&self, id: u64) -> Result<Member, Changed> {
        let found = self.engine.members().into_iter().find(|m| m.id.0 == id);
        found.ok_or_else(|| Changed::Refused(format!("node {id} is not a member of the cluster")))
    }

    /// Makes the second step of a change of voters.
    pub(crate) async fn finish_change_here(&self) -> Changed {
        let nothing_more = ChangeMembers::AddVoterIds(BTreeSet::new());
        let what = "a change of voters that was half made finished".to_owned();
        self.change_by_itself(nothing_more, what).await
    }

    /// What nobody asked the leader for; voters that no longer vote stay as learners.
    async fn change_by_itself(&self, change: ChangeMembers<u64, Peer>, what: String) -> Changed {
        let asked = Asked::by(self.engine.identity.node);
        match self.change_raft_keeping(change, true, what, &asked).await {
            Ok(changed) | Err(changed) => changed,
        }
    }

    async fn change_raft(
        &self,
        change: ChangeMembers<u64, Peer>,
        what: String,
        asked: &Asked,
    ) -> Result<Changed, Changed> {
        self.change_raft_keeping(change, false, what, asked).await
    }

    /// With `keep`, voters that no longer vote stay as learners. Every change of the members at this leader goes through here, one
    /// after the other, so what is compared cannot change before it is acted upon; another leader's change ends this one's term.
    async fn change_raft_keeping(
        &self,
        change: ChangeMembers<u64, Peer>,
        keep: bool,
        what: String,
        asked: &Asked,
    ) -> Result<Changed, Changed> {
        let mut one_at_a_time = self.changing.lock().await;
        self.change_in_turn(&mut one_at_a_time, change, keep, what, asked).await
    }

    async fn change_in_turn(
        &self,
        one_at_a_time: &mut Written,
        change: ChangeMembers<u64, Peer>,
        keep: bool,
        what: String,
        asked: &Asked,
    ) -> Result<Changed, Changed> {
        self.check_members(asked.if_members_at)?;
        self.write_down(one_at_a_time, what, asked).await?;
        // Boxed, or the futures of callers would exceed the compiler's default recursion limit.
        let changing = Box::pin(async {
            self.enter_joint_config(&change).await?;
            self.engine.raft.change_membership(change, keep).await
        });
        let result = match tokio::time::timeout(ATTEMPT, changing).await {
            Ok(result) => result,
            Err(_) => return Ok(Changed::Unknown("no majority confirmed it".to_owned())),
        };
        let made = match result {
            Ok(made) => Changed::Done(made.log_id.index),
            Err(RaftError::APIError(error)) => not_changed(&error),
            Err(RaftError::Fatal(error)) => Changed::Unknown(cause(&error.to_string()).to_owned()),
        };
        self.settle(one_at_a_time, &made).await;
        Ok(made)
    }

    /// Commits the joint configuration for a change of voters. openraft would change a single voter in one step, but
    /// callers rely on a voter staying a member until its removal is committed, and on seeing a change in progress.
    async fn enter_joint_config(
        &self,
        change: &ChangeMembers<u64, Peer>,
    ) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
        let current = self
            .engine
            .raft
            .with_raft_state(|raft| raft.membership_state.effective().clone())
            .await?;
        let from = current.membership();
        // `change_membership` reports an invalid change.
        let Ok(to) = change.clone().apply(from, true) else {
            return Ok(());
        };
        let [old, new] = [from, &to].map(|members| members.get_joint_config().last().cloned().unwrap_or_default());
        if old == new {
            return Ok(());
        }
        let nodes = BTreeMap::from_iter(from.nodes().map(|(id, peer)| (*id, peer.clone())));
        let Ok(joint) = Membership::new(vec![old, new], nodes) else {
            return Ok(());
        };
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: *current.log_id(),
        };
        self.engine
            .raft
            .append_membership(joint, Payload::Blank, [unchanged])
            .await
            .map(drop)
    }
}

fn no_majority_without(id: u64, alive: usize, voters: usize) -> String {
    if voters == 0 {
        return format!(
            "node {id} is the only voter: join another node and wait until it votes, or stop this one for good"
        );
    }
    format!(
        "without node {id} only {alive} of {voters} voters would be up, no majority: bring others up or promote a learner first"
    )
}

fn not_changed(error: &ClientWriteError<TypeConfig>) -> Changed {
    match error {
        ClientWriteError::ForwardToLeader(_) => Changed::NotLeader,
        // Both pass.
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => Changed::Unknown(
            "an earlier change of members is under way, which no majority has confirmed yet".to_owned(),
        ),
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)) => {
            Changed::Unknown("the leader is new, and no majority has confirmed it yet".to_owned())
        }
        ClientWriteError::ChangeMembershipError(error) => Changed::Refused(error.to_string()),
        other => Changed::Unknown(other.to_string()),
    }
}

fn refused<T>(why: String) -> Result<T, Changed> {
    Err(Changed::Refused(why))
}

async fn ask(mut client: crate::transport::Client, request: tonic::Request<proto::ChangeMembersRequest>) -> Changed {
    match tokio::time::timeout(ATTEMPT + PAUSE, client.change_members(request)).await {
        Ok(Ok(reply)) => match reply.into_inner().result {
            Some(Reply::Done(done)) => Changed::Done(done.members_at),
            Some(Reply::NotLeader(_)) => Changed::NotLeader,
            Some(Reply::Refused(why)) => Changed::Refused(why),
            Some(Reply::Unknown(why)) => Changed::Unknown(why),
            None => Changed::Unknown("the leader's answer is empty".to_owned()),
        },
        Ok(Err(status)) if never_sent(&status) => Changed::NotLeader,
        Ok(Err(status)) => Changed::Unknown(status.message().to_owned()),
        Err(_) => Changed::Unknown("the leader did not answer in time".to_owned()),
    }
}
