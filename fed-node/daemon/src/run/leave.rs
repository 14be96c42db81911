//! Taking nodes out of the federation.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fed_ari::services::Services;
use fed_core::audit::Actor;
use fed_core::command::{Command, Expect, Refusal, Reply};
use fed_core::ids::NodeId;
use fed_core::map::{FederationMap, MapView};
use fed_node_base::codes::Code;
use fed_raft::{Cluster, Consistency, MembersChange, MembersError, MembersOrder, Snapshot};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::security::{self, Vault};
use crate::service::diagnostics::node_info;
use crate::service::sounds::Sounds;
use crate::service::sql::hand_over_call_records;
use crate::service::voicemail::Voicemail;
use crate::service::{Leave, Removal, ServiceError, edge, error};

/// Longest wait for the newest state, before what this node has is believed.
const NEWEST_WITHIN: Duration = Duration::from_secs(1);

/// Longest wait for the leader to say from whom it hears.
const ANSWERING_WITHIN: Duration = Duration::from_secs(1);

/// Removes nodes over this node's member of the cluster.
#[derive(Clone)]
pub(super) struct Leaver {
    pub(super) cluster: Cluster<FederationMap>,
    pub(super) vault: Arc<Vault>,
    pub(super) voicemail: Arc<Voicemail>,
    pub(super) sounds: Arc<Sounds>,
    pub(super) services: Arc<Services>,
    /// Held by the one attempt of this node to leave.
    pub(super) turn: Arc<Mutex<()>>,
    /// Held from before the deletion of this node's record, so that [`super::record::keep`] does not write it again.
    pub(super) writing_record: Arc<Mutex<()>>,
    /// Cancelled last: this node has left and stops.
    pub(super) left: CancellationToken,
}

#[async_trait]
impl Leave for Leaver {
    async fn remove(&self, who: Actor, node: NodeId, how: Removal) -> Result<u64, tonic::Status> {
        // A handover can outlast the request, and must not be cancelled between its steps.
        let leaver = self.clone();
        let removal = tokio::spawn(async move { leaver.remove_node(who, node, how).await });
        Ok(removal
            .await
            .map_err(|error| ServiceError::internal(error.to_string()))??)
    }
}

impl Leaver {
    async fn remove_node(&self, who: Actor, node: NodeId, how: Removal) -> Result<u64, ServiceError> {
        let own = node == self.cluster.id();
        let snapshot = self.newest().await;
        let members = self.cluster.members();
        if members.is_empty() {
            let text = "this node has not been admitted yet, so there is nothing to leave: stop it, and delete its data \
                 folder";
            return Err(ServiceError::failed_precondition(text).coded(Code::NoMember));
        }
        if members.len() <= 1 && own {
            let text = "this is the last node: the federation ends when you stop it and delete its data folder";
            return Err(ServiceError::failed_precondition(text).coded(Code::LastNode));
        }
        if edge::exists(&self.cluster, node) {
            return self.remove_edge(who, node).await;
        }
        let view = MapView::new(&snapshot);
        if !own && !how.cut_off {
            self.must_be_gone(node, &view).await?;
        }
        // One that a recovery gave up is in the map only.
        let known = view.node(node).map_err(|error| error::damaged(&error))?.is_some();
        if !known && !members.iter().any(|member| member.id == node) {
            let text = format!("there is no node {node} in the cluster; `fed-node node list` shows them");
            return Err(ServiceError::not_found(text).coded(Code::NoMember));
        }
        // Before the map is touched: what is registered there must not end for a leaving that is refused.
        if !how.lose_quorum {
            let kept = self.cluster.check_removal(node, ANSWERING_WITHIN).await;
            kept.map_err(|error| error::not_changed(&error))?;
        }
        if own {
            let _turn = self.turn.try_lock().map_err(|_| {
                ServiceError::failed_precondition("this node is already leaving; it stops when it has finished")
            })?;
            self.services.set_leaving(true);
            return self
                .leave(who, how)
                .await
                .inspect_err(|_| self.services.set_leaving(false));
        }
        if how.cut_off {
            self.voicemail.rescue_from(node).await;
        } else {
            self.voicemail.check_removal(node, false).await?;
        }
        self.take_out(who, node, how).await
    }

    /// Removes this node, once other nodes have its audio and its call records.
    async fn leave(&self, who: Actor, how: Removal) -> Result<u64, ServiceError> {
        let stays = |what: &str, why: &dyn std::fmt::Display, remedy: &str| {
            ServiceError::failed_precondition(format!(
                "this node has not left, because it cannot hand over its {what}: {why}. Retry when another node \
                 {remedy}"
            ))
        };
        let move_recordings = async || {
            let remedy = "of this release is up and has free space, or move `recordings` out of the data folder";
            self.services
                .hand_over_recordings()
                .await
                .map_err(|why| stays("call recordings", &why, remedy))
        };
        let move_call_records = async |is_last| {
            let remedy = "of this release is up and has free space, or stop this one and move `cdr.db*` out of the \
                data folder. The records that have moved are found at their new node";
            let moved = hand_over_call_records(&self.services, is_last).await;
            moved.map_err(|why| stays("call records", &why, remedy))
        };
        let handover = async {
            move_recordings().await?;
            move_call_records(false).await?;
            self.sounds
                .hand_over()
                .await
                .map_err(|why| stays("sounds", &why, "is up and has free space"))?;
            // What takes long comes first, because messages and recordings keep arriving.
            let voicemail = self.voicemail.hand_over().await?;
            move_recordings().await?;
            move_call_records(true).await.map(|()| voicemail)
        };
        let handover = handover.await;
        let handed_over = handover.inspect_err(|error| tracing::warn!("{}", error.message()))?;
        // Another node may have failed or left during the handover.
        if !how.lose_quorum {
            let kept = self.cluster.check_removal(self.cluster.id(), ANSWERING_WITHIN).await;
            kept.map_err(|error| error::not_changed(&error))?;
        }
        // After a failure the lock is released, and the record comes back with the registrations at this Asterisk.
        let writing_record = self.writing_record.lock().await;
        let revision = self.take_out(who, self.cluster.id(), how).await?;
        // The node has left, so the lock stays held until the process ends.
        std::mem::forget(writing_record);
        handed_over.permanently();
        self.left.cancel();
        Ok(revision)
    }

