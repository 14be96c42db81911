//! Streaming append: entries go out while earlier ones are still being synced over there.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use super::channels::{Channels, Client};
use super::confirmed::LOST;
use crate::protocol::proto;
use crate::protocol::{TypeConfig, Vote, wire};

/// A follower that has something to answer and does not for this long is given up; replication starts over.
const SILENCE: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(500);

type Answer = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// A request without an answer.
#[derive(Clone, Copy)]
struct Sent {
    vote: Vote,
    /// What the node had confirmed under that vote.
    confirmed: Option<u64>,
}

/// What is sent and not answered, and since when nothing came.
#[derive(Default)]
struct Pending {
    sent: VecDeque<Sent>,
    since: Option<Instant>,
}

impl Pending {
    fn sent(&mut self, request: Sent) {
        self.sent.push_back(request);
        self.since.get_or_insert_with(Instant::now);
    }

    /// The answers come in the order of the requests.
    fn answered(&mut self) -> Option<Sent> {
        let answered = self.sent.pop_front();
        self.since = (!self.sent.is_empty()).then(Instant::now);
        answered
    }

    fn is_overdue(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() > SILENCE)
    }
}

/// Opens a stream to `node` and sends `input` over it; the answers come in order.
pub(super) async fn stream<S>(
    channels: Arc<Channels>,
    mut client: Client,
    node: u64,
    input: S,
) -> Result<BoxStream<'static, Answer>, RPCError<TypeConfig>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let pending = Arc::new(Mutex::new(Pending::default()));
    let (sent, known) = (pending.clone(), channels.clone());
    let requests = input.map(move |request| {
        let record = Sent {
            vote: request.vote,
            confirmed: known.confirmed.index(node, &request.vote),
        };
        sent.lock().sent(record);
        wire::to_append(request)
    });
    let call = client.append(channels.request(node, requests));
    let replies = tokio::time::timeout(SILENCE, call)
        .await
        .map_err(|_| Unreachable::from_string(format!("node {node} did not answer")))?
        .map_err(|status| unreachable(&status))?
        .into_inner();
    let follower = Follower {
        node,
        channels,
        pending,
    };
    let answers = stream::unfold(Some((replies, follower)), |state| async move {
        let (mut replies, follower) = state?;
        let answer = follower.next(&mut replies).await?;
        let go_on = matches!(answer, Ok(Ok(_)));
        Some((answer, go_on.then_some((replies, follower))))
    });
    // A heartbeat polls again after a stream that ended without an answer.
    Ok(answers.fuse().boxed())
}

/// Who answers.
struct Follower {
    node: u64,
    channels: Arc<Channels>,
    pending: Arc<Mutex<Pending>>,
}

impl Follower {
    async fn next(&self, replies: &mut Streaming<proto::AppendReply>) -> Option<Answer> {
        loop {
            let Ok(reply) = tokio::time::timeout(LOOK_EVERY, replies.message()).await else {
                if self.pending.lock().is_overdue() {
                    let why = "the node does not answer appends".to_owned();
                    return Some(Err(NetworkError::from_string(why).into()));
                }
                continue;
            };
            let asked = self.pending.lock().answered();
            return match reply {
                Ok(Some(reply)) => Some(match wire::from_append_reply(reply) {
                    Ok(result) => self.believe(asked, result),
                    Err(error) => Err(NetworkError::from_string(error).into()),
                }),
                Ok(None) => None,
                Err(status) => Some(Err(NetworkError::from_string(status.message()).into())),
            };
        }
    }

    /// Hands a result on, unless it says that the node has lost what it had confirmed before it was asked.
    fn believe(&self, asked: Option<Sent>, result: AppendResult<TypeConfig>) -> Answer {
        let Some(Sent { vote, confirmed }) = asked else {
            return Ok(result);
        };
        match &result {
            Ok(Some(last)) => self.channels.confirmed.note(self.node, &vote, last),
            Err(AppendError::Conflict { log_id: at, .. })
                if confirmed.is_some_and(|confirmed| at.index <= confirmed) =>
            {
                let node = self.node;
                if self.channels.confirmed.lose(node) {
                    tracing::error!(
                        node,
                        missing = at.index,
                        ?confirmed,
                        "node {node} {LOST}; remove it and let it join again with an empty folder"
                    );
                }
                return Err(Unreachable::from_string(format!("node {node} {LOST}")).into());
            }
            _ => {}
        }
        Ok(result)
    }
}

pub(super) fn unreachable(status: &Status) -> RPCError<TypeConfig> {
    Unreachable::from_string(status.message()).into()
}
