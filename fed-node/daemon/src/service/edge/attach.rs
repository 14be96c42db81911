//! The leader's end of an edge's stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_core::audit::Actor;
use fed_core::command::Command;
use fed_core::edge;
use fed_core::ids::NodeId;
use fed_core::machine::Machine;
use fed_core::map::{FederationMap, MapView};
use fed_node_base::identity::edge::Core;
use fed_proto::client::EdgeFrame;
use fed_raft::Consistency;
use futures::{Stream, StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use super::feed::{self, Job, Want};
use super::relay;
use super::wire::{self, Failure, HEARTBEAT, Pending, Request, Response, ToEdge, ToLeader};
use crate::security::origin;
use crate::service::records::lookup::READ_WITHIN;
use crate::service::{ApiService, Caller, NodeView, Replies, ServiceError, ServiceResult};

/// Requests of one edge that run at once, and messages that wait for it.
const CONCURRENT: usize = 512;
/// A follower holds a request this long in case it is elected, so that edges need not poll during an election.
const ELECTION: Duration = Duration::from_secs(1);

/// Ends the stream; the edge then looks for the leader again.
pub(super) type Fault = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Attached {
    pub(super) node: Arc<NodeView>,
    pub(super) id: NodeId,
    out: mpsc::Sender<ToEdge>,
    questions: Pending<Bytes>,
}

impl ApiService {
    pub(crate) async fn attach<E: Into<Fault> + Send + 'static>(
        &self,
        caller: &Caller,
        frames: impl Stream<Item = Result<EdgeFrame, E>> + Send + 'static,
    ) -> ServiceResult<Replies<EdgeFrame>> {
        let run = async {
            let id = caller
                .node
                .ok_or_else(|| ServiceError::permission_denied("this is not an edge's token"))?;
            let (out, messages) = mpsc::channel(CONCURRENT);
            let edge = Arc::new(Attached {
                node: self.0.clone(),
                id,
                out,
                questions: Pending::new(),
            });
            let incoming = frames.map(|frame| -> Result<ToLeader, Fault> {
                Ok(wire::decode(&frame.map_err(Into::<Fault>::into)?.payload)?)
            });
            tokio::spawn(edge.run(caller.clone(), incoming.boxed()));
            Ok(
                ReceiverStream::new(messages).map(|message| match wire::encode(&message) {
                    Ok(payload) => Ok(EdgeFrame { payload }),
                    Err(error) => Err(ServiceError::internal(error.to_string())),
                }),
            )
        };
        self.stream(caller, "Attach", run).await
    }
}

type Incoming = futures::stream::BoxStream<'static, Result<ToLeader, Fault>>;

impl Attached {
    async fn run(self: Arc<Self>, caller: Caller, incoming: Incoming) {
        let ended = tokio::select! {
            ended = self.serve(&caller, incoming) => ended,
            () = self.out.closed() => Ok(()),
            () = self.node.stop.cancelled() => Ok(()),
        };
        self.questions.fail_all();
        if let Err(error) = ended {
            tracing::info!(edge = %self.id, %error, "an edge node's stream ended");
        }
    }

    async fn serve(self: &Arc<Self>, caller: &Caller, incoming: Incoming) -> Result<(), Fault> {
        let cluster = &self.node.cluster;
        let leader = cluster.status().leader;
        if leader != Some(cluster.id()) {
            cluster.leader_other_than(leader, ELECTION).await;
            if cluster.status().leader != Some(cluster.id()) {
                return self.send(ToEdge::NotLeader(self.core()?)).await;
            }
        }
        let snapshot = cluster.read(Consistency::Linearizable, READ_WITHIN).await?;
        let record = MapView::new(&snapshot).node(self.id)?;
        drop(snapshot);
        // Record and token are created together. After a restore, the id may belong to another node.
        if record.is_none_or(|record| Some(record.created) != caller.token_at) {
            return self.send(ToEdge::Removed).await;
        }
        let core = self.core()?;
        self.send(ToEdge::Welcome(core.clone())).await?;
        self.node.edges.attached.lock().insert(self.id, Arc::downgrade(self));
        let (jobs, queued) = mpsc::channel(CONCURRENT);
        tokio::select! {
            ended = feed::run(self, queued) => ended,
            ended = self.heartbeats(core) => ended,
            ended = incoming.try_for_each_concurrent(CONCURRENT, |message| self.handle(message, &jobs)) => ended,
        }
    }

