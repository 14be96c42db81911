//! What the other nodes ask of this one. Every call is checked first: who calls, from which cluster, meant for
//! whom.

use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use fed_machine::ids::{NodeId, SessionId};
use fed_machine::machine::{self, Machine};
use futures::stream::{self, BoxStream, StreamExt};
use proto::peer_server::Peer;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::start::Parts;
use crate::base::error::ProposeError;
use crate::client::session::Kept;
use crate::consensus::Leader;
use crate::consensus::read_index::NotConfirmed;
use crate::consensus::receive::receive;
use crate::membership::{Change, Changed, Order};
use crate::protocol::batch;
use crate::protocol::proto;
use crate::protocol::wire::{self, Malformed};
use crate::security::{Caller, Visit};
use crate::transport::{Badge, LARGEST_REPLIES, Lane, PROTOCOL, check_vote, core_stopped};

pub(super) struct Service<M: Machine> {
    /// Weak: connections that linger must not keep the databases open.
    node: Weak<Parts<M>>,
}

impl<M: Machine> Service<M> {
    pub(super) fn new(parts: &Arc<Parts<M>>) -> Self {
        Self {
            node: Arc::downgrade(parts),
        }
    }

    fn here(&self) -> Result<Arc<Parts<M>>, Status> {
        let node = self.node.upgrade();
        node.filter(|node| !node.engine.life.stop.is_cancelled())
            .ok_or_else(|| Status::unavailable("this node is stopping"))
    }

    /// The node, when the caller is a member.
    fn admit<T>(&self, request: &Request<T>) -> Result<(Arc<Parts<M>>, Badge), Status> {
        let (node, badge) = self.admit_newcomers(request)?;
        node.members.check_has_come(&badge, caller(request))?;
        Ok((node, badge))
    }

    /// The same, also for one that was let in and wants to come.
    fn admit_newcomers<T>(&self, request: &Request<T>) -> Result<(Arc<Parts<M>>, Badge), Status> {
        let node = self.here()?;
        let badge = Badge::read(request.metadata())?;
        badge.check(&node.engine.identity)?;
        // First: one that was removed hears so, also when nobody believes its certificate any more.
        node.members.check_caller(&badge)?;
        node.members.check_proof(&badge, caller(request))?;
        Ok((node, badge))
    }
}

/// Who is at the other end of the connection that a request came over.
fn caller<T>(request: &Request<T>) -> Option<&Caller> {
    request.extensions().get::<Visit>().map(|visit| &visit.caller)
}

