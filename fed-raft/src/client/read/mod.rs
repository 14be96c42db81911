//! Reads: what was acknowledged before is seen, or the answer says that it may not be.
//!
//! A linearizable read costs one round with a majority, shared by all reads that wait for it, and nothing on disk. A node asks how far the logs of a
//! majority go ([`majority`]), and waits until it has applied that much. Where that does not do, the leader has its leadership confirmed and says how far
//! it is.

mod majority;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fed_machine::ids::Revision;
use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use proto::read_index_reply::Result as Reply;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use self::majority::{Majority, Newest};
use crate::base::error::ReadError;
use crate::consensus::read_index::NotConfirmed;
use crate::consensus::{Engine, Leader};
use crate::protocol::proto;
use crate::storage::state::{Snapshot, View};
use crate::transport::Lane;

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// Includes every write that any node acknowledged before the read began. Needs a quorum.
    Linearizable,
    /// Waits until the local replica has this revision. Sends no request.
    AtLeast(Revision),
    /// The local replica as it is, which may be stale.
    Local,
}

const PAUSE: Duration = Duration::from_millis(20);
/// Who waits for a read index, and until when.
struct Asking {
    until: Instant,
    wants: Wants,
    /// What a majority has did not do.
    of_leader: bool,
    /// Its place among those who may wait at once.
    _place: OwnedSemaphorePermit,
}

/// What for.
enum Wants {
    /// A reader here: a view that has reached the index.
    View(Reader),
    /// Another node, which has its own view.
    Index(oneshot::Sender<Result<u64, NotConfirmed>>),
}

impl Wants {
    fn is_closed(&self) -> bool {
        match self {
            Self::View(reader) => reader.reply.is_closed(),
            Self::Index(reply) => reply.is_closed(),
        }
    }
}

/// Who reads here, and where it is noted that a majority confirmed the read: what it waits for from then on is this node.
struct Reader {
    reply: oneshot::Sender<Result<Arc<View>, ReadError>>,
    confirmed: Arc<AtomicBool>,
}

/// Serves reads. One task confirms all linearizable reads that wait.
pub(crate) struct Reads<M: Machine> {
    engine: Arc<Engine<M>>,
    asking: mpsc::UnboundedSender<Asking>,
    /// Limits the reads that wait at once, here and for other nodes together.
    places: Arc<Semaphore>,
}

impl<M: Machine> Reads<M> {
    pub(crate) fn start(engine: &Arc<Engine<M>>) -> Arc<Self> {
        let (asking, waiting) = mpsc::unbounded_channel();
        let reads = Arc::new(Self {
            engine: engine.clone(),
            asking,
            places: Arc::new(Semaphore::new(engine.config.queue_requests)),
        });
        engine.life.tasks.spawn(run(reads.clone(), waiting));
        reads
    }

    /// Queues a read.
    fn ask(&self, until: Instant, wants: Wants) -> Result<(), NotQueued> {
        let place = self.places.clone().try_acquire_owned().map_err(|_| NotQueued::Full)?;
        let asking = Asking {
            until,
            wants,
            of_leader: false,
            _place: place,
        };
        self.asking.send(asking).map_err(|_| NotQueued::Stopped)
    }
}

/// Why a read does not wait.
enum NotQueued {
    Full,
    Stopped,
}

/// When to come back to a node where too many reads wait: a round takes a few milliseconds.
const RETRY_AFTER: Duration = Duration::from_millis(50);

impl<M: Machine> Reads<M> {
    pub(crate) async fn read(&self, consistency: Consistency, within: Duration) -> Result<Snapshot, ReadError> {
        let begun = std::time::Instant::now();
        let answer = self.read_until(consistency, Instant::now() + within).await;
        let label = match consistency {
            Consistency::Linearizable => "linearizable",
            Consistency::AtLeast(_) => "at_least",
            Consistency::Local => "local",
        };
        self.engine.metrics.read(begun, label);
        answer
    }

    async fn read_until(&self, consistency: Consistency, until: Instant) -> Result<Snapshot, ReadError> {
        match consistency {
            Consistency::Local => Ok(self.local()),
            #[cfg(feature = "planted-bugs")]
            Consistency::Linearizable if self.reads_wrongly() => Ok(self.local()),
            Consistency::Linearizable => {
                let view = self.confirmed_view(until).await?;
                Ok(Snapshot::new(view, Duration::ZERO, false))
            }
            Consistency::AtLeast(wanted) => {
                let found = self.wait_for(until, |view| view.revision() >= wanted).await?;
                let view = found.ok_or_else(|| ReadError::Behind {
                    wanted,
                    reached: self.engine.state.revision(),
                })?;
                Ok(self.marked(view))
            }
        }
    }

    #[cfg(feature = "planted-bugs")]
    fn reads_wrongly(&self) -> bool {
        use crate::planted;
        let leads = self.engine.leader() == Leader::Here;
        planted::is("local-read")
            || planted::is("stale-cache") && planted::led_lately(self.engine.identity.node.0, leads)
    }

