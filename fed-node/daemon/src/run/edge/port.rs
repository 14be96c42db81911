//! [`MapPort`] over an edge's partial map and its link to the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fed_ari::port::{Heard, MapPort, MapSnapshot, MapWatch, PortError, Proposed, Registration};
use fed_core::command::Command;
use fed_core::edge::PartialMap;
use fed_core::ids::{NodeId, Revision, SessionId};
use fed_core::route::resolve;
use fed_raft::AskError;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};

use super::replica::Replica;
use crate::service::cluster::peers::Asker;
use crate::service::cluster::registration_age;
use crate::service::edge::wire::{Failure, MARGIN, Pending, Request, Response, ToLeader};

/// How long a call waits for a user who is not in the local map, in addition to [`MARGIN`].
pub(super) const FETCH_TIMEOUT: Duration = Duration::from_millis(900);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Proposals in flight. Well below the leader's limit, so that a registration storm does not hold up keep-alives.
const PROPOSALS: usize = 128;

/// The stream to the leader.
pub(super) struct Link {
    pub(super) leader: NodeId,
    pub(super) out: mpsc::Sender<ToLeader>,
    /// Whether the first update has arrived.
    pub(super) synced: bool,
}

pub(super) struct EdgePort {
    here: NodeId,
    pub(super) replica: Arc<Replica>,
    pub(super) link: watch::Sender<Option<Link>>,
    pub(super) pending: Pending<Response>,
    /// The names that busy lamps and queues watch.
    pub(super) followed: Mutex<BTreeSet<String>>,
    proposals: Semaphore,
}

impl EdgePort {
    pub(super) fn new(here: NodeId, replica: Replica) -> Self {
        Self {
            here,
            replica: Arc::new(replica),
            link: watch::Sender::new(None),
            pending: Pending::new(),
            followed: Mutex::default(),
            proposals: Semaphore::new(PROPOSALS),
        }
    }

    /// The leader, while the local map follows it.
    pub(super) fn leader(&self) -> Option<NodeId> {
        self.link
            .borrow()
            .as_ref()
            .filter(|link| link.synced)
            .map(|link| link.leader)
    }

    /// Returns whether the message was queued.
    pub(super) fn send(&self, message: ToLeader) -> bool {
        self.link
            .borrow()
            .as_ref()
            .is_some_and(|link| link.out.try_send(message).is_ok())
    }

    /// Fails at once without a link. `within` is the timeout on a LAN.
    pub(super) async fn request(&self, request: Request, within: Duration) -> Result<Response, Failure> {
        self.pending
            .call(within + MARGIN, |id| self.send(ToLeader::Request(id, request)))
            .await
    }

    /// Whether the name is that of a user or device in the local map.
    pub(super) fn knows(&self, name: &str) -> bool {
        matches!(resolve(&self.local().view(), name), Ok(Some(_)))
    }
}

fn cut_off() -> PortError {
    PortError::NoQuorum("this edge node is not connected to the leader".to_owned())
}

const UNEXPECTED: &str = "the leader's response does not match the request";

#[async_trait]
impl Asker for EdgePort {
    async fn ask_node(&self, node: NodeId, question: Bytes, within: Duration) -> Result<Bytes, AskError> {
        match self.request(Request::Ask(node, question, within), within).await? {
            Response::Answer(answer) => Ok(answer),
            _ => Err(AskError::Failed(UNEXPECTED.to_owned())),
        }
    }
}

#[async_trait]
impl MapPort for EdgePort {
    fn here(&self) -> NodeId {
        self.here
    }

    fn applied(&self) -> Revision {
        self.replica.read(PartialMap::revision)
    }

    fn local(&self) -> MapSnapshot {
        self.replica.snapshot(self.leader().is_none())
    }

    async fn linearizable(&self, budget: Duration) -> Result<MapSnapshot, PortError> {
        let read = self.request(Request::Read(Vec::new()), budget).await;
        read.map(|_| self.replica.snapshot(false))
            .map_err(|why| PortError::NoQuorum(why.to_string()))
    }

    /// [`MapPort::lookup`] is a call's one round trip.
    fn is_distant(&self) -> bool {
        true
    }

    async fn caught_up(&self, _: Duration) -> Result<MapSnapshot, PortError> {
        Ok(self.local())
    }

    /// Not measured: the allowance for a distant site.
    fn round_trip(&self, _: NodeId) -> Duration {
        MARGIN / 3
    }

    async fn lookup(&self, name: &str) -> Option<MapSnapshot> {
        let within = if self.knows(name) {
            Duration::ZERO
        } else {
            FETCH_TIMEOUT
        };
        let read = self.request(Request::Read(vec![name.to_owned()]), within).await;
        Some(self.replica.snapshot(read.is_err()))
    }

    fn follow(&self, name: &str) {
        let is_new = self.followed.lock().insert(name.to_owned());
        if is_new && !self.knows(name) {
            // Nobody waits for the response. Without a link, the next subscription has the name.
            self.send(ToLeader::Request(0, Request::Read(vec![name.to_owned()])));
        }
    }

    fn unfollow(&self, name: &str) {
        self.followed.lock().remove(name);
    }

    async fn propose(&self, command: Command) -> Result<Proposed, PortError> {
        let proposed = self.propose_many(vec![command]).await?.pop();
        proposed.ok_or_else(|| PortError::OutcomeUnknown(UNEXPECTED.to_owned()))
    }

    async fn propose_many(&self, commands: Vec<Command>) -> Result<Vec<Proposed>, PortError> {
        let _permit = self.proposals.acquire().await;
        self.leader().ok_or_else(cut_off)?;
        match self.request(Request::Propose(commands), PROPOSE_TIMEOUT).await {
            Ok(Response::Proposed(all)) => Ok(all
                .into_iter()
                .map(|(reply, revision)| Proposed { reply, revision })
                .collect()),
            Ok(_) => Err(PortError::OutcomeUnknown(UNEXPECTED.to_owned())),
            Err(Failure::Unreachable(why)) => Err(PortError::OutcomeUnknown(why)),
            Err(Failure::Refused(why)) => Err(PortError::NoQuorum(why)),
        }
    }

    async fn heard(&self, node: NodeId, registrations: &[Registration], within: Duration) -> Option<Heard> {
        registration_age::ask(self, node, registrations, within).await
    }

    fn watch(&self, from: Revision) -> Box<dyn MapWatch> {
        self.replica.watch(from)
    }

    async fn keep_alive(&self, session: SessionId) -> Result<(), PortError> {
        self.send(ToLeader::KeepAlive(session))
            .then_some(())
            .ok_or_else(cut_off)
    }
}
