//! Overload control: detects that this node's Asterisk has fallen behind, tells the peers, and limits new calls meanwhile.
//!
//! CPU load is not the signal: Asterisk's SIP and event queues have single threads, which saturate first on a large host.

use crate::metrics::Metric;
use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::HashMap,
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
        self.overloaded.holds(&node)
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
        shared.overload.report(from);
        ready(Ok(()))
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
        let mut probe = pin!(probe());
        let result = loop {
            match timeout(LIMIT, &mut probe).await {
                Ok(result) => break result,
                Err(_) => announce(services),
            }
        };
        result.map_err(unanswered)??;
    }
}

/// A lost report is not repeated, and an earlier release ignores it.
fn announce(services: &Arc<Services>) {
    let here = services.port.here();
    services.overload.report(here);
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
    use super::*;

    #[test]
    fn an_allowance_passes_a_burst_and_then_one_call_in_each_spacing() {
        let start = Instant::now();
        let mut allowance = Allowance(start);
        let mut passed = |at| (0..100).filter(|_| allowance.take(SPACING, start + at)).count();
        let times = [Duration::ZERO, SPACING / 2, SPACING, SPACING * 4, SPACING * 1_000];
        assert_eq!(times.map(&mut passed), [20, 0, 1, 3, 20]);
    }
}
