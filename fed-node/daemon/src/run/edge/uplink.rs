//! Finds the leader and keeps the stream to it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fed_ari::port::MapPort;
use fed_core::edge::is_edge;
use fed_core::ids::NodeId;
use fed_node_base::identity::edge::EdgeIdentity;
use fed_proto::client::EdgeFrame;
use fed_proto::client::edge_client::EdgeClient;
use fed_raft::security::{Connector, NotBelieved};
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Endpoint;

use super::port::{EdgePort, Link};
use super::questions::Answers;
use crate::run::service_manager;
use crate::service::auth::authenticate::now_unix;
use crate::service::edge::wire::{self, ToEdge, ToLeader};

/// A complete update holds up the heartbeats on a slow link.
const SILENCE_WHILE_SYNCING: Duration = Duration::from_secs(20);
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(500);
/// How long one set of candidates is tried.
const SEARCH: Duration = Duration::from_secs(15);
const EVICT_EVERY: Duration = Duration::from_secs(3_600);
const QUEUED: usize = 4_096;
const RENEW: &str = "run `fed-node node trust TOKEN` here, with the output of `fed-node token join` at a member";
const LARGEST_UPDATE: usize = 65 << 20;

pub(super) type Fault = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Connection {
    member: NodeId,
    out: mpsc::Sender<ToLeader>,
    frames: Streaming<EdgeFrame>,
}

impl Connection {
    /// Returns the member's first message too.
    pub(super) async fn open(
        member: NodeId,
        address: &str,
        connector: Connector,
        token: &str,
    ) -> Result<(Self, ToEdge), Fault> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        let channel = fed_node_cluster::transport::connect(endpoint, connector).await?;
        let (out, messages) = mpsc::channel::<ToLeader>(QUEUED);
        // The leader ends the stream at an empty frame.
        let frames = ReceiverStream::new(messages).map(|message| EdgeFrame {
            payload: wire::encode(&message).unwrap_or_default(),
        });
        let mut request = tonic::Request::new(frames);
        request
            .metadata_mut()
            .insert("authorization", format!("Bearer {token}").parse()?);
        let mut client = EdgeClient::new(channel).max_decoding_message_size(LARGEST_UPDATE);
        let frames = client.attach(request).await?.into_inner();
        let mut connection = Self { member, out, frames };
        let first = connection.next().await?;
        Ok((connection, first))
    }

    async fn next(&mut self) -> Result<ToEdge, Fault> {
        let frame = self.frames.message().await?.ok_or("the member closed the stream")?;
        Ok(wire::decode(&frame.payload)?)
    }
}

pub(super) struct Uplink {
    pub(super) identity: EdgeIdentity,
    pub(super) port: Arc<EdgePort>,
    /// Also how long the leader may be silent. The next one grants as much again after its election.
    pub(super) session_ttl: Duration,
    /// Set once the bridge runs.
    pub(super) answers: Arc<OnceLock<Answers>>,
}

impl Uplink {
    /// Returns when the leader reports that this node was removed.
    pub(super) async fn run(mut self) {
        loop {
            service_manager::ready("edge node, not connected to the leader");
            let Some(connection) = self.find_leader().await else {
                return;
            };
            let connected = Instant::now();
            let Err(error) = self.follow(connection).await;
            self.port.link.send_replace(None);
            self.port.pending.fail_all();
            tracing::warn!(error = cause(&error), "lost the leader; serving from the local map");
            // A stream that fails at once is not retried in a tight loop.
            sleep(RETRY.saturating_sub(connected.elapsed())).await;
        }
    }

    /// The voters, and one other member in case all of them were replaced while this node was away.
    fn candidates(&self) -> Vec<(NodeId, String)> {
        let mut candidates = self.identity.voters.clone();
        let nodes = self
            .port
            .local()
            .view()
            .nodes()
            .unwrap_or_default()
            .into_iter()
            .map(|node| node.value);
        let others = nodes.filter(|node| !is_edge(node) && candidates.iter().all(|(id, _)| *id != node.id));
        let other = others.min_by_key(|_| rand::random::<u32>());
        candidates.extend(other.map(|node| (node.id, node.client_address)));
        candidates
    }

