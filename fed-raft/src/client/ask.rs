//! Questions that the program around one member asks of the program around another, over the members' own connections: these
//! are there and know who speaks, where an address for clients may be nobody's but the other host's.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use fed_core::ids::NodeId;
use fed_core::machine::Machine;
use fed_proto::peer as proto;
use futures::future::BoxFuture;
use tonic::{Code, Status};

use crate::consensus::Engine;
use crate::transport::{LOST, Lane, REMOVED};

/// Answers the questions of other members' programs, told who asks. What it fails with is told to the one who asked.
pub type Answerer = Arc<dyn Fn(NodeId, Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// Delivers a question to a node that is not a member, within the given time.
pub type Relay = Arc<dyn Fn(NodeId, Bytes, Duration) -> BoxFuture<'static, Result<Bytes, AskError>> + Send + Sync>;

/// Why a question has no answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AskError {
    /// It is no member.
    #[error("node {0} is not a member of the cluster")]
    NotAMember(NodeId),
    /// It could not be asked.
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    /// It says that this node was removed from the cluster, for good.
    #[error("{0}: empty its data folder and join again, it gets a new id")]
    Removed(String),
    /// It says that this node has lost entries which it had confirmed: its folder is an older copy, or there are two of it.
    #[error(
        "{0}; stop the other process if there is one, remove this node from the cluster at another one, empty its data folder and join again"
    )]
    Lost(String),
    /// It does not take questions.
    #[error("it does not support this request: upgrade the nodes to the same version")]
    NotUnderstood,
    /// It was asked, and could not answer.
    #[error("{0}")]
    Failed(String),
}

/// Carries the program's own requests between members.
pub(crate) struct Requests<M: Machine> {
    engine: Arc<Engine<M>>,
    pub(crate) answerer: OnceLock<Answerer>,
    /// Answers learners whose certificates have expired.
    pub(crate) renewer: OnceLock<Answerer>,
    pub(crate) relay: OnceLock<Relay>,
}

impl<M: Machine> Requests<M> {
    pub(crate) fn new(engine: &Arc<Engine<M>>) -> Self {
        Self {
            engine: engine.clone(),
            answerer: OnceLock::new(),
            renewer: OnceLock::new(),
            relay: OnceLock::new(),
        }
    }

    pub(crate) async fn ask(&self, node: NodeId, question: Bytes, within: Duration) -> Result<Bytes, AskError> {
        let members = self.engine.members();
        let member = members.iter().find(|member| member.id == node);
        let Some(member) = member else {
            let relay = self.relay.get().ok_or(AskError::NotAMember(node))?;
            return relay(node, question, within).await;
        };
        let unreachable = |status: Status| AskError::Unreachable(status.message().to_owned());
        let client = self.engine.channels.client(node.0, &member.address, Lane::Client);
        let mut client = client.map_err(unreachable)?;
        let request = self.engine.channels.request(node.0, proto::AskRequest { question });
        let answer = tokio::time::timeout(within, client.ask(request)).await;
        let answer = answer.map_err(|_| AskError::Unreachable(format!("no answer in {} s", within.as_secs())))?;
        answer
            .map(|reply| reply.into_inner().answer)
            .map_err(|status| match status.code() {
                Code::Unimplemented => AskError::NotUnderstood,
                Code::PermissionDenied if status.message().ends_with(REMOVED) => {
                    AskError::Removed(status.message().to_owned())
                }
                Code::PermissionDenied if status.message().ends_with(LOST) => {
                    AskError::Lost(status.message().to_owned())
                }
                Code::FailedPrecondition => AskError::Failed(status.message().to_owned()),
                _ => unreachable(status),
            })
    }

    /// This node's answer to another one's question.
    pub(crate) async fn answer(&self, from: NodeId, question: &Bytes) -> Result<Bytes, Status> {
        self.engine.metrics.questions.inc();
        let answerer = self.answerer.get();
        let answerer = answerer.ok_or_else(|| Status::unimplemented("no request handler is installed"))?;
        answerer(from, question.clone())
            .await
            .map_err(Status::failed_precondition)
    }
}
