//! Questions that the program around one member asks of the program around another, over the members' own connections: these
//! are there and know who speaks, where an address for clients may be nobody's but the other host's.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;
use futures::future::BoxFuture;
use tonic::{Code, Status};

use crate::base::hook::Hook;
use crate::consensus::Engine;
use crate::protocol::proto;
use crate::transport::{LOST, Lane, REMOVED, describe_failure};

/// Handles requests from [`Cluster::ask`](crate::Cluster::ask), given the sender's id. An error is returned to the
/// sender.
pub type Answerer = Arc<dyn Fn(NodeId, Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// Delivers a request to a node that is not a member, within the given timeout.
pub type Relay = Arc<dyn Fn(NodeId, Bytes, Duration) -> BoxFuture<'static, Result<Bytes, AskError>> + Send + Sync>;

/// A failed [`Cluster::ask`](crate::Cluster::ask).
#[derive(Debug, Clone, thiserror::Error)]
pub enum AskError {
    /// The target is not a member.
    #[error("node {0} is not a member of the cluster")]
    NotAMember(NodeId),
    /// The target is unreachable.
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    /// The target reports that this node was removed from the cluster.
    #[error("{0}: empty its data folder and join again, it gets a new id")]
    Removed(String),
    /// The target reports that this node has lost acknowledged entries: it was rolled back or cloned.
    #[error(
        "{0}; stop the other process if there is one, remove this node from the cluster at another one, empty its data folder and join again"
    )]
    Lost(String),
    /// The target has no [`Answerer`].
    #[error("it does not support this request: upgrade the nodes to the same version")]
    NotUnderstood,
    /// The target's [`Answerer`] returned this error.
    #[error("{0}")]
    Failed(String),
}

/// Carries the program's own requests between members.
pub(crate) struct Requests<M: Machine> {
    engine: Arc<Engine<M>>,
    pub(crate) answerer: Hook<Answerer>,
    /// Answers learners whose certificates have expired.
    pub(crate) renewer: Hook<Answerer>,
    pub(crate) relay: Hook<Relay>,
}

impl<M: Machine> Requests<M> {
    pub(crate) fn new(engine: &Arc<Engine<M>>) -> Self {
        Self {
            engine: engine.clone(),
            answerer: Hook::default(),
            renewer: Hook::default(),
            relay: Hook::default(),
        }
    }

    pub(crate) async fn ask(&self, node: NodeId, question: Bytes, within: Duration) -> Result<Bytes, AskError> {
        let members = self.engine.members();
        let member = members.iter().find(|member| member.id == node);
        let Some(member) = member else {
            let relay = self.relay.get().ok_or(AskError::NotAMember(node))?;
            return relay(node, question, within).await;
        };
        let unreachable = |status: Status| AskError::Unreachable(describe_failure(&status));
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
