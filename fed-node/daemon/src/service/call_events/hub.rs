//! Follows the facts of all nodes while this node has a subscriber, and passes the events on.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fed_ari::services::{Batch, Cursor, PeerError, Services};
use fed_core::ids::NodeId;
use fed_proto::client as pb;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};
use tokio::time::{interval, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::board::{Board, Tag, Tagged, gap};
use crate::service::diagnostics::node_info::unix_ms;

/// Events that wait for a subscriber. One that falls further behind gets a gap.
const BACKLOG: usize = 8_192;
const TICK: Duration = Duration::from_millis(500);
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

impl Hub {
    pub(super) async fn subscribe(
        &self,
        services: &Arc<Services>,
        request: pb::WatchCallsRequest,
    ) -> impl Stream<Item = pb::CallEvent> + use<> {
        let running = self.start(services);
        // The sender outlives the receiver, so this cannot fail.
        let _ = running
            .shared
            .is_complete
            .subscribe()
            .wait_for(|is_complete| *is_complete)
            .await;
        let wanted = (request.user.into_iter().map(Tag::User))
            .chain(request.queue.into_iter().map(Tag::Queue))
            .chain(request.trunk.into_iter().map(Tag::Trunk));
        let wanted = BTreeSet::from_iter(wanted);
        let events = futures::stream::unfold((running.shared.begin(), running), async |(mut own, running)| {
            let event = running.shared.next(&mut own).await;
            Some((event, (own, running)))
        });
        events.filter_map(move |tagged| {
            let is_wanted = wanted.is_empty() || tagged.tags.as_ref().is_none_or(|tags| !tags.is_disjoint(&wanted));
            std::future::ready(is_wanted.then(|| tagged.event.clone()))
        })
    }

    fn start(&self, services: &Arc<Services>) -> Arc<Running> {
        let mut slot = self.0.lock();
        slot.upgrade().unwrap_or_else(|| {
            let shared = Arc::new(Shared::new());
            let task = tokio::spawn(follow(Arc::clone(services), Arc::clone(&shared)));
            let _task = AbortOnDropHandle::new(task);
            let running = Arc::new(Running { shared, _task });
            *slot = Arc::downgrade(&running);
            running
        })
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

    fn begin(&self) -> Subscription {
        let board = self.board.lock();
        (
            board.overview().into_iter().map(Arc::new).collect(),
            self.events.subscribe(),
        )
    }

    async fn next(&self, own: &mut Subscription) -> Arc<Tagged> {
        if let Some(event) = own.0.pop_front() {
            return event;
        }
        own.1.recv().await.unwrap_or_else(|_| {
            *own = self.begin();
            Arc::new(gap(unix_ms(), "", "the events were not read in time"))
        })
    }

    fn update(&self, inputs: impl FnOnce(&mut Board)) {
        let mut board = self.board.lock();
        // There may be no receiver yet.
        board
            .at(unix_ms(), inputs)
            .into_iter()
            .for_each(|event| drop(self.events.send(Arc::new(event))));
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

async fn ask(
    services: &Services,
    node: NodeId,
    cursor: Option<Cursor>,
    pause: Duration,
) -> (NodeId, bool, Result<Batch, PeerError>) {
    if !pause.is_zero() {
        sleep(pause).await;
    }
    (node, cursor.is_some(), services.call_facts_of(node, cursor).await)
}

async fn follow(services: Arc<Services>, shared: Arc<Shared>) {
    let (mut requests, mut ticks) = (FuturesUnordered::new(), interval(TICK));
    let (mut names, mut asked, mut unheard) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                names = servers(&services);
                shared.update(|board| board.tick(&names));
                for node in names.keys().copied().filter(|node| asked.insert(*node)) {
                    unheard.insert(node);
                    requests.push(ask(&services, node, None, Duration::ZERO));
                }
            }
            Some((node, had_cursor, reply)) = requests.next() => {
                unheard.remove(&node);
                match reply {
                    _ if !names.contains_key(&node) => drop(asked.remove(&node)),
                    Ok(Batch { facts, is_snapshot, cursor }) => {
                        requests.push(ask(&services, node, Some(cursor), Duration::ZERO));
                        shared.update(|board| take(board, node, facts, (is_snapshot, had_cursor)));
                    }
                    Err(error) => {
                        let (why, pause) = reason_and_pause(&error);
                        requests.push(ask(&services, node, None, pause));
                        shared.update(|board| board.interrupt(node, &why));
                    }
                }
            }
        }
        if unheard.is_empty() {
            shared
                .is_complete
                .send_if_modified(|is_complete| !std::mem::replace(is_complete, true));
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

fn take(board: &mut Board, node: NodeId, facts: Vec<fed_ari::services::Fact>, (is_snapshot, had_cursor): (bool, bool)) {
    if !is_snapshot {
        return facts.into_iter().for_each(|fact| board.receive(node, fact));
    }
    if had_cursor {
        board.interrupt(node, "it has lost its connection to Asterisk, or was not asked in time");
    }
    board.replace(node, &facts);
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
        let first = hub.subscribe(&services, pb::WatchCallsRequest::default()).await;
        let second = hub.subscribe(&services, pb::WatchCallsRequest::default()).await;
        drop(first);
        assert_ne!(sent_in_a_minute().await, 0);
        drop(second);
        assert_eq!(sent_in_a_minute().await, 0);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_a_gap_and_then_the_calls_in_progress() {
        let (shared, node) = (Shared::new(), NodeId(1));
        let mut reader = shared.begin();
        shared.update(|board| board.receive(node, fact("1-a started ann")));
        for _ in 0..BACKLOG {
            shared.update(|board| board.receive(node, fact("1-a held ann")));
        }
        shared.update(|board| board.receive(node, fact("1-a resumed ann")));
        for expected in ["gap", "ongoing"] {
            assert_eq!(shared.next(&mut reader).await.event.kind, expected);
        }
        shared.update(|board| board.receive(node, fact("1-a ended")));
        assert_eq!(shared.next(&mut reader).await.event.kind, "ended");
    }
}
