//! The way of a command: named, queued, joined with others into one log entry by the leader, answered.
//!
//! A batch gathers while the ones before it are under way; there is no timer. A proposal that may have reached
//! a leader is only ever sent again under the same name, so it has one effect.

mod deliver;
mod queue;
mod request_ids;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_machine::ids::{ClientId, NodeId};
use fed_machine::machine::{Machine, Request};
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::Instant;

use crate::base::error::ProposeError;
use crate::consensus::{Engine, Leader};
use crate::protocol::batch::{self, Proposed};
use queue::{Group, Queue, Waiting};
use request_ids::{AT_ONCE, Lanes};

/// When to come back when the queue is full: about the time in which it is worked off.
const RETRY_AFTER: Duration = Duration::from_millis(100);

type Answers<M> = Result<Vec<Proposed<<M as Machine>::Reply>>, ProposeError>;

/// Gives commands their request ids, and queues them for the task that delivers batches.
pub(crate) struct Proposer<M: Machine> {
    engine: Arc<Engine<M>>,
    lanes: Lanes,
    queue: Queue<M>,
}

impl<M: Machine> Proposer<M> {
    pub(crate) fn start(engine: &Arc<Engine<M>>) -> Arc<Self> {
        let (queue, waiting) = Queue::new(engine.config.queue_requests, engine.config.queue_bytes);
        engine.life.tasks.spawn(run(engine.clone(), waiting));
        Arc::new(Self {
            engine: engine.clone(),
            lanes: Lanes::new(),
            queue,
        })
    }

    /// The requests that wait to be proposed.
    pub(crate) fn queued(&self) -> usize {
        self.queue.length()
    }

    /// Proposes the commands, in entries as full as allowed, one after the other.
    pub(crate) async fn propose_many(&self, commands: Vec<M::Command>, within: Duration) -> Answers<M> {
        let begun = std::time::Instant::now();
        let answers = self.propose_in_entries(commands, within).await;
        self.engine.metrics.proposed(begun, &answers);
        answers
    }

    async fn propose_in_entries(&self, commands: Vec<M::Command>, within: Duration) -> Answers<M> {
        self.check(&commands)?;
        let deadline = Instant::now() + within;
        let mut answers = Vec::with_capacity(commands.len());
        let mut rest = commands.into_iter().peekable();
        while rest.peek().is_some() {
            match self.propose_entry(&mut rest, deadline).await {
                Ok(more) => answers.extend(more),
                Err(error) if answers.is_empty() => return Err(error),
                // An earlier part was applied: the whole must not be told as certainly not done.
                Err(error) => {
                    let why = format!(
                        "the first {} commands were applied; of the next: {error}",
                        answers.len()
                    );
                    return Err(ProposeError::OutcomeUnknown { why });
                }
            }
        }
        Ok(answers)
    }

    /// As many of the commands as go into one entry.
    async fn propose_entry(
        &self,
        rest: &mut std::iter::Peekable<std::vec::IntoIter<M::Command>>,
        deadline: Instant,
    ) -> Answers<M> {
        let names = self.request_ids(rest.len().min(self.engine.config.batch_requests).min(AT_ONCE))?;
        let mut requests = Vec::new();
        let mut bytes = 0;
        for sequence in names.sequences.clone() {
            if bytes >= self.engine.config.batch_bytes / 2 {
                break;
            }
            let Some(command) = rest.next() else { break };
            let request = self.encode(names.client, sequence, command)?;
            bytes += request.len() + batch::OVERHEAD;
            requests.push(request);
        }
        self.submit(requests, deadline, false).await
    }

    fn request_ids(&self, count: usize) -> Result<request_ids::Names, ProposeError> {
        self.lanes.take(count).ok_or(ProposeError::Overloaded {
            retry_after: RETRY_AFTER,
        })
    }

    pub(crate) async fn propose(
        &self,
        command: M::Command,
        within: Duration,
    ) -> Result<Proposed<M::Reply>, ProposeError> {
        let names = self.request_ids(1)?;
        let request = Request {
            client: names.client,
            sequence: names.sequences.start,
            command,
        };
        self.propose_request(request, within).await
    }

    pub(crate) async fn propose_request(
        &self,
        request: Request<M::Command>,
        within: Duration,
    ) -> Result<Proposed<M::Reply>, ProposeError> {
        let begun = std::time::Instant::now();
        let answer = self.propose_named(request, within).await;
        self.engine.metrics.proposed(begun, &answer);
        answer
    }

    async fn propose_named(
        &self,
        request: Request<M::Command>,
        within: Duration,
    ) -> Result<Proposed<M::Reply>, ProposeError> {
        self.check(std::slice::from_ref(&request.command))?;
        let request = self.encode(request.client, request.sequence, request.command)?;
        let deadline = Instant::now() + within;
        let mut answers = self.submit(vec![request], deadline, false).await?;
        answers.pop().ok_or_else(|| ProposeError::OutcomeUnknown {
            why: "the leader did not answer the request".to_owned(),
        })
    }