#[tonic::async_trait]
impl<M: Machine> Peer for Service<M> {
    type AppendStream = BoxStream<'static, Result<proto::AppendReply, Status>>;
    type InstallSnapshotStream = ReceiverStream<Result<proto::SnapshotReply, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (node, badge) = self.admit(&request)?;
        // A leader leaves its stream open while it has nothing to send: one that only the leader could end would hold up the stop.
        let stop = node.engine.life.stop.clone();
        let messages = request.into_inner().take_until(stop.cancelled_owned()).boxed();
        let engine = Arc::downgrade(&node.engine);
        let input = stream::unfold((messages, engine), move |(mut messages, engine)| async move {
            let message = messages.next().await?.ok()?;
            let append = wire::from_append(message).map_err(Status::from);
            match append.and_then(|append| check_vote(&badge, &append.vote).map(|()| append)) {
                Ok(append) => {
                    // The engine logs a conflict once, not for each heartbeat.
                    engine.upgrade()?.check_append(&append).await.ok()?;
                    Some((append, (messages, engine)))
                }
                Err(refused) => {
                    tracing::warn!(from = badge.from, why = refused.message(), "an append was dropped");
                    None
                }
            }
        });
        let results = node.engine.raft.stream_append(input);
        let here = Arc::downgrade(&node);
        let replies = results.map(move |result| {
            let result = result.map_err(core_stopped)?;
            if result.is_ok()
                && let Some(node) = here.upgrade()
            {
                node.engine.heard_from_leader();
            }
            Ok(wire::to_append_reply(result))
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> Result<Response<proto::VoteReply>, Status> {
        let (node, badge) = self.admit(&request)?;
        let (metadata, _, message) = request.into_parts();
        let pre_vote = message.pre_vote;
        let own = node.engine.raft.with_raft_state(|raft| *raft.vote_ref()).await;
        let message = wire::from_vote_request(message, own.map_err(core_stopped)?)?;
        check_vote(&badge, &message.vote)?;
        let reply = if pre_vote {
            node.engine.raft.pre_vote(message).await
        } else {
            node.engine.raft.vote(message).await
        };
        let reply = reply.map_err(core_stopped)?;
        let mut reply = Response::new(wire::to_vote_reply(&reply));
        node.engine.answer_comparison(&metadata, reply.metadata_mut());
        Ok(reply)
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderReply>, Status> {
        let (node, badge) = self.admit(&request)?;
        let message = wire::from_transfer(request.into_inner())?;
        check_vote(&badge, message.from_leader())?;
        let reply = node.engine.raft.handle_transfer_leader(message).await;
        let reply = reply.map_err(core_stopped)?;
        Ok(Response::new(wire::to_transfer_reply(reply)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> Result<Response<Self::InstallSnapshotStream>, Status> {
        let (node, badge) = self.admit(&request)?;
        let parts = request.into_inner();
        let (replies, stream) = mpsc::channel(2);
        let tasks = node.engine.life.tasks.clone();
        tasks.spawn(async move {
            let stop = node.engine.life.stop.clone();
            let result = tokio::select! {
                result = receive(&node.engine, &badge, parts, &replies) => result,
                () = stop.cancelled() => Err(Status::unavailable("this node is stopping")),
            };
            if let Err(status) = result {
                tracing::warn!(why = status.message(), "a snapshot was not received");
                // The sender may have gone.
                drop(replies.send(Err(status)).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn propose(&self, request: Request<proto::ProposeRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        use proto::propose_reply::{Answers, Result as Reply};
        let (node, badge) = self.admit(&request)?;
        if node.engine.leader() != Leader::Here {
            let result = Some(Reply::NotLeader(node.members.not_leader()));
            return Ok(Response::new(proto::ProposeReply { result }));
        }
        let from = fed_machine::ids::NodeId(badge.from);
        let result = match node
            .proposer
            .propose_forwarded(from, request.into_inner().requests)
            .await
        {
            Ok(answers) => {
                // The rest of the message is far below half of the limit.
                let mut room = LARGEST_REPLIES / 2;
                let answers = answers.into_iter().map(|answer| {
                    // An empty reply fails only its own request.
                    let reply = batch::encode_reply::<M>(&answer.reply).ok();
                    let reply = reply.filter(|reply| reply.len() <= room).unwrap_or_default();
                    room -= reply.len();
                    proto::Answer {
                        revision: answer.revision.0,
                        duplicate: answer.duplicate,
                        reply,
                    }
                });
                let answers = answers.collect();
                Reply::Answers(Answers { answers })
            }
            Err(ProposeError::Overloaded { retry_after }) => Reply::Overloaded(proto::Overloaded {
                retry_after_ms: u32::try_from(retry_after.as_millis()).unwrap_or(u32::MAX),
            }),
            Err(ProposeError::LowSpace { path, free, needed }) => Reply::LowSpace(proto::LowSpace {
                folder: path.display().to_string(),
                free,
                needed,
            }),
            Err(ProposeError::NoLeader | ProposeError::Stopped(_)) => Reply::NotLeader(node.members.not_leader()),
            Err(ProposeError::OutcomeUnknown { why }) => Reply::Unknown(why),
            Err(
                error @ (ProposeError::Refused(_) | ProposeError::TooLarge { .. } | ProposeError::FeatureLevel { .. }),
            ) => Reply::Refused(error.to_string()),
        };
        let result = Some(result);
        Ok(Response::new(proto::ProposeReply { result }))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> Result<Response<proto::ReadIndexReply>, Status> {
        use proto::read_index_reply::Result as Reply;
        let (node, _) = self.admit(&request)?;
        let result = match node.reads.index_for_peer().await {
            Ok(index) => Reply::Index(index),
            Err(NotConfirmed::NotLeader) => Reply::NotLeader(node.members.not_leader()),
            Err(NotConfirmed::NoQuorum) => Reply::NoQuorum("no majority confirmed the leader".to_owned()),
        };
        let result = Some(result);
        Ok(Response::new(proto::ReadIndexReply { result }))
    }

    async fn newest(&self, request: Request<proto::NewestRequest>) -> Result<Response<proto::NewestReply>, Status> {
        let (node, _) = self.admit(&request)?;
        let mut reply = Response::new(proto::NewestReply {
            index: node.engine.newest(),
        });
        node.engine.answer_probe(request.metadata(), reply.metadata_mut());
        node.engine.answer_comparison(request.metadata(), reply.metadata_mut());
        Ok(reply)
    }

    async fn keep_alive(
        &self,
        request: Request<proto::KeepAliveRequest>,
    ) -> Result<Response<proto::KeepAliveReply>, Status> {
        use proto::keep_alive_reply::{Kept as Ttl, Result as Reply};
        let (node, badge) = self.admit(&request)?;
        let session = request.into_inner().session;
        let kept = SessionId(session);
        let owner = (node.engine.state.machine).may_keep(NodeId(badge.from), kept, &*node.engine.state.view());
        owner.map_err(Status::permission_denied)?;
        let result = match node.sessions.keep_here(kept, badge.from) {
            Kept::Yes => Reply::Kept(Ttl {
                ttl_ms: u32::try_from(node.engine.config.session_ttl.as_millis()).unwrap_or(u32::MAX),
            }),
            Kept::Ended => Reply::Ended(session),
            Kept::NotLeader => Reply::NotLeader(node.members.not_leader()),
        };
        let result = Some(result);
        Ok(Response::new(proto::KeepAliveReply { result }))
    }

    async fn change_members(
        &self,
        request: Request<proto::ChangeMembersRequest>,
    ) -> Result<Response<proto::ChangeMembersReply>, Status> {
        use proto::change_members_reply::Result as Reply;
        let (node, badge) = self.admit_newcomers(&request)?;
        let caller = caller(&request).copied();
        let order = Order::from_wire(badge.from, request.into_inner()).ok_or(Malformed("change of members"))?;
        match &order.change {
            Change::Enter(id, _) if *id == badge.from => {}
            Change::Enter(..) => {
                return Err(Status::permission_denied(
                    "a node may request admission only for itself",
                ));
            }
            _ => node.members.check_has_come(&badge, caller.as_ref())?,
        }
        let changed = match node.engine.leader() {
            Leader::Here => match node
                .members
                .may_be_placed(&order.change, caller.and_then(|caller| caller.certificate))
                .await
            {
                Ok(()) => node.members.change_here(&order).await,
                Err(why) => Changed::Refused(why),
            },
            Leader::There { .. } | Leader::Unknown => Changed::NotLeader,
        };
        let result = match changed {
            Changed::Done(members_at) => Reply::Done(proto::Done { members_at }),
            Changed::NotLeader => Reply::NotLeader(node.members.not_leader()),
            Changed::Refused(why) => Reply::Refused(why),
            Changed::Unknown(why) => Reply::Unknown(why),
        };
        let result = Some(result);
        Ok(Response::new(proto::ChangeMembersReply { result }))
    }

    async fn join(&self, request: Request<proto::JoinRequest>) -> Result<Response<proto::JoinReply>, Status> {
        let node = self.here()?;
        let badge = Badge::read(request.metadata())?;
        if badge.protocol != PROTOCOL {
            return Err(Status::failed_precondition(format!(
                "the cluster speaks peer protocol {}, this program {}: use the same version",
                PROTOCOL, badge.protocol
            )));
        }
        // A member that passes a stranger's request on shows its own badge.
        if !badge.is_stranger() {
            badge.check(&node.engine.identity)?;
            node.members.check_proof(&badge, caller(&request))?;
            node.members.check_caller(&badge)?;
        }
        match node.engine.leader() {
            Leader::Here => {
                let from = caller(&request).map_or(Ipv4Addr::UNSPECIFIED.into(), |caller| caller.address.ip());
                let (id, equipment) = node.members.let_in(from, request.into_inner()).await?;
                let members = node.engine.members().into_iter().map(|m| proto::Member {
                    id: m.id.0,
                    address: m.address,
                    incarnation: m.incarnation,
                });
                Ok(Response::new(proto::JoinReply {
                    cluster: Bytes::copy_from_slice(&node.engine.identity.cluster.0.to_be_bytes()),
                    id,
                    members: members.collect(),
                    equipment,
                }))
            }
            Leader::There { id, address } if badge.is_stranger() => {
                let mut client = node.engine.channels.client(id, &address, Lane::Client)?;
                let message = node.engine.channels.request(id, request.into_inner());
                client.join(message).await
            }
            // The caller tries again.
            Leader::There { .. } | Leader::Unknown => Err(Status::aborted("the cluster has no leader at the moment")),
        }
    }

    async fn describe(
        &self,
        request: Request<proto::DescribeRequest>,
    ) -> Result<Response<proto::DescribeReply>, Status> {
        use openraft::async_runtime::watch::WatchReceiver;
        let node = self.here()?;
        let mut badge = Badge::read(request.metadata())?;
        if badge.to == 0 {
            badge.to = node.engine.identity.node.0;
        }
        badge.check(&node.engine.identity)?;
        node.members.check_proof(&badge, caller(&request))?;
        node.members.check_caller(&badge)?;
        // Only a member has others work for it.
        let known = !badge.is_stranger() && node.members.check_has_come(&badge, caller(&request)).is_ok();
        node.members.note_address(badge.from, request.metadata());
        let reach = request.into_inner().reach;
        let reached = if known {
            node.members.try_to_reach(&reach).await
        } else {
            Vec::new()
        };
        let (term, leader) = {
            let metrics = node.engine.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.current_leader.unwrap_or(0))
        };
        let view = node.engine.state.view();
        let hash = machine::state_hash(&*view).map_err(|e| Status::internal(e.to_string()))?;
        let members = node.engine.members().into_iter().map(|m| proto::Member {
            id: m.id.0,
            address: m.address,
            incarnation: m.incarnation,
        });
        Ok(Response::new(proto::DescribeReply {
            id: node.engine.identity.node.0,
            term,
            leader,
            applied: view.index(),
            revision: view.revision().0,
            state_hash: Bytes::copy_from_slice(&hash.to_be_bytes()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            members: members.collect(),
            lags: node
                .members
                .lags_here()
                .into_iter()
                .map(|(id, entries)| proto::Lag { member: id.0, entries })
                .collect(),
            answering: node.members.answering_here().into_iter().map(|id| id.0).collect(),
            reached,
            process: node.members.process,
            newest_level: node.engine.state.machine.newest_level(),
        }))
    }

    async fn ask(&self, request: Request<proto::AskRequest>) -> Result<Response<proto::AskReply>, Status> {
        let visit = request.extensions().get::<Visit>();
        if let Some((caller, expired)) = visit.and_then(|visit| Some((visit.caller, visit.renewable?))) {
            let (node, badge) = (self.here()?, Badge::read(request.metadata())?);
            node.members.check_renewal(&badge, caller, expired)?;
            let renewer = node.requests.renewer.get();
            let renewer = renewer.ok_or_else(|| Status::unauthenticated("the certificate has expired"))?;
            let answer = renewer(NodeId(badge.from), request.into_inner().question).await;
            let answer = answer.map_err(Status::unauthenticated)?;
            return Ok(Response::new(proto::AskReply { answer }));
        }
        let (node, badge) = self.admit(&request)?;
        let answer = node
            .requests
            .answer(NodeId(badge.from), &request.get_ref().question)
            .await?;
        // The caller's CA may have been replaced meanwhile, and the reply may have been made with the new key.
        node.members.check_proof(&badge, caller(&request))?;
        Ok(Response::new(proto::AskReply { answer }))
    }
}
