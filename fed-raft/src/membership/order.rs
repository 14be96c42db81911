//! A change of the members as it is asked for, here or by another node.

use bytes::Bytes;
use fed_machine::ids::NodeId;
use proto::change_members_request::Change as Sent;

use crate::protocol::proto;
use crate::protocol::{Peer, wire};

/// A membership change or leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembersChange {
    /// Promotes a learner to voter.
    Promote(NodeId),
    /// Removes a member permanently. Refused if the remaining live voters are no quorum.
    Remove(NodeId),
    /// Removes a member even if the remaining live voters are no quorum.
    RemoveLosingQuorum(NodeId),
    /// Transfers leadership to a voter.
    TransferLeadership(NodeId),
}

/// A [`MembersChange`] with a precondition and audit data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembersOrder {
    /// What is to change.
    pub change: MembersChange,
    /// If set, the change is refused unless [`Status::members_index`](crate::Status::members_index) has this value. A
    /// leader of a version without this field ignores it.
    pub if_members_at: Option<u64>,
    /// Opaque data for the leader's [audit hook](crate::Scribe), such as the user's name.
    pub for_whom: bytes::Bytes,
}

/// A change of the members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// A node that has its id asks to be let in, or says its new address.
    Enter(u64, Peer),
    Promote(u64),
    Remove(u64),
    /// Also when the rest has no majority up.
    RemoveLosingQuorum(u64),
    TransferTo(u64),
}

impl Change {
    fn from_wire(change: Option<Sent>) -> Option<Self> {
        Some(match change? {
            Sent::Enter(member) => {
                let (id, peer) = wire::from_member(member);
                Self::Enter(id, peer)
            }
            Sent::Promote(id) => Self::Promote(id),
            Sent::Remove(id) => Self::Remove(id),
            Sent::RemoveLosingQuorum(id) => Self::RemoveLosingQuorum(id),
            Sent::TransferTo(id) => Self::TransferTo(id),
        })
    }

    fn to_wire(&self) -> Sent {
        match self {
            Self::Enter(id, peer) => Sent::Enter(wire::to_member(*id, peer)),
            Self::Promote(id) => Sent::Promote(*id),
            Self::Remove(id) => Sent::Remove(*id),
            Self::RemoveLosingQuorum(id) => Sent::RemoveLosingQuorum(*id),
            Self::TransferTo(id) => Sent::TransferTo(*id),
        }
    }
}

/// Who asks for a change, and on what condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Asked {
    /// The node that asks.
    pub(crate) by: u64,
    /// For whom, as its program says.
    pub(crate) for_whom: Bytes,
    /// Only when the members are still those that this log entry named.
    pub(crate) if_members_at: Option<u64>,
}

impl Asked {
    /// What a node asks for by itself, whoever the members are.
    pub(super) fn by(node: NodeId) -> Self {
        Self {
            by: node.0,
            for_whom: Bytes::new(),
            if_members_at: None,
        }
    }
}

/// A change as it is asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Order {
    pub(crate) change: Change,
    pub(crate) asked: Asked,
}

impl Order {
    /// What a node asks for by itself, whoever the members are.
    pub(crate) fn by(node: NodeId, change: Change) -> Self {
        let asked = Asked::by(node);
        Self { change, asked }
    }

    pub(crate) fn from_wire(from: u64, request: proto::ChangeMembersRequest) -> Option<Self> {
        let change = Change::from_wire(request.change)?;
        let asked = Asked {
            by: from,
            for_whom: request.for_whom,
            if_members_at: request.if_members_at,
        };
        Some(Self { change, asked })
    }

    pub(super) fn to_wire(&self) -> proto::ChangeMembersRequest {
        proto::ChangeMembersRequest {
            change: Some(self.change.to_wire()),
            if_members_at: self.asked.if_members_at,
            for_whom: self.asked.for_whom.clone(),
        }
    }
}