    /// A command that makes sense only from the leader: it is not sent on to the next one.
    pub(crate) async fn propose_as_leader(
        &self,
        command: M::Command,
        within: Duration,
    ) -> Result<Proposed<M::Reply>, ProposeError> {
        let names = self.request_ids(1)?;
        let request = self.encode(names.client, names.sequences.start, command)?;
        let mut answers = self.submit(vec![request], Instant::now() + within, true).await?;
        answers.pop().ok_or_else(|| ProposeError::OutcomeUnknown {
            why: "the request was not answered".to_owned(),
        })
    }

    /// Requests that the node `from` sent here because it takes this one for the leader. What it may not propose is refused
    /// with all that came beside it: an honest node sends no such thing.
    pub(crate) async fn propose_forwarded(&self, from: NodeId, requests: Vec<Bytes>) -> Answers<M> {
        let machine = &self.engine.state.machine;
        let (level, view) = (self.engine.state.feature_level(), self.engine.state.view());
        for request in &requests {
            let request = batch::decode_request::<M>(request).map_err(|e| ProposeError::Refused(e.to_string()))?;
            machine
                .may_propose(from, level, &*view, &request.command)
                .map_err(ProposeError::Refused)?;
            self.check(std::slice::from_ref(&request.command))?;
        }
        let deadline = Instant::now() + self.engine.config.propose_timeout;
        self.submit(requests, deadline, true).await
    }

    /// Refuses what not all members understand, and what lets the state grow while the disk is nearly full.
    fn check(&self, commands: &[M::Command]) -> Result<(), ProposeError> {
        let machine = &self.engine.state.machine;
        let needed = commands.iter().map(|command| machine.level_of(command)).max();
        if let Some(needed @ 2..) = needed
            && needed > self.engine.state.feature_level()
        {
            let current = self.engine.state.feature_level();
            return Err(ProposeError::FeatureLevel { needed, current });
        }
        let shrinks = |command| machine.shrinks(command);
        // Only where it is decided: a follower's log grows whoever is refused there, and its own clients may be the phones of that server.
        if self.engine.disk.is_low() && self.engine.leader() == Leader::Here && !commands.iter().all(shrinks) {
            return Err(self.engine.disk.refusal());
        }
        Ok(())
    }

    fn encode(&self, client: ClientId, sequence: u64, command: M::Command) -> Result<Bytes, ProposeError> {
        let request =
            batch::encode_request::<M>(client, sequence, command).map_err(|e| ProposeError::Refused(e.to_string()))?;
        let limit = self.engine.config.batch_bytes;
        if request.len() + batch::OVERHEAD > limit {
            return Err(ProposeError::TooLarge {
                bytes: request.len(),
                limit,
            });
        }
        // A command that can be written but not read would stop every node that applies it.
        match batch::decode_request::<M>(&request) {
            Ok(_) => Ok(request),
            Err(error) => Err(ProposeError::Refused(format!("bincode cannot decode it: {error}"))),
        }
    }

    async fn submit(&self, requests: Vec<Bytes>, deadline: Instant, forwarded: bool) -> Answers<M> {
        if self.engine.life.is_closing() {
            return Err(ProposeError::Stopped(self.engine.life.reason()));
        }
        let count = requests.len();
        let (group, waiting) = Group::new(requests, deadline, forwarded);
        self.queue.push(group).map_err(|full| {
            if full {
                ProposeError::Overloaded {
                    retry_after: RETRY_AFTER,
                }
            } else {
                ProposeError::Stopped(self.engine.life.reason())
            }
        })?;
        let answers = waiting
            .answer(deadline, || self.engine.leader() != Leader::Unknown)
            .await?;
        if answers.len() == count {
            Ok(answers)
        } else {
            Err(ProposeError::OutcomeUnknown {
                why: format!("{count} requests got {} answers", answers.len()),
            })
        }
    }
}

/// Works the queue off until the node stops.
async fn run<M: Machine>(engine: Arc<Engine<M>>, mut waiting: Waiting<M>) {
    let (requests, bytes) = (engine.config.batch_requests, engine.config.batch_bytes);
    // Here and not each in a task of its own: a command of a single client would wait for two more threads to wake up.
    let mut under_way = FuturesUnordered::new();
    loop {
        tokio::select! {
            groups = waiting.gather(requests, bytes), if under_way.len() < IN_FLIGHT => match groups {
                Some(groups) => under_way.push(deliver::deliver(&engine, groups)),
                None => break,
            },
            Some(()) = under_way.next() => {}
            () = engine.life.stop.cancelled() => break,
        }
    }
    // They end with the node, and say so to those who wait.
    while under_way.next().await.is_some() {}
}

/// Batches under way at once: the next gathers, one is on the wire, one is being synced.
const IN_FLIGHT: usize = 2;