    /// An edge may be running. Its token stays, and serves only to tell it that it was removed.
    async fn remove_edge(&self, who: Actor, id: NodeId) -> Result<u64, ServiceError> {
        let delete = security::in_the_name_of(who, &self.cluster, &self.vault, Command::DeleteNode { id });
        let proposed = self
            .cluster
            .propose(delete)
            .await
            .map_err(|error| error::not_proposed(&error))?;
        match &proposed.reply {
            Reply::Refused(why) => Err(error::refused(why)),
            _ => Ok(proposed.revision.0),
        }
    }

    /// The map as it is, and with it the members: a node that has just joined may not have heard of all of them. Without a quorum what
    /// this node knows has to do.
    async fn newest(&self) -> Snapshot {
        match self.cluster.read(Consistency::Linearizable, NEWEST_WITHIN).await {
            Ok(snapshot) => snapshot,
            Err(error) => {
                tracing::debug!(%error, "reading the members from the local replica");
                self.cluster.local()
            }
        }
    }

    /// Refuses to take out a node that runs. Without a quorum its session in the map is of the past: only an answer of its own
    /// shows that it does.
    async fn must_be_gone(&self, node: NodeId, view: &MapView<'_>) -> Result<(), ServiceError> {
        if node_info::ask(&self.cluster, node, node_info::ANSWER_WITHIN)
            .await
            .heard()
        {
            let text = format!(
                "node {node} is up: run `fed-node leave` there, or stop it first (if it is outside your control, \
                 use --cut-off)"
            );
            return Err(ServiceError::failed_precondition(text).coded(Code::NodeStillUp));
        }
        let session = view.session_of(node).map_err(|error| error::damaged(&error))?;
        if session.is_some() && self.cluster.status().quorum {
            let text = format!(
                "node {node} is unreachable, but its session is open: if it has just failed, retry in a few \
                 seconds; if it is still running, run `fed-node leave` there, or stop it first (if it is outside \
                 your control, use --cut-off)"
            );
            return Err(ServiceError::failed_precondition(text).coded(Code::NodeStillUp));
        }
        Ok(())
    }

    /// The map first: a member that was removed can no longer write. Both steps may be repeated, so whatever comes between
    /// them is mended by doing it again.
    async fn take_out(&self, who: Actor, node: NodeId, how: Removal) -> Result<u64, ServiceError> {
        let record = MapView::new(&self.cluster.local())
            .node(node)
            .map_err(|error| error::damaged(&error))?;
        let named = |command| security::in_the_name_of(who.clone(), &self.cluster, &self.vault, command);
        let delete = named(Command::DeleteNode { id: node });
        let proposed = self.cluster.propose(delete.clone()).await;
        let proposed = proposed.map_err(|error| error::not_proposed(&error))?;
        if let Reply::Refused(why) = &proposed.reply
            && !matches!(why, Refusal::NotFound { .. })
        {
            return Err(error::refused(why));
        }
        match self.remove_member(&who, node, how).await {
            // It can write no more.
            Ok(()) if node == self.cluster.id() => Ok(proposed.revision.0),
            // One that ran until now may have put its record there again in between.
            Ok(()) => {
                let again = self.cluster.propose(delete).await;
                let again = again.map_err(|error| error::not_proposed(&error))?;
                Ok(match again.reply {
                    Reply::Refused(_) => proposed.revision.0,
                    _ => again.revision.0,
                })
            }
            Err(error @ MembersError::Refused(_)) => {
                if let Some(record) = record.filter(|_| node != self.cluster.id()) {
                    let expect = Expect::Absent;
                    let node = record.value;
                    self.put_back(named(Command::PutNode { node, expect })).await;
                }
                Err(error::not_changed(&error))
            }
            Err(error) => Err(ServiceError::deadline_exceeded(half_done(node, &error)).coded(Code::HalfLeft)),
        }
    }

    async fn remove_member(&self, who: &Actor, node: NodeId, how: Removal) -> Result<(), MembersError> {
        let change = if how.lose_quorum {
            MembersChange::RemoveLosingQuorum(node)
        } else {
            MembersChange::Remove(node)
        };
        let order = MembersOrder {
            change,
            if_members_at: how.if_members_at,
            for_whom: security::for_whom(who),
        };
        self.cluster.change_members(order).await.map(drop)
    }

    /// A removal that was refused leaves the map as it was. Failing to is no more than a node that is seen as a member only.
    async fn put_back(&self, put: Command) {
        if let Err(error) = self.cluster.propose(put).await {
            tracing::warn!(%error, "failed to restore the node's record after a refused removal");
        }
    }
}

/// The map was changed, the members perhaps not: what that is and how to go on.
fn half_done(node: NodeId, error: &MembersError) -> String {
    format!(
        "node {node} was removed from the map, but may still be a member: {error}. Repeat `fed-node leave {node}` \
         once a majority is up; a running node adds itself back"
    )
}