    pub(crate) fn local(&self) -> Snapshot {
        self.marked(self.engine.state.view())
    }

    pub(crate) async fn caught_up(&self, within: Duration) -> Result<Snapshot, ReadError> {
        let committed = self.engine.raft.metrics().borrow_watched().cluster_committed;
        let index = committed.ok_or(ReadError::NoQuorum)?.index;
        let view = self
            .wait_for(Instant::now() + within, |view| view.index() >= index)
            .await?;
        Ok(self.marked(view.ok_or(ReadError::CatchingUp)?))
    }

    fn marked(&self, view: Arc<View>) -> Snapshot {
        let age = self.engine.out_of_touch();
        Snapshot::new(view, age, self.engine.is_too_long(age))
    }

    /// The view that fulfils the condition; `None` when there is none in time.
    async fn wait_for(&self, until: Instant, reached: impl Fn(&View) -> bool) -> Result<Option<Arc<View>>, ReadError> {
        let mut views = self.engine.state.views();
        let waiting = views.wait_for(|view| reached(view));
        tokio::select! {
            found = tokio::time::timeout_at(until, waiting) => match found {
                Ok(Ok(view)) => Ok(Some(view.clone())),
                Ok(Err(_)) => Err(ReadError::Stopped(self.engine.life.reason())),
                Err(_) => Ok(None),
            },
            () = self.engine.life.stop.cancelled() => Err(ReadError::Stopped(self.engine.life.reason())),
        }
    }

    /// A view that holds everything acknowledged before this call.
    async fn confirmed_view(&self, until: Instant) -> Result<Arc<View>, ReadError> {
        let stopped = || ReadError::Stopped(self.engine.life.reason());
        let (reply, answer) = oneshot::channel();
        let confirmed = Arc::new(AtomicBool::new(false));
        let wants = Wants::View(Reader {
            reply,
            confirmed: confirmed.clone(),
        });
        self.ask(until, wants).map_err(|why| match why {
            NotQueued::Stopped => stopped(),
            NotQueued::Full => ReadError::Overloaded {
                retry_after: RETRY_AFTER,
            },
        })?;
        match tokio::time::timeout_at(until, answer).await {
            Ok(Ok(view)) => view,
            Ok(Err(_)) if self.engine.life.stop.is_cancelled() => Err(stopped()),
            // Too late, here or where it waited: whichever noticed first.
            Ok(Err(_)) | Err(_) if confirmed.load(Ordering::Relaxed) => Err(ReadError::CatchingUp),
            Ok(Err(_)) | Err(_) => Err(ReadError::NoQuorum),
        }
    }

    /// A read index for another node that takes this one for the leader: one round for all who ask meanwhile.
    pub(crate) async fn index_for_peer(&self) -> Result<u64, NotConfirmed> {
        if self.engine.leader() != Leader::Here {
            return Err(NotConfirmed::NotLeader);
        }
        let (reply, answer) = oneshot::channel();
        let (until, wants) = (Instant::now() + self.engine.round_timeout(), Wants::Index(reply));
        // Where too many wait, the asker tries again, as it does when another leads.
        let asked = self.ask(until, wants);
        asked.map_err(|_| NotConfirmed::NotLeader)?;
        match tokio::time::timeout_at(until, answer).await {
            Ok(Ok(index)) => index,
            Ok(Err(_)) => Err(NotConfirmed::NotLeader),
            Err(_) => Err(NotConfirmed::NoQuorum),
        }
    }

    /// Whether what a majority has will do for these. The leader knows better what is committed while entries are on their way.
    fn may_ask_others(&self, leader: &Leader, waiting: &[Asking]) -> bool {
        let for_leader = |asked: &Asking| asked.of_leader || matches!(asked.wants, Wants::Index(_));
        let is_calm = || self.engine.state.view().index() == self.engine.newest();
        (*leader != Leader::Here || is_calm()) && !waiting.iter().any(for_leader)
    }

    /// Gives the readers their view where it has what a majority had, or will have at once. The others ask the leader.
    async fn hand_out_newest(&self, newest: Newest, waiting: Vec<Asking>) {
        let until = Instant::now() + newest.patience();
        let reached = self.wait_for(until, |view| view.index() >= newest.index).await;
        let view = reached.ok().flatten().filter(|view| newest.covers(view));
        self.give(view, waiting);
    }

    /// Without a view the leader has to be asked.
    fn give(&self, view: Option<Arc<View>>, waiting: Vec<Asking>) {
        for asked in waiting {
            match (&view, asked) {
                (
                    Some(view),
                    Asking {
                        wants: Wants::View(reader),
                        ..
                    },
                ) => drop(reader.reply.send(Ok(view.clone()))),
                (_, asked) => {
                    // Where nobody takes it any more, the node is stopping.
                    drop(self.asking.send(Asking {
                        of_leader: true,
                        ..asked
                    }));
                }
            }
        }
    }