    /// Tries all candidates at once. `None` if this node was removed.
    async fn find_leader(&mut self) -> Option<Connection> {
        let mut logged = Vec::new();
        loop {
            let (results, mut attempts) = mpsc::channel(1);
            let mut tasks = JoinSet::new();
            for (member, address) in self.candidates() {
                match self.identity.connector(member) {
                    Ok(tls) => {
                        drop(tasks.spawn(dial(member, address, tls, self.identity.token.clone(), results.clone())))
                    }
                    Err(error) => tracing::error!(%error, "security/ca.crt is unusable: {RENEW}"),
                }
            }
            let deadline = Instant::now() + SEARCH;
            while let Ok(Some(attempt)) = timeout_at(deadline, attempts.recv()).await {
                match attempt {
                    Ok((connection, ToEdge::Welcome(core))) => {
                        self.identity.update(core);
                        return Some(connection);
                    }
                    Ok((_, ToEdge::Removed)) => return None,
                    Ok((_, ToEdge::NotLeader(core))) => {
                        let learned_of_others = self.identity.add_voters(core);
                        if learned_of_others {
                            break;
                        }
                    }
                    Err(why) if !logged.contains(&why) => {
                        tracing::warn!("{why}");
                        logged.push(why);
                    }
                    _ => {}
                }
            }
        }
    }

    async fn follow(&mut self, mut connection: Connection) -> Result<std::convert::Infallible, Fault> {
        let (port, leader, out) = (self.port.clone(), connection.member, connection.out.clone());
        let link = |synced| {
            Some(Link {
                leader,
                out: out.clone(),
                synced,
            })
        };
        {
            // Locked until the link is visible, so that no new name is missed.
            let names = port.followed.lock();
            let wanted = port
                .replica
                .read(|map| map.subscription(names.iter().cloned().collect()));
            out.try_send(ToLeader::Subscribe(wanted))
                .map_err(|_| "the stream is closed")?;
            port.link.send_replace(link(false));
        }
        let (mut evict_at, mut silence) = (Instant::now() + EVICT_EVERY, SILENCE_WHILE_SYNCING);
        let mut questions = JoinSet::new();
        loop {
            match timeout(silence, connection.next())
                .await
                .map_err(|_| "no heartbeat")??
            {
                ToEdge::Update(update) => {
                    if update.is_complete() {
                        silence = self.session_ttl.max(4 * wire::HEARTBEAT);
                    }
                    port.replica.apply(update, port.here())?;
                    if port.leader().is_none() {
                        port.link.send_replace(link(true));
                        tracing::info!(%leader, "connected to the leader");
                        service_manager::ready("edge node, connected to the leader");
                    }
                }
                ToEdge::Response(id, response) => port.pending.complete(id, response),
                ToEdge::Question(id, from, question) => {
                    let (answers, port) = (self.answers.clone(), port.clone());
                    questions.spawn(async move {
                        let answer = match answers.get() {
                            Some(answers) => answers.answer(from, question).await,
                            None => Err("this node is starting".to_owned()),
                        };
                        port.send(ToLeader::Answer(id, answer));
                    });
                }
                ToEdge::Welcome(core) => self.identity.update(core),
                ToEdge::Heartbeat => while questions.try_join_next().is_some() {},
                ToEdge::NotLeader(_) | ToEdge::Removed => return Err("unexpected message".into()),
            }
            // Only on a lasting link, so that phones that registered during an outage are in the map by then.
            if Instant::now() >= evict_at {
                let names = port.followed.lock().iter().cloned().collect();
                port.send(ToLeader::Subscribe(
                    port.replica.read(|map| map.eviction(names, now_unix())),
                ));
                (evict_at, silence) = (Instant::now() + EVICT_EVERY, SILENCE_WHILE_SYNCING);
            }
        }
    }
}

/// Connects to a member repeatedly, until it welcomes this node.
async fn dial(
    member: NodeId,
    address: String,
    connector: Connector,
    token: String,
    results: mpsc::Sender<Result<(Connection, ToEdge), String>>,
) {
    loop {
        let attempt = timeout(
            ATTEMPT_TIMEOUT,
            Connection::open(member, &address, connector.clone(), &token),
        )
        .await;
        let attempt = attempt.unwrap_or_else(|_| Err("timed out".into()));
        let (failed, welcomed) = (attempt.is_err(), matches!(attempt, Ok((_, ToEdge::Welcome(_)))));
        let attempt = attempt.map_err(|error| {
            let why = format!("cannot attach to node {member} at {address}: {}", cause(&error));
            match NotBelieved::behind(&*error) {
                Some(_) => format!("{why}; if the CA or the voters were replaced, {RENEW}"),
                None => why,
            }
        });
        if results.send(attempt).await.is_err() || welcomed {
            return;
        }
        if failed {
            // A follower delays its reply itself; a refused connection returns at once.
            sleep(RETRY).await;
        }
    }
}

pub(super) fn cause(error: &Fault) -> String {
    let innermost = std::iter::successors(error.source(), |error| error.source()).last();
    match error.downcast_ref::<tonic::Status>() {
        Some(status) => status.message().to_owned(),
        None => innermost.map_or_else(|| error.to_string(), ToString::to_string),
    }
}
