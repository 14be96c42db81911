//! Overload control: detects that this node's Asterisk has fallen behind, tells the peers, and limits new calls meanwhile.
//!
//! CPU load is not the signal: Asterisk's SIP and event queues have single threads, which saturate first on a large host.

use crate::metrics::Metric;
use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{HashMap, HashSet},
    future::ready,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use super::{Fault, Recent, Services, publisher::Account};
use crate::client::AriClient;

const SERVICE: PeerRequest<(), ()> = PeerRequest::new("overload", Senders::AllNodes);

/// Answered when the node has no late probe.
const CAUGHT_UP: PeerRequest<(), ()> = PeerRequest::new("overload-end", Senders::AllNodes);

/// How long a peer waits for that answer. The next report makes it ask again; a dead node sends none.
const CATCHING_UP: Duration = Duration::from_secs(3);

/// Asterisk is probed after each such interval with more than one call.
const INTERVAL: Duration = Duration::from_millis(100);

/// A probe that takes longer is late. A call waits in many such queues, so with 100 ms some take seconds to connect.
const LIMIT: Duration = Duration::from_millis(50);

/// How long a report holds: until the next probe would be late.
const HOLD: Duration = Duration::from_millis(300);

/// A probe that takes this long is broken, for example by a firewall, and must not limit calls for ever.
const GIVE_UP: Duration = Duration::from_secs(30);

/// An overloaded server still takes one call of its own in this time, and one from all its peers together.
const SPACING: Duration = Duration::from_millis(200);

/// The calls that pass before that limit applies, so that a short stall refuses none.
const BURST: u32 = 20;

const LOG_EVERY: Duration = Duration::from_secs(60);

pub(crate) struct Overload {
    /// Counts the calls at this server.
    arrivals: watch::Sender<u64>,
    echo: Notify,
    /// Whether the dialplan asks through Stasis. No other call waits for an ARI event.
    uses_stasis: AtomicBool,
    overloaded: Recent<NodeId>,
    /// The nodes with a late probe. On such a host fed-node is slow too, and its next report can miss [`HOLD`].
    late: watch::Sender<HashSet<NodeId>>,
    allowances: Mutex<HashMap<NodeId, Allowance>>,
    logged: Recent<NodeId>,
    reports: AtomicU32,
    refusals: AtomicU64,
}

impl Default for Overload {
    fn default() -> Self {
        Self {
            arrivals: watch::Sender::new(0),
            echo: Notify::new(),
            uses_stasis: AtomicBool::new(false),
            overloaded: Recent::new(HOLD),
            late: watch::Sender::default(),
            allowances: Mutex::default(),
            logged: Recent::new(LOG_EVERY),
            reports: AtomicU32::new(0),
            refusals: AtomicU64::new(0),
        }
    }
}

impl Overload {
    pub(crate) fn call_arrived(&self) {
        self.arrivals.send_modify(|count| *count += 1);
    }

    pub(crate) fn asked_through_stasis(&self) {
        self.uses_stasis.store(true, Relaxed);
    }

    /// Called for each [`PROBE_EVENT`](crate::client::PROBE_EVENT) on the event socket.
    pub(crate) fn event_returned(&self) {
        self.echo.notify_waiters();
    }

    pub(crate) fn report(&self, node: NodeId) {
        self.overloaded.note(node);
    }

    pub(crate) fn is_overloaded(&self, node: NodeId) -> bool {
        self.late.borrow().contains(&node) || self.overloaded.holds(&node)
    }

    /// `None` if the node is marked already.
    fn mark_late(&self, node: NodeId) -> Option<Late<'_>> {
        let is_new = self.late.send_if_modified(|late| late.insert(node));
        is_new.then(|| Late(self, node))
    }
}

/// Keeps a node overloaded until [`HOLD`] after it is dropped.
struct Late<'a>(&'a Overload, NodeId);

impl Drop for Late<'_> {
    fn drop(&mut self) {
        self.0.report(self.1);
        self.0.late.send_if_modified(|late| late.remove(&self.1));
    }
}

/// A token bucket, stored as the time at which it is full again.
struct Allowance(Instant);

impl Allowance {
    fn take(&mut self, spacing: Duration, now: Instant) -> bool {
        let full = self.0.max(now) + spacing;
        let is_allowed = full <= now + spacing * BURST;
        if is_allowed {
            self.0 = full;
        }
        is_allowed
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, ()| {
        let services = Arc::clone(&shared);
        tokio::spawn(async move {
            if let Some(_late) = services.overload.mark_late(from) {
                // An earlier release refuses at once, so that only its reports count.
                let _ = services.peers.ask(from, CAUGHT_UP, &(), CATCHING_UP).await;
            }
        });
        ready(Ok(()))
    });
    let (here, late) = (services.port.here(), services.overload.late.subscribe());
    services.peers.handle(CAUGHT_UP, move |_, ()| {
        let mut late = late.clone();
        async move {
            let _ = timeout(CATCHING_UP, late.wait_for(|late| !late.contains(&here))).await;
            Ok(())
        }
    });
}

