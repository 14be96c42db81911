//! The messages between an edge and the leader. Variants are only added at the end.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use fed_core::codec::{self, CodecError};
use fed_core::command::{Command, Reply};
use fed_core::edge::{Subscription, Update};
use fed_core::ids::{DeviceId, NodeId, Revision, SessionId};
use fed_node_base::identity::edge::Core;
use fed_raft::AskError;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

const KIND: u8 = 200;
const VERSION: u8 = 1;

/// How often the leader sends a heartbeat.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(250);

/// Added to a LAN timeout for a request over an edge's link, whose round trip is not measured.
pub(crate) const MARGIN: Duration = Duration::from_millis(600);

pub(crate) fn encode(message: &impl Serialize) -> Result<Vec<u8>, CodecError> {
    codec::encode(KIND, VERSION, message)
}

pub(crate) fn decode<T: DeserializeOwned>(payload: &[u8]) -> Result<T, CodecError> {
    codec::decode(KIND, VERSION, payload)
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ToLeader {
    /// The first message, and later an eviction.
    Subscribe(Subscription),
    KeepAlive(SessionId),
    Request(u64, Request),
    Answer(u64, Result<Bytes, String>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// A linearizable read that also fetches the users whom these names lead to.
    Read(Vec<String>),
    /// Fetches a device's user with the digests.
    Adopt(DeviceId),
    Propose(Vec<Command>),
    Ask(NodeId, Bytes, Duration),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ToEdge {
    /// The leader's first message, repeated when it changes.
    Welcome(Core),
    /// Any other member's only message.
    NotLeader(Core),
    Removed,
    Heartbeat,
    Update(Update),
    /// Follows the update that has the request's effect.
    Response(u64, Result<Response, Failure>),
    Question(u64, NodeId, Bytes),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Response {
    Done,
    Proposed(Vec<(Reply, Revision)>),
    Answer(Bytes),
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Failure {
    /// The request may have been carried out.
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Refused(String),
}

impl Failure {
    pub(crate) fn unreachable(why: impl ToString) -> Self {
        Self::Unreachable(why.to_string())
    }
}

impl From<AskError> for Failure {
    fn from(error: AskError) -> Self {
        match error {
            AskError::Failed(why) => Self::Refused(why),
            AskError::Unreachable(why) => Self::Unreachable(why),
            other => Self::unreachable(other),
        }
    }
}

impl From<Failure> for AskError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unreachable(why) => Self::Unreachable(why),
            Failure::Refused(why) => Self::Failed(why),
        }
    }
}

type Waiter<T> = oneshot::Sender<Result<T, Failure>>;

/// Requests that wait for their replies.
pub(crate) struct Pending<T>(Mutex<HashMap<u64, Waiter<T>>>);

impl<T> Pending<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Calls `send` with a new id, which returns whether it queued the request, and waits for the reply.
    pub(crate) async fn call(&self, within: Duration, send: impl FnOnce(u64) -> bool) -> Result<T, Failure> {
        let (id, (waiter, reply)) = (rand::random(), oneshot::channel());
        self.0.lock().retain(|_, waiter| !waiter.is_closed());
        self.0.lock().insert(id, waiter);
        let lost = || Failure::unreachable("the link between the edge node and the leader is down or congested");
        if !send(id) {
            return Err(lost());
        }
        let reply = tokio::time::timeout(within, reply).await;
        reply
            .map_err(|_| Failure::unreachable(format!("no answer in {within:?}")))?
            .map_err(|_| lost())?
    }

    pub(crate) fn complete(&self, id: u64, reply: Result<T, Failure>) {
        if let Some(waiter) = self.0.lock().remove(&id) {
            // The caller may have given up.
            let _ = waiter.send(reply);
        }
    }

    pub(crate) fn fail_all(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod fuzz {
    use super::*;

    #[test]
    fn fuzzed_frames_are_refused() {
        let open = Command::OpenSession { node: NodeId(7) };
        let requests = [Request::Read(vec!["1001".to_owned()]), Request::Propose(vec![open])];
        let corpus = requests.map(|request| encode(&ToLeader::Request(1, request)).unwrap());
        crate::fuzzing::fuzz("edge frame", &corpus, &[], |bytes| decode::<ToLeader>(bytes).is_ok());
    }
}
