//! Follows the facts of all nodes while this node has a subscriber, and passes the events on.
//!
//! Readers that begin in the present share one board. A reader that resumes has its own.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fed_ari::services::{Batch, Cursor, Past, PeerError, Services};
use fed_core::ids::NodeId;
use fed_proto::client as pb;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};
use tokio::time::{interval, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::board::Board;
use super::call::{Tag, Tagged};
use super::position::{Place, Position};
use super::replay::{Replay, clock_at};
use crate::service::diagnostics::node_info::unix_ms;

/// Events that wait for a subscriber. One that falls further behind gets a gap.
const BACKLOG: usize = 8_192;
/// Missed facts that are replayed at a time, once the reader has room for their events.
const PORTION: usize = 200;
const TICK: Duration = Duration::from_millis(500);
/// Keeps the id of a reader current whose filter passes nothing.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// Before a node is asked again that has not answered.
const RETRY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(in crate::service) struct Hub(Mutex<Weak<Running>>);

/// Lasts as long as any subscription.
struct Running {
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    /// Held while events are sent, so that a subscription begins exactly after its overview.
    board: Mutex<Board>,
    events: broadcast::Sender<Arc<Tagged>>,
    /// Whether each node has answered or failed once.
    is_complete: watch::Sender<bool>,
}

type Subscription = (VecDeque<Arc<Tagged>>, broadcast::Receiver<Arc<Tagged>>);
/// A reader's position, and whether it was in an overview there.
type Resumed = Option<(Position, bool)>;

impl Hub {
    pub(super) async fn subscribe(
        &self,
        services: &Arc<Services>,
        request: pb::WatchCallsRequest,
        after: Resumed,
    ) -> impl Stream<Item = pb::CallEvent> + use<> {
        let own = Arc::new(Shared::new());
        let (resumed, running) = match after {
            Some(_) => (Some(own.events.subscribe()), Running::start(services, own, after)),
            None => (None, self.join(|| Running::start(services, own, None))),
        };
        // The sender outlives the receiver, so this cannot fail.
        let _ = running.shared.is_complete.subscribe().wait_for(|is| *is).await;
        let subscription = resumed.map_or_else(|| running.shared.begin(None), |events| (VecDeque::new(), events));
        let wanted = (request.user.into_iter().map(Tag::User))
            .chain(request.queue.into_iter().map(Tag::Queue))
            .chain(request.trunk.into_iter().map(Tag::Trunk));
        let wanted = BTreeSet::from_iter(wanted);
        let events = futures::stream::unfold((subscription, running), async |(mut own, running)| {
            let event = running.shared.next(&mut own).await;
            Some((event, (own, running)))
        });
        events.filter_map(move |tagged| {
            let is_wanted = match &tagged.tags {
                Some(tags) => wanted.is_empty() || !tags.is_disjoint(&wanted),
                None => request.progress || tagged.event.kind != "progress",
            };
            std::future::ready(is_wanted.then(|| tagged.event.clone()))
        })
    }

    fn join(&self, start: impl FnOnce() -> Arc<Running>) -> Arc<Running> {
        let mut slot = self.0.lock();
        let running = slot.upgrade().unwrap_or_else(start);
        *slot = Arc::downgrade(&running);
        running
    }
}

impl Running {
    fn start(services: &Arc<Services>, shared: Arc<Shared>, after: Resumed) -> Arc<Self> {
        let _task = AbortOnDropHandle::new(tokio::spawn(follow(Arc::clone(services), Arc::clone(&shared), after)));
        Arc::new(Self { shared, _task })
    }
}

impl Shared {
    fn new() -> Self {
        Self {
            board: Mutex::default(),
            events: broadcast::Sender::new(BACKLOG),
            is_complete: watch::Sender::new(false),
        }
    }

    fn begin(&self, missed: Option<&str>) -> Subscription {
        let board = self.board.lock();
        let overview = board.overview(missed).into_iter().map(Arc::new);
        (overview.collect(), self.events.subscribe())
    }

    async fn next(&self, own: &mut Subscription) -> Arc<Tagged> {
        loop {
            if let Some(event) = own.0.pop_front() {
                return event;
            }
            match own.1.recv().await {
                Ok(event) => return event,
                Err(_) => *own = self.begin(Some("the events were not read in time")),
            }
        }
    }

    fn update<T: Default>(&self, inputs: impl FnOnce(&mut Board) -> T) -> T {
        let (mut board, mut result) = (self.board.lock(), T::default());
        self.send(board.at(unix_ms(), |board| result = inputs(board)));
        result
    }

    fn send(&self, events: impl IntoIterator<Item = Tagged>) {
        // There may be no receiver yet.
        (events.into_iter()).for_each(|event| drop(self.events.send(Arc::new(event))));
    }
}

/// The name of each node that has an Asterisk.
fn servers(services: &Services) -> BTreeMap<NodeId, String> {
    let nodes = services
        .port
        .local()
        .view()
        .nodes()
        .unwrap_or_default()
        .into_iter()
        .map(|node| node.value);
    nodes
        .filter(|node| node.asterisk_version.is_some())
        .map(|node| (node.id, node.name))
        .collect()
}

enum Reply {
    /// The facts from this number on.
    Next(u64, Batch),
    Past(Past),
}

/// Without a cursor, asks for the node's present calls.
async fn ask(
    services: &Services,
    node: NodeId,
    cursor: Option<Cursor>,
    pause: Duration,
) -> (NodeId, Result<Reply, PeerError>) {
    if !pause.is_zero() {
        sleep(pause).await;
    }
    let reply = match cursor.as_ref().map(|cursor| cursor.next) {
        Some(first) => (services.call_facts_of(node, cursor).await).map(|batch| Reply::Next(first, batch)),
        None => services.call_past_of(node, None).await.map(Reply::Past),
    };
    (node, reply)
}

/// Brings the board to the present, and sends a reader that resumes what it has missed. Returns each node's cursor.
async fn catch_up(services: &Services, shared: &Shared, after: Resumed) -> BTreeMap<NodeId, Option<Cursor>> {
    let (names, is_resumed) = (servers(services), after.is_some());
    let (mut position, was_in_overview) = after.unwrap_or_default();
    // Every id repeats the places. One of a former node is enough to cause the gap.
    let mut has_former = false;
    (position.0).retain(|node, _| names.contains_key(node) || !std::mem::replace(&mut has_former, true));
    let read = async |node: &NodeId| {
        let cursor = position.0.get(node).map(Place::first);
        let (asked_ms, reply) = (unix_ms(), services.call_past_of(*node, cursor).await);
        (*node, reply, (asked_ms, unix_ms()))
    };
    let (mut pasts, mut failures) = (BTreeMap::new(), Vec::new());
    let (replies, now_ms) = (join_all(names.keys().map(read)).await, unix_ms());
    for (node, reply, exchange) in replies {
        match reply {
            Ok(mut past) => {
                past.now_ms = clock_at(past.now_ms, exchange, now_ms);
                pasts.insert(node, past);
            }
            Err(error) => failures.push((node, reason_and_pause(&error).0)),
        }
    }
    let mut replay = Replay::default();
    let gaps = shared.board.lock().at(unix_ms(), |board| {
        board.tick(&names);
        replay = Replay::begin(board, position, pasts);
        failures.iter().for_each(|(node, why)| board.interrupt(*node, why));
    });
    // An overview has them too.
    let needs_overview = is_resumed && (was_in_overview || !replay.lost.is_empty());
    shared.send(gaps.into_iter().filter(|_| !needs_overview));
    if is_resumed {
        shared.is_complete.send_replace(true);
    }
    let mut missed = std::mem::take(&mut replay.missed).into_iter();
    while missed.len() > 0 {
        shared.update(|board| missed.by_ref().take(PORTION).for_each(|fact| board.receive(fact)));
        tokio::task::yield_now().await;
        while shared.events.len() > BACKLOG / 2 {
            sleep(TICK / 10).await;
        }
    }
    let lost = Vec::from_iter(
        replay
            .lost
            .iter()
            .map(|id| names.get(id).map_or("a former node", String::as_str)),
    );
    let why = format!("the stream cannot be resumed for {}", lost.join(", "));
    let mut board = shared.board.lock();
    replay.finish(&mut board);
    match needs_overview {
        true => shared.send(board.overview((!lost.is_empty()).then_some(why.as_str()))),
        false => shared.send([board.progress()]),
    }
    shared.is_complete.send_replace(true);
    names
        .into_keys()
        .map(|node| (node, replay.ends.remove(&node)))
        .collect()
}

async fn follow(services: Arc<Services>, shared: Arc<Shared>, after: Resumed) {
    let cursors = catch_up(&services, &shared, after).await;
    let (mut names, mut asked) = (servers(&services), BTreeSet::from_iter(cursors.keys().copied()));
    let first = |(node, cursor): (NodeId, Option<Cursor>)| {
        let pause = if cursor.is_some() { Duration::ZERO } else { RETRY };
        ask(&services, node, cursor, pause)
    };
    let mut requests = FuturesUnordered::from_iter(cursors.into_iter().map(first));
    let (mut ticks, mut progress) = (interval(TICK), interval(PROGRESS_EVERY));
    progress.reset();
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                names = servers(&services);
                shared.update(|board| board.tick(&names));
                for node in names.keys().copied().filter(|node| asked.insert(*node)) {
                    requests.push(ask(&services, node, None, Duration::ZERO));
                }
            }
            _ = progress.tick() => {
                let board = shared.board.lock();
                shared.send([board.progress()]);
            }
            Some((node, reply)) = requests.next() => match names.contains_key(&node) {
                false => drop(asked.remove(&node)),
                true => {
                    let (cursor, pause) = shared.update(|board| take(board, node, reply));
                    requests.push(ask(&services, node, cursor, pause));
                }
            }
        }
    }
}

