//! Who may speak to this node.

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use tonic::Status;

use super::Members;
use crate::consensus::members::Role;
use crate::protocol::proto;
use crate::protocol::wire;
use crate::security::{Caller, NodeName, Security};
use crate::transport::{Badge, LOST, REMOVED};

impl<M: Machine> Members<M> {
    /// Refuses nodes that were removed, folders that are not the ones let in, and those that have lost what they had confirmed.
    pub(crate) fn check_caller(&self, badge: &Badge) -> Result<(), Status> {
        if self.engine.state.is_retired(badge.from) {
            return Err(Status::permission_denied(format!("node {} {REMOVED}", badge.from)));
        }
        if self.engine.channels.confirmed.has_lost(badge.from) {
            return Err(Status::permission_denied(format!("node {} {LOST}", badge.from)));
        }
        let metrics = self.engine.raft.metrics();
        let metrics = metrics.borrow_watched();
        let known = metrics.membership_config.membership().get_node(&badge.from);
        match known {
            Some(peer) if peer.incarnation != badge.incarnation => Err(Status::permission_denied(format!(
                "node {} uses a different data folder than the one it joined with",
                badge.from
            ))),
            _ => Ok(()),
        }
    }

    /// Refuses who was let in and is no member yet. One without this mark may be a member that came while this node was away.
    pub(crate) fn check_has_come(&self, badge: &Badge, caller: Option<&Caller>) -> Result<(), Status> {
        let metrics = self.engine.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_known = metrics.membership_config.membership().get_node(&badge.from).is_some();
        if is_known || !caller.is_some_and(|caller| caller.newcomer) {
            return Ok(());
        }
        Err(Status::unavailable(format!(
            "node {} is not a member yet and may only request admission",
            badge.from
        )))
    }

    /// With certificates, a call is made by the node that the connection's certificate names, and for which an authority stands that is believed at this
    /// moment, or refused.
    pub(crate) fn check_proof(&self, badge: &Badge, caller: Option<&Caller>) -> Result<(), Status> {
        let Security::Tls(keyring) = &self.engine.config.security else {
            return Ok(());
        };
        let believed = |caller: &&Caller| caller.authority.is_some_and(|by| keyring.current().believes(by));
        match caller.filter(believed).and_then(|caller| caller.name) {
            Some(name) if name.cluster == self.engine.identity.cluster && name.node.0 == badge.from => Ok(()),
            Some(name) => Err(Status::permission_denied(format!(
                "the certificate belongs to {name}, but the request claims to be from node {}",
                badge.from
            ))),
            None if caller.is_some_and(|caller| caller.certificate.is_some()) => Err(Status::unauthenticated(format!(
                "the certificate of node {} has expired or is from an untrusted CA: if it cannot be renewed, the node \
                 must join again with an empty data folder",
                badge.from
            ))),
            None => Err(Status::unauthenticated(
                "the caller presented no node certificate: only members may make this request",
            )),
        }
    }

    /// Admits the holder of an expired certificate, for renewal only. A member that answers at its address has a valid
    /// certificate, so the caller would be using a copy of an old key.
    pub(crate) fn check_renewal(
        &self,
        badge: &Badge,
        caller: Caller,
        (name, authority): (NodeName, [u8; 32]),
    ) -> Result<(), Status> {
        badge.check(&self.engine.identity)?;
        self.check_caller(badge)?;
        let caller = Caller {
            name: Some(name),
            authority: Some(authority),
            ..caller
        };
        self.check_proof(badge, Some(&caller))?;
        let is_learner = self
            .engine
            .members()
            .iter()
            .any(|member| member.id == name.node && member.role == Role::Learner);
        if is_learner && !self.engine.distances.is_up(badge.from) {
            return Ok(());
        }
        Err(Status::unauthenticated(format!(
            "the certificate of node {} has expired, and only a learner that is not connected can renew it",
            badge.from
        )))
    }

    /// What a caller is told that took this node for the leader.
    pub(crate) fn not_leader(&self) -> proto::NotLeader {
        let leader = self.engine.leader_member();
        proto::NotLeader {
            leader: leader.map(|(id, peer)| wire::to_member(id, &peer)),
        }
    }
}
