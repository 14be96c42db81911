//! The queue in front of the batches: bounded, and what waits in it can still be called back.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use bytes::Bytes;
use fed_machine::machine::Machine;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{Answers, RETRY_AFTER};
use crate::base::error::ProposeError;
use crate::protocol::batch;

/// Nobody has looked at it yet.
const QUEUED: u8 = 0;
/// Out of the queue: there is no leader to give it to.
const WAITING: u8 = 1;
const UNDER_WAY: u8 = 2;
const CALLED_BACK: u8 = 3;

/// Whether requests may have been proposed. Decided in one place, so that "certainly not" is certain.
#[derive(Clone)]
pub(crate) struct Fate(Arc<AtomicU8>);

impl Fate {
    fn new() -> Self {
        Self(Arc::new(AtomicU8::new(QUEUED)))
    }

    /// Its turn has come.
    fn taken_out(&self) {
        self.change(QUEUED, WAITING);
    }

    fn change(&self, from: u8, to: u8) -> bool {
        self.0
            .compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }

    /// Before the requests leave; false when they were called back.
    pub(crate) fn set_out(&self) -> bool {
        self.change(WAITING, UNDER_WAY) || self.0.load(Ordering::Acquire) == UNDER_WAY
    }

    /// After an attempt that certainly proposed nothing, when there was no other one.
    pub(crate) fn came_back(&self) {
        // Nothing to do when it was not under way.
        self.change(UNDER_WAY, WAITING);
    }

    /// True when nothing was proposed and nothing will be.
    pub(crate) fn call_back(&self) -> bool {
        self.call_back_unseen() || self.change(WAITING, CALLED_BACK)
    }

    /// The same, only where its turn has not come.
    fn call_back_unseen(&self) -> bool {
        self.change(QUEUED, CALLED_BACK)
    }
}

/// Requests that belong to one call and go into one entry.
pub(crate) struct Group<M: Machine> {
    pub(crate) requests: Vec<Bytes>,
    pub(crate) deadline: Instant,
    /// From another node: not to be sent on to a third.
    pub(crate) forwarded: bool,
    pub(crate) fate: Fate,
    reply: oneshot::Sender<Answers<M>>,
}

/// The caller's end of a group.
pub(crate) struct Pending<M: Machine> {
    fate: Fate,
    answer: oneshot::Receiver<Answers<M>>,
}

impl<M: Machine> Group<M> {
    pub(crate) fn new(requests: Vec<Bytes>, deadline: Instant, forwarded: bool) -> (Self, Pending<M>) {
        let fate = Fate::new();
        let (reply, answer) = oneshot::channel();
        let group = Self {
            requests,
            deadline,
            forwarded,
            fate: fate.clone(),
            reply,
        };
        (group, Pending { fate, answer })
    }

    pub(crate) fn bytes(&self) -> usize {
        let each = |request: &Bytes| request.len() + batch::OVERHEAD;
        self.requests.iter().map(each).sum()
    }

    pub(crate) fn answer(self, answers: Answers<M>) {
        // Whoever asked may have stopped waiting.
        drop(self.reply.send(answers));
    }
}

impl<M: Machine> Pending<M> {
    /// The answer until then. `led` is asked what kept it where nobody got to it: a leader with too much to do, or that there is none.
    pub(crate) async fn answer(self, deadline: Instant, led: impl FnOnce() -> bool) -> Answers<M> {
        let answer = tokio::time::timeout_at(deadline, self.answer).await;
        // A group that is too late is dropped without an answer, and may be so just before the time is up here.
        let late = Instant::now() >= deadline;
        match answer {
            Ok(Ok(answers)) => answers,
            Ok(Err(_)) if !late && self.fate.call_back() => Err(ProposeError::Stopped("it is stopping".to_owned())),
            Ok(Err(_)) if !late => Err(ProposeError::OutcomeUnknown {
                why: "this node stopped during the request".to_owned(),
            }),
            _ if led() && self.fate.call_back_unseen() => Err(ProposeError::Overloaded {
                retry_after: RETRY_AFTER,
            }),
            _ if self.fate.call_back() => Err(ProposeError::NoLeader),
            _ => Err(ProposeError::OutcomeUnknown {
                why: "timed out".to_owned(),
            }),
        }
    }
}

/// Where groups are put in.
pub(crate) struct Queue<M: Machine> {
    groups: mpsc::UnboundedSender<Group<M>>,
    length: Arc<Length>,
    most_requests: usize,
    most_bytes: usize,
}

/// What waits.
#[derive(Default)]
struct Length {
    requests: AtomicUsize,
    bytes: AtomicUsize,
}

impl Length {
    fn add(&self, requests: usize, bytes: usize) -> (usize, usize) {
        (
            self.requests.fetch_add(requests, Ordering::AcqRel) + requests,
            self.bytes.fetch_add(bytes, Ordering::AcqRel) + bytes,
        )
    }

    fn take(&self, requests: usize, bytes: usize) {
        self.requests.fetch_sub(requests, Ordering::AcqRel);
        self.bytes.fetch_sub(bytes, Ordering::AcqRel);
    }
}

/// Where they are taken out.
pub(crate) struct Waiting<M: Machine> {
    groups: mpsc::UnboundedReceiver<Group<M>>,
    length: Arc<Length>,
    left_over: Option<Group<M>>,
}

impl<M: Machine> Queue<M> {
    pub(crate) fn new(most_requests: usize, most_bytes: usize) -> (Self, Waiting<M>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let length = Arc::new(Length::default());
        let queue = Self {
            groups: sender,
            length: length.clone(),
            most_requests,
            most_bytes,
        };
        let waiting = Waiting {
            groups: receiver,
            length,
            left_over: None,
        };
        (queue, waiting)
    }

    /// `Err(true)` when it is full, `Err(false)` when it is closed. What is larger than the queue by itself gets in while nothing else waits:
    /// it would never otherwise.
    pub(crate) fn push(&self, group: Group<M>) -> Result<(), bool> {
        let (count, size) = (group.requests.len(), group.bytes());
        let (requests, bytes) = self.length.add(count, size);
        let others = requests > count;
        if others && (requests > self.most_requests || bytes > self.most_bytes) {
            self.length.take(count, size);
            return Err(true);
        }
        self.groups.send(group).map_err(|_| false)
    }

    /// Requests that wait.
    pub(crate) fn length(&self) -> usize {
        self.length.requests.load(Ordering::Acquire)
    }
}

impl<M: Machine> Waiting<M> {
    /// What waits now, as much as one entry takes; waits for the first.
    pub(crate) async fn gather(&mut self, most_requests: usize, most_bytes: usize) -> Option<Vec<Group<M>>> {
        let first = match self.left_over.take() {
            Some(group) => group,
            None => self.groups.recv().await?,
        };
        let mut requests = first.requests.len();
        let mut bytes = first.bytes();
        let mut groups = vec![first];
        while let Ok(next) = self.groups.try_recv() {
            requests += next.requests.len();
            bytes += next.bytes();
            if requests > most_requests || bytes > most_bytes {
                requests -= next.requests.len();
                bytes -= next.bytes();
                self.left_over = Some(next);
                break;
            }
            groups.push(next);
        }
        self.length.take(requests, bytes);
        groups.iter().for_each(|group| group.fate.taken_out());
        Some(groups)
    }
}
