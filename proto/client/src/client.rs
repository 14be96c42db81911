//! Failover and retries.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Response, Status};

use crate::error::Attempt;
use crate::{Error, Node, Result, pb};

pub(crate) const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const LONGEST_BACKOFF: Duration = Duration::from_secs(1);

/// A client of a federation. Create one per process and clone it: clones share connections and request ids.
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<Shared>,
    pub(crate) retry_for: Duration,
    pub(crate) attempt_timeout: Duration,
}

#[derive(Debug)]
struct Shared {
    nodes: Vec<Node>,
    /// The index of the node that answered last.
    current: AtomicUsize,
    id: u128,
    sequence: AtomicU64,
}

impl Client {
    /// A client of existing connections. Most programs use [`Client::builder`].
    ///
    /// # Errors
    /// If `nodes` is empty.
    pub fn new(nodes: Vec<Node>) -> Result<Self> {
        if nodes.is_empty() {
            return Err(Error::Invalid("at least one node is needed".to_owned()));
        }
        Ok(Self {
            shared: Arc::new(Shared {
                nodes,
                current: AtomicUsize::new(0),
                id: rand::random(),
                sequence: AtomicU64::new(1),
            }),
            retry_for: Duration::from_secs(30),
            attempt_timeout: Duration::from_secs(10),
        })
    }

    /// Sets how long requests are retried; 30 s by default. With zero, each node is tried once and no watch resumes.
    #[must_use]
    pub fn retry_for(self, retry_for: Duration) -> Self {
        Self { retry_for, ..self }
    }

    /// Sets how long to wait for one node before trying the next; 10 s by default.
    #[must_use]
    pub fn attempt_timeout(self, attempt_timeout: Duration) -> Self {
        Self {
            attempt_timeout,
            ..self
        }
    }

    /// The node that answered last, for a request that must not be repeated, such as `Originate`.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.shared.nodes[self.shared.current.load(Relaxed)]
    }

    /// Sends a request that is safe to repeat, until a node serves it.
    ///
    /// # Errors
    /// [`Error::Refused`] or [`Error::Unavailable`].
    pub async fn read<Q: Clone, T, F>(&self, request: Q, send: impl Fn(Node, Q) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.retry(None, request, send).await
    }

    /// Applies the writes atomically and at most once, however often they are sent. Returns the revision.
    ///
    /// # Errors
    /// Only after [`Error::OutcomeUnknown`] may the writes have been applied.
    pub async fn write(&self, writes: Vec<pb::record_write::What>) -> Result<u64> {
        let writes = writes
            .into_iter()
            .map(|what| pb::RecordWrite { what: Some(what) })
            .collect();
        let request = pb::WriteRecordsRequest { writes, dry_run: false };
        let id = format!("{:032x}.{}", self.shared.id, self.shared.sequence.fetch_add(1, Relaxed));
        let id = id.parse().expect("digits and a dot are a valid header value");
        // A node that would ignore the request id does not have this RPC either.
        let send =
            |node: Node, request: pb::WriteRecordsRequest| async move { node.records().write_records(request).await };
        let reply = self.retry(Some(id), request, send).await?;
        Ok(reply.results.last().map_or(0, |result| result.revision))
    }

    /// [`Client::write`] for users, devices and settings.
    ///
    /// # Errors
    /// As [`Client::write`].
    pub async fn change(&self, changes: Vec<pb::change::What>) -> Result<u64> {
        let write = |what| pb::record_write::What::Change(pb::Change { what: Some(what) });
        self.write(changes.into_iter().map(write).collect()).await
    }

    pub(crate) async fn revision(&self, consistency: pb::Consistency) -> Result<u64> {
        let request = pb::ListRequest {
            consistency: consistency.into(),
            ..Default::default()
        };
        let reply = self.read(request, |node, request| async move {
            node.federation().list_nodes(request).await
        });
        Ok(reply.await?.freshness.unwrap_or_default().revision)
    }

    pub(crate) fn has_one_node(&self) -> bool {
        self.shared.nodes.len() == 1
    }

    /// Makes the next request start at another node.
    pub(crate) fn rotate(&self) {
        let Shared { nodes, current, .. } = &*self.shared;
        current.store((current.load(Relaxed) + 1) % nodes.len(), Relaxed);
    }

    async fn retry<Q: Clone, T, F>(
        &self,
        id: Option<AsciiMetadataValue>,
        request: Q,
        send: impl Fn(Node, Q) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let Shared { nodes, current, .. } = &*self.shared;
        let (started, first) = (Instant::now(), current.load(Relaxed));
        let (mut index, mut backoff, mut maybe_applied) = (first, FIRST_BACKOFF, false);
        loop {
            let mut node = nodes[index].clone();
            node.headers.request_id.clone_from(&id);
            let status = match timeout(self.attempt_timeout, send(node, request.clone())).await {
                Ok(Ok(reply)) => {
                    current.store(index, Relaxed);
                    return Ok(reply.into_inner());
                }
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("the node did not reply in time"),
            };
            match Attempt::of(&status) {
                // Only these two are certain to come from the state machine, which knows of the earlier attempt.
                Attempt::Refused if maybe_applied && !matches!(status.code(), Code::AlreadyExists | Code::Aborted) => {
                    return Err(Error::OutcomeUnknown(status));
                }
                Attempt::Refused => {
                    current.store(index, Relaxed);
                    return Err(Error::Refused(status));
                }
                Attempt::MaybeApplied => maybe_applied = id.is_some(),
                Attempt::NotApplied => {}
            }
            index = (index + 1) % nodes.len();
            if index != first {
                continue;
            }
            let pause = backoff
                .mul_f64(rand::random_range(0.5..1.0))
                .max(retry_after(&status).unwrap_or_default());
            if started.elapsed() + pause > self.retry_for {
                return Err(if maybe_applied {
                    Error::OutcomeUnknown(status)
                } else {
                    Error::Unavailable(status)
                });
            }
            // Every node has failed: allow time for an election or a restart.
            sleep(pause).await;
            backoff = (backoff * 2).min(LONGEST_BACKOFF);
        }
    }
}

fn retry_after(status: &Status) -> Option<Duration> {
    let millis = status.metadata().get("retry-after-ms")?.to_str().ok()?;
    millis.parse().ok().map(Duration::from_millis)
}