fn reason_and_pause(error: &PeerError) -> (String, Duration) {
    match error {
        PeerError::Unsupported => (
            "it is starting, or runs a version without call events".to_owned(),
            4 * RETRY,
        ),
        PeerError::Unreachable(_) => ("it does not answer".to_owned(), RETRY),
        error => (error.to_string(), RETRY),
    }
}

/// Returns the cursor and the pause for the next request.
fn take(board: &mut Board, node: NodeId, reply: Result<Reply, PeerError>) -> (Option<Cursor>, Duration) {
    let cursor = match reply {
        Ok(Reply::Next(_, batch)) if batch.is_snapshot => {
            board.interrupt(node, "it has lost its connection to Asterisk, or was not asked in time");
            None
        }
        Ok(Reply::Next(first, batch)) => {
            (first..=u64::MAX)
                .zip(batch.facts)
                .for_each(|(number, fact)| board.receive((node, number, fact)));
            Some(batch.cursor)
        }
        Ok(Reply::Past(past)) => {
            let facts = past.facts.into_iter().rev().map(|(_, fact)| fact);
            board.replace(node, facts.collect(), past.end.clone());
            Some(past.end)
        }
        Err(error) => {
            let (why, pause) = reason_and_pause(&error);
            board.interrupt(node, &why);
            return (None, pause);
        }
    };
    (cursor, Duration::ZERO)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use bytes::Bytes;
    use fed_ari::port::memory::MemoryMap;
    use fed_ari::services::PeerTransport;
    use fed_core::command::{Command, Expect};
    use fed_core::records::{Node, NodeState};

    use super::super::board_tests::fact;
    use super::*;

    struct Counting(Arc<AtomicUsize>);

    #[async_trait::async_trait]
    impl PeerTransport for Counting {
        async fn request(&self, _: NodeId, _: &str, _: Bytes, _: Duration) -> Result<Bytes, PeerError> {
            self.0.fetch_add(1, Relaxed);
            Err(PeerError::Unsupported)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn other_nodes_are_asked_only_while_there_is_a_subscriber() {
        let (map, sent, folder) = (
            MemoryMap::new(),
            Arc::new(AtomicUsize::new(0)),
            tempfile::tempdir().unwrap(),
        );
        let node = Node {
            id: NodeId(2),
            name: "far".to_owned(),
            peer_address: "192.0.2.2:7401".to_owned(),
            client_address: "192.0.2.2:7400".to_owned(),
            sip_address: "192.0.2.2:5060".to_owned(),
            asterisk_version: Some("22.10.1".to_owned()),
            capabilities: Vec::new(),
            state: NodeState::Up,
            weight: 100,
            zone: None,
        };
        map.apply(Command::PutNode {
            node,
            expect: Expect::Any,
        });
        let transport = Box::new(Counting(Arc::clone(&sent)));
        let services = Services::new(Arc::new(map.port(NodeId(1))), None, transport, folder.path().into());
        let sent_in_a_minute = async || {
            sent.store(0, Relaxed);
            sleep(Duration::from_secs(60)).await;
            sent.load(Relaxed)
        };

        let hub = Hub::default();
        let first = hub.subscribe(&services, pb::WatchCallsRequest::default(), None).await;
        let second = hub.subscribe(&services, pb::WatchCallsRequest::default(), None).await;
        drop(first);
        assert_ne!(sent_in_a_minute().await, 0);
        drop(second);
        assert_eq!(sent_in_a_minute().await, 0);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_a_gap_and_then_the_calls_in_progress() {
        let (shared, node) = (Shared::new(), NodeId(1));
        let mut reader = shared.begin(None);
        assert_eq!(shared.next(&mut reader).await.event.kind, "progress");
        shared.update(|board| board.receive((node, 0, fact("1-a started ann"))));
        for _ in 0..BACKLOG {
            shared.update(|board| board.receive((node, 0, fact("1-a held ann"))));
        }
        shared.update(|board| board.receive((node, 0, fact("1-a resumed ann"))));
        for expected in ["gap", "ongoing", "progress"] {
            assert_eq!(shared.next(&mut reader).await.event.kind, expected);
        }
        shared.update(|board| board.receive((node, 0, fact("1-a ended"))));
        assert_eq!(shared.next(&mut reader).await.event.kind, "ended");
    }
}
