//! Streaming append: entries go out while earlier ones are still being synced over there.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fed_proto::peer as proto;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use super::channels::{Channels, Client};
use super::confirmed::LOST;
use crate::raft::{TypeConfig, Vote, wire};

/// A follower that has something to answer and does not for this long is given up; replication starts over.
const SILENCE: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(500);

type Answer = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// A request without an answer.
#[derive(Clone, Copy)]
struct Sent {
    vote: Vote,
    /// What the node had confirmed under that vote.
    confirmed: Option<u64>,
    has_entries: bool,
    /// [`Channels::read_rounds`] when it was sent.
    read_rounds: u64,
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

    /// Whether openraft would take the acknowledgement of `asked` as confirming a read that began after it was sent.
    ///
    /// It matches acknowledgements by log id, so one also counts for the empty requests that follow, with their later
    /// sending time. A deposed leader would then serve a stale read.
    fn would_confirm_a_later_read(&self, asked: &Sent, read_rounds: u64) -> bool {
        asked.read_rounds < read_rounds && self.sent.front().is_some_and(|next| !next.has_entries)
    }

    fn is_overdue(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() > SILENCE)
    }
}

/// Opens a stream to `node` and sends `input` over it; the answers come in order.
///
/// The first request is awaited before the node is called: openraft waits out its backoff inside `input`, so a call that fails
/// before it has taken anything would be repeated without any pause.
pub(super) async fn stream<S>(
    channels: Arc<Channels>,
    mut client: Client,
    node: u64,
    mut input: S,
) -> Result<BoxStream<'static, Answer>, RPCError<TypeConfig>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let Some(first) = input.next().await else {
        return Ok(stream::empty().boxed());
    };
    let input = stream::iter([first]).chain(input);
    let pending = Arc::new(Mutex::new(Pending::default()));
    let (sent, known) = (pending.clone(), channels.clone());
    let requests = input.map(move |request| {
        let record = Sent {
            vote: request.vote,
            confirmed: known.confirmed.index(node, &request.vote),
            has_entries: !request.entries.is_empty(),
            read_rounds: known.read_rounds.load(Ordering::SeqCst),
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
    Ok(answers.boxed())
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
            let answer = match reply {
                Ok(Some(reply)) => Some(match wire::from_append_reply(reply) {
                    Ok(result) => self.believe(asked, result),
                    Err(error) => Err(NetworkError::from_string(error).into()),
                }),
                Ok(None) => None,
                Err(status) => Some(Err(NetworkError::from_string(status.message()).into())),
            };
            let read_rounds = self.channels.read_rounds.load(Ordering::SeqCst);
            let is_early = |asked| self.pending.lock().would_confirm_a_later_read(&asked, read_rounds);
            // The answer to the next request acknowledges the same entries.
            if !(matches!(answer, Some(Ok(Ok(_)))) && asked.is_some_and(is_early)) {
                return answer;
            }
        }
    }

    /// Hands a result on, unless it says that the node has lost what it had confirmed before it was asked.
    fn believe(&self, asked: Option<Sent>, result: StreamAppendResult<TypeConfig>) -> Answer {
        let Some(Sent { vote, confirmed, .. }) = asked else {
            return Ok(result);
        };
        match &result {
            Ok(Some(last)) => self.channels.confirmed.note(self.node, &vote, last),
            Err(StreamAppendError::Conflict(at)) if confirmed.is_some_and(|confirmed| at.index <= confirmed) => {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{ClusterId, Identity};
    use crate::transport::channels::Lane;
    use fed_core::ids::NodeId;

    #[test]
    fn an_acknowledgement_from_before_a_read_waits_for_the_empty_request_behind_it() {
        let request = |has_entries, read_rounds| Sent {
            vote: Vote::new(3, 1),
            confirmed: None,
            has_entries,
            read_rounds,
        };
        for (next, read_rounds, waits) in [
            (Some(false), 8, true),
            (Some(false), 7, false),
            (Some(true), 8, false),
            (None, 8, false),
        ] {
            let mut pending = Pending::default();
            pending.sent(request(true, 7));
            pending
                .sent
                .extend(next.map(|has_entries| request(has_entries, read_rounds)));
            let asked = pending.answered().expect("sent");
            assert_eq!(
                pending.would_confirm_a_later_read(&asked, read_rounds),
                waits,
                "{next:?} {read_rounds}"
            );
        }
    }

    /// openraft pauses inside the stream of requests after an error; a call that returned before taking one would turn in circles.
    #[tokio::test]
    async fn a_node_that_cannot_be_reached_is_not_called_before_there_is_something_to_send() {
        let channels = Arc::new(Channels::new(
            Identity {
                cluster: ClusterId(7),
                node: NodeId(1),
                incarnation: 5,
                founder: true,
                seeds: Vec::new(),
            },
            crate::security::Security::Plaintext,
            Arc::new(crate::metrics::Metrics::new()),
        ));
        let nobody = channels.client(2, "127.0.0.1:1", Lane::Append).expect("an address");
        let never = stream::pending::<AppendEntriesRequest<TypeConfig>>();
        let called = stream(channels, nobody, 2, never);
        let waited = tokio::time::timeout(Duration::from_millis(300), called).await;
        assert!(waited.is_err(), "it was called with nothing to send");
    }
}