/// While calls are frequent, times what they wait for, and reports overload for as long as that is late: a SIP request,
/// and with Stasis an ARI event.
pub(super) async fn run(services: &Arc<Services>, ari: &AriClient, account: &Account<'_>) -> Result<(), Fault> {
    let publisher = account.publisher().await?;
    let probe = || {
        timeout(GIVE_UP, async {
            let echo = services.overload.echo.notified();
            let uses_stasis = services.overload.uses_stasis.load(Relaxed);
            if uses_stasis {
                ari.send_probe_event().await?;
            }
            while publisher.probe().await.is_err() {
                sleep(INTERVAL).await;
            }
            if uses_stasis {
                echo.await;
            }
            Ok::<(), Fault>(())
        })
    };
    let unanswered = |_| format!("Asterisk did not answer a probe within {GIVE_UP:?}");
    // A probe that never works must not pass for overload.
    probe().await.map_err(unanswered)??;
    let mut arrivals = services.overload.arrivals.subscribe();
    loop {
        let before = *arrivals.borrow_and_update();
        arrivals.changed().await?;
        sleep(INTERVAL).await;
        if *arrivals.borrow() < before + 2 {
            continue;
        }
        report_while_late(services, probe()).await.map_err(unanswered)??;
    }
}

async fn report_while_late<T>(services: &Arc<Services>, probe: impl Future<Output = T>) -> T {
    let mut probe = pin!(probe);
    if let Ok(result) = timeout(LIMIT, &mut probe).await {
        return result;
    }
    let _late = services.overload.mark_late(services.port.here());
    loop {
        announce(services);
        if let Ok(result) = timeout(LIMIT, &mut probe).await {
            return result;
        }
    }
}

/// A lost report is not repeated, and an earlier release ignores it.
fn announce(services: &Arc<Services>) {
    let here = services.port.here();
    services.overload.reports.fetch_add(1, Relaxed);
    for node in services.live_nodes().into_iter().filter(|node| *node != here) {
        let services = Arc::clone(services);
        let within = HOLD + 4 * services.port.round_trip(node);
        tokio::spawn(async move { services.peers.ask(node, SERVICE, &(), within).await });
    }
}

impl Services {
    /// Whether an overloaded server, which may be this one, gets one more new call from this node.
    pub(crate) fn admits(&self, node: NodeId) -> bool {
        let (state, now) = (&self.overload, Instant::now());
        let sharers = match node == self.port.here() {
            true => 1,
            false => self.live_nodes().len().saturating_sub(1).max(1) as u32,
        };
        let mut allowances = state.allowances.lock();
        let allowance = allowances.entry(node).or_insert(Allowance(now));
        if allowance.take(SPACING * sharers, now) {
            return true;
        }
        state.refusals.fetch_add(1, Relaxed);
        if !state.logged.holds(&node) {
            state.logged.note(node);
            let record = self.port.local().view().node(node).ok().flatten();
            let name = record.map_or_else(|| node.to_string(), |record| record.value.name);
            tracing::warn!("the Asterisk of {name} is overloaded; refusing new calls that need it with 503");
        }
        false
    }

    /// The metrics of overload control.
    pub fn overload_metrics(&self) -> String {
        let reports = "Checks that found this node's Asterisk behind with SIP requests or events.";
        let refusals = "New calls that this node refused because its own or the callee's server was overloaded.";
        Metric::counter("fed_node_overload_reports", reports).of(self.overload.reports.load(Relaxed))
            + &Metric::counter("fed_node_overload_refusals", refusals).of(self.overload.refusals.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::OnceLock;

    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;
    use crate::{
        call::testing::Office,
        runtime::peers::{PeerError, PeerTransport},
    };

    /// Delivers one node's requests to the other of a pair.
    struct Wire(NodeId, Arc<OnceLock<[Arc<Services>; 2]>>);

    #[async_trait::async_trait]
    impl PeerTransport for Wire {
        async fn request(&self, node: NodeId, service: &str, body: Bytes, _: Duration) -> Result<Bytes, PeerError> {
            let peers = &self.1.get().expect("both nodes")[node.0 as usize - 1].peers;
            peers.answer(self.0, service, body).await
        }
    }

    #[tokio::test]
    async fn an_overload_lasts_until_the_probe_returns_although_the_node_is_too_busy_to_repeat_its_report() {
        let (office, folder) = (Office::new(), tempfile::TempDir::new().expect("a folder"));
        let pair = Arc::new(OnceLock::new());
        let nodes = pair.get_or_init(|| {
            [1, 2].map(NodeId).map(|id| {
                let wire = Box::new(Wire(id, Arc::clone(&pair)));
                Services::new(Arc::new(office.map.port(id)), None, wire, folder.path().into())
            })
        });
        nodes.iter().for_each(serve);
        let views = || nodes.each_ref().map(|node| node.overload.is_overloaded(NodeId(1)));
        let until = async |expected| {
            while views() != [expected; 2] {
                sleep(LIMIT).await;
            }
        };

        let (answer, probe) = oneshot::channel();
        let mut reporting = pin!(report_while_late(&nodes[0], probe));
        tokio::select! {
            _ = &mut reporting => unreachable!("the probe has no answer"),
            () = until(true) => {}
        }
        sleep(2 * HOLD).await;
        assert_eq!(views(), [true; 2]);

        answer.send(()).expect("the probe waits");
        reporting.await.expect("an answer");
        timeout(GIVE_UP, until(false)).await.expect("the overload ends");
    }

    #[test]
    fn an_allowance_passes_a_burst_and_then_one_call_in_each_spacing() {
        let start = Instant::now();
        let mut allowance = Allowance(start);
        let mut passed = |at| (0..100).filter(|_| allowance.take(SPACING, start + at)).count();
        let times = [Duration::ZERO, SPACING / 2, SPACING, SPACING * 4, SPACING * 1_000];
        assert_eq!(times.map(&mut passed), [20, 0, 1, 3, 20]);
    }
}