    fn core(&self) -> Result<Core, Fault> {
        let source = self.node.certificates.as_ref().ok_or("edge nodes need TLS")?;
        Ok(Core::of(&self.node.cluster, source)?)
    }

    pub(super) async fn send(&self, message: ToEdge) -> Result<(), Fault> {
        self.out
            .send(message)
            .await
            .map_err(|_| "the edge has disconnected".into())
    }

    /// Passes another node's question to the edge.
    pub(super) async fn ask(&self, from: NodeId, question: Bytes, within: Duration) -> Result<Bytes, Failure> {
        let send = |id| self.out.try_send(ToEdge::Question(id, from, question)).is_ok();
        self.questions.call(within, send).await
    }

    async fn heartbeats(self: &Arc<Self>, mut sent: Core) -> Result<(), Fault> {
        let cluster = &self.node.cluster;
        loop {
            for _ in 0..4 {
                // The heartbeat interval.
                sleep(HEARTBEAT).await;
                if cluster.leader() != Some(cluster.id()) {
                    return Err("this node is no longer the leader".into());
                }
                if !self
                    .node
                    .edges
                    .get(self.id)
                    .is_some_and(|newest| Arc::ptr_eq(&newest, self))
                {
                    return Err("the edge has attached again".into());
                }
                self.send(ToEdge::Heartbeat).await?;
            }
            let core = self.core()?;
            if core != sent {
                sent = core.clone();
                self.send(ToEdge::Welcome(core)).await?;
            }
        }
    }

    async fn handle(&self, message: ToLeader, jobs: &mpsc::Sender<Job>) -> Result<(), Fault> {
        let cluster = &self.node.cluster;
        let (want, response) = match message {
            ToLeader::Subscribe(subscription) => (Want::Subscription(subscription), None),
            ToLeader::Request(id, Request::Read(names)) => {
                let read = cluster.read(Consistency::Linearizable, READ_WITHIN).await;
                (
                    Want::Names(names),
                    Some((id, read.map(|_| Response::Done).map_err(Failure::unreachable))),
                )
            }
            ToLeader::Request(id, Request::Adopt(device)) => (Want::Device(device), Some((id, Ok(Response::Done)))),
            ToLeader::Request(id, Request::Propose(commands)) => {
                (Want::Changes, Some((id, self.propose(commands).await)))
            }
            ToLeader::Request(id, Request::Ask(to, question, within)) => {
                let answer = relay::from_edge(&self.node, self.id, to, question, within).await;
                return self.send(ToEdge::Response(id, answer.map(Response::Answer))).await;
            }
            ToLeader::Answer(id, answer) => {
                self.questions.complete(id, answer.map_err(Failure::Refused));
                return Ok(());
            }
            ToLeader::KeepAlive(session) => {
                FederationMap.may_keep(self.id, session, &cluster.local())?;
                // The edge sees in its map if the session has ended.
                let _ = cluster.keep_alive(session).await;
                return Ok(());
            }
        };
        jobs.send(Job { want, response })
            .await
            .map_err(|_| "the feed has ended".into())
    }

    async fn propose(&self, commands: Vec<Command>) -> Result<Response, Failure> {
        let commands: Result<Vec<_>, _> = commands.into_iter().map(|command| self.authorize(command)).collect();
        let proposed = self
            .node
            .cluster
            .propose_many(commands.map_err(Failure::Refused)?)
            .await;
        let proposed = proposed.map_err(Failure::unreachable)?.into_iter();
        Ok(Response::Proposed(
            proposed.map(|one| (one.reply, one.revision)).collect(),
        ))
    }

    /// The command as a member would propose it: audited, unless it concerns a registration or a session.
    fn authorize(&self, command: Command) -> Result<Command, String> {
        let (cluster, id) = (&self.node.cluster, self.id);
        let snapshot = cluster.local();
        if !edge::permits(&MapView::new(&snapshot), id, &command).map_err(|error| error.to_string())? {
            return Err(format!("edge node {id} may not propose this change"));
        }
        let command = match command {
            Command::Bind { .. }
            | Command::Unbind { .. }
            | Command::OpenSession { .. }
            | Command::EndSession { .. } => command,
            _ => Command::By {
                origin: origin(Actor::Node(id), id),
                command: Box::new(command),
            },
        };
        FederationMap.may_propose(id, cluster.feature_level(), &snapshot, &command)?;
        Ok(command)
    }
}
