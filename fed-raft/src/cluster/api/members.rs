//! Changing the membership.

use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;

use crate::base::error::MembersError;
use crate::cluster::Cluster;
use crate::consensus::members::Member;
use crate::membership::order::{MembersChange, MembersOrder};
use crate::membership::{Asked, Change, Order};

/// # Changing the membership
///
/// Any node accepts a change, and forwards it to the leader. The leader promotes learners and replaces dead voters by
/// itself. Voters change through a joint configuration.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// if let Some(old) = node.members().iter().find(|member| member.address == "10.0.0.3:7401") {
///     node.remove(old.id).await?;
/// }
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// The voters and learners in the local membership, ordered by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.node.engine.members()
    }

    /// Whether this node has applied the removal of `node`.
    #[must_use]
    pub fn was_removed(&self, node: NodeId) -> bool {
        self.node.engine.state.is_retired(node.0)
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// [`MembersError::Refused`] if it is no member or does not answer.
    pub async fn promote(&self, node: NodeId) -> Result<(), MembersError> {
        self.change(Change::Promote(node.0)).await
    }

    /// Removes a member, even the leader. Its id is retired, and its requests are refused from then on.
    ///
    /// # Errors
    /// [`MembersError::Refused`] if it is no member, or if no majority of the remaining voters is up.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembersError> {
        self.change(Change::Remove(node.0)).await
    }

    /// A dry run of [`remove`](Self::remove)'s check for a majority. It passes if no leader answers `within`.
    ///
    /// # Errors
    /// [`MembersError::Refused`].
    pub async fn check_removal(&self, node: NodeId, within: Duration) -> Result<(), MembersError> {
        self.node.members.check_removal(node.0, within).await
    }

    /// Removes a member although no majority of the remaining voters is up. Nothing is committed afterwards until they
    /// return, or [`recover`](crate::recover) abandons them.
    ///
    /// # Errors
    /// Expect [`MembersError::OutcomeUnknown`], since no majority is left to commit it.
    pub async fn remove_losing_quorum(&self, node: NodeId) -> Result<(), MembersError> {
        self.change(Change::RemoveLosingQuorum(node.0)).await
    }

    /// Makes a voter the leader.
    ///
    /// # Errors
    /// [`MembersError::Refused`] if it is no voter or does not answer.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), MembersError> {
        self.change(Change::TransferTo(to.0)).await
    }

    /// Any of these changes, with an optional precondition and a note for the audit hook. Returns the new
    /// [`members_index`](crate::Status::members_index).
    ///
    /// # Errors
    /// [`MembersError::Refused`] also if the precondition fails.
    pub async fn change_members(&self, order: MembersOrder) -> Result<u64, MembersError> {
        let change = match order.change {
            MembersChange::Promote(node) => Change::Promote(node.0),
            MembersChange::Remove(node) => Change::Remove(node.0),
            MembersChange::RemoveLosingQuorum(node) => Change::RemoveLosingQuorum(node.0),
            MembersChange::TransferLeadership(to) => Change::TransferTo(to.0),
        };
        let asked = Asked {
            by: self.id().0,
            for_whom: order.for_whom,
            if_members_at: order.if_members_at,
        };
        self.node.members.change_members(Order { change, asked }).await
    }

    async fn change(&self, change: Change) -> Result<(), MembersError> {
        self.node
            .members
            .change_members(Order::by(self.id(), change))
            .await
            .map(drop)
    }
}