    /// Gives the readers their view as soon as it has reached the index.
    async fn hand_out(&self, index: u64, readers: Vec<(Instant, Reader)>) {
        for (_, reader) in &readers {
            reader.confirmed.store(true, Ordering::Relaxed);
        }
        let latest = readers.iter().map(|(until, _)| *until).max();
        let until = latest.unwrap_or_else(Instant::now);
        let reached = match self.wait_for(until, |view| view.index() >= index).await {
            Ok(Some(view)) => Ok(view),
            Ok(None) => Err(ReadError::CatchingUp),
            Err(error) => Err(error),
        };
        for (_, reader) in readers {
            // Whoever asked may have stopped waiting.
            drop(reader.reply.send(reached.clone()));
        }
    }

    async fn ask_leader(&self, leader: u64, address: &str) -> Result<u64, NotConfirmed> {
        let mut client = self
            .engine
            .channels
            .client(leader, address, Lane::Client)
            .map_err(|_| NotConfirmed::NotLeader)?;
        let request = self.engine.channels.request(leader, proto::ReadIndexRequest {});
        let within = self.engine.round_timeout() + self.engine.distances.margin(leader);
        let answered = tokio::select! {
            answered = tokio::time::timeout(within, client.read_index(request)) => answered,
            () = self.engine.led_by_another(leader) => return Err(NotConfirmed::NotLeader),
        };
        match answered {
            Ok(Ok(reply)) => match reply.into_inner().result {
                Some(Reply::Index(index)) => Ok(index),
                Some(Reply::NoQuorum(_)) => Err(NotConfirmed::NoQuorum),
                Some(Reply::NotLeader(_)) | None => Err(NotConfirmed::NotLeader),
            },
            Ok(Err(_)) | Err(_) => Err(NotConfirmed::NotLeader),
        }
    }
}

/// Asks for everybody who waits, one round at a time, until the node stops.
async fn run<M: Machine>(reads: Arc<Reads<M>>, mut asking: mpsc::UnboundedReceiver<Asking>) {
    let mut waiting: Vec<Asking> = Vec::new();
    let mut majority = Majority::default();
    loop {
        if waiting.is_empty() {
            let first = tokio::select! {
                first = asking.recv() => first,
                () = reads.engine.life.stop.cancelled() => return,
            };
            let Some(first) = first else { return };
            waiting.push(first);
        }
        while let Ok(next) = asking.try_recv() {
            waiting.push(next);
        }
        // Whoever joins after this line is not covered by the round.
        let leader = reads.engine.leader();
        let ask_others = reads.may_ask_others(&leader, &waiting);
        if ask_others && let Some(newest) = majority.newest(&reads.engine).await {
            reads.engine.metrics.read_rounds.inc();
            let view = reads.engine.state.view();
            if view.index() >= newest.index {
                reads.give(
                    Some(view).filter(|view| newest.covers(view)),
                    std::mem::take(&mut waiting),
                );
            } else {
                let (reads_, waiting) = (reads.clone(), std::mem::take(&mut waiting));
                reads
                    .engine
                    .life
                    .tasks
                    .spawn(async move { reads_.hand_out_newest(newest, waiting).await });
            }
            continue;
        }
        let round = match leader {
            Leader::Here => reads.engine.confirm_leadership().await,
            Leader::There { id, address } => reads.ask_leader(id, &address).await,
            Leader::Unknown => Err(NotConfirmed::NotLeader),
        };
        match round {
            Ok(index) => {
                reads.engine.metrics.read_rounds.inc();
                answer(&reads, index, waiting.drain(..));
            }
            Err(why) => {
                // Another node asks elsewhere; readers here wait for the next leader.
                for asked in waiting.extract_if(.., |asked| matches!(asked.wants, Wants::Index(_))) {
                    if let Wants::Index(reply) = asked.wants {
                        let _ = reply.send(Err(why));
                    }
                }
                let now = Instant::now();
                waiting.retain(|asked| asked.until > now && !asked.wants.is_closed());
                tokio::select! {
                    () = reads.engine.leader_changed(PAUSE) => {}
                    () = reads.engine.life.stop.cancelled() => return,
                }
            }
        }
    }
}

/// Answers who was covered by the round. Readers whose view is not there yet are waited for beside the next round.
fn answer<M: Machine>(reads: &Arc<Reads<M>>, index: u64, covered: impl Iterator<Item = Asking>) {
    let mut readers = Vec::new();
    for Asking {
        until, wants, _place, ..
    } in covered
    {
        match wants {
            Wants::View(reader) => readers.push((until, reader)),
            // The other node may have stopped waiting.
            Wants::Index(reply) => drop(reply.send(Ok(index))),
        }
    }
    if readers.is_empty() {
        return;
    }
    let view = reads.engine.state.view();
    if view.index() >= index {
        for (_, reader) in readers {
            drop(reader.reply.send(Ok(view.clone())));
        }
    } else {
        let reads_ = reads.clone();
        reads
            .engine
            .life
            .tasks
            .spawn(async move { reads_.hand_out(index, readers).await });
    }
}
