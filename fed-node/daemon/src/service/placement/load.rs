//! Samples a node's load on request, so an idle node does no work for it.
//!
//! CPU is that of the whole host: the systemd unit hides Asterisk's process, and other programs use up headroom too.

use fed_ari::services::{PeerRequest, Senders};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fed_ari::ami::Action;
use fed_ari::router::Router;
use fed_ari::services::Services;
use fed_core::ids::NodeId;
use fed_node_base::inspection::runs_no_dialplan;
use fed_proto::client as pb;
use procfs::{Current, CurrentSI, KernelStats, Meminfo};
use prost::Message;

const SERVICE: PeerRequest<Bytes, Bytes> = PeerRequest::new("load", Senders::Members);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Above this count, the channels are not listed to check whether any is a call.
const MOST_LISTED: u64 = 100;
pub(super) const MAX_PERIOD: Duration = Duration::from_secs(60);

/// Answers the requests of [`of`].
pub(crate) fn serve(services: &Arc<Services>, router: &Arc<Router>) {
    let shared = (services.clone(), router.clone());
    services.peers.handle_bytes(SERVICE, move |_, body| {
        let (services, router) = shared.clone();
        async move {
            let seconds = u64::decode(body).map_err(|error| error.to_string())?;
            let load = sample(&services, &router, Duration::from_secs(seconds).min(MAX_PERIOD)).await;
            Ok(Bytes::from(load.encode_to_vec()))
        }
    });
}

/// A node's load over the next `period`. Every figure is absent if the node does not answer.
pub(super) async fn of(services: &Services, node: NodeId, period: Duration) -> pb::ServerLoad {
    let request = Bytes::from(period.as_secs().encode_to_vec());
    let reply = services
        .peers
        .request(node, SERVICE.name, request, period + 2 * TIMEOUT)
        .await;
    reply
        .ok()
        .and_then(|body| pb::ServerLoad::decode(body).ok())
        .unwrap_or_default()
}

async fn sample(services: &Services, router: &Router, period: Duration) -> pb::ServerLoad {
    let mut load = pb::ServerLoad::default();
    if !period.is_zero() {
        let (started, calls, before) = (Instant::now(), router.counts().dialled, KernelStats::current().ok());
        // The sampling period.
        tokio::time::sleep(period).await;
        load.calls_per_second = Some((router.counts().dialled - calls) as f64 / started.elapsed().as_secs_f64());
        if let Some((before, after)) = before.zip(KernelStats::current().ok()) {
            let (from, to) = (ticks(&before), ticks(&after));
            let (busy, idle) = (to.0.saturating_sub(from.0), to.1.saturating_sub(from.1));
            load.cpu_percent = (busy + idle > 0).then(|| 100.0 * busy as f64 / (busy + idle) as f64);
            load.cores = u32::try_from(after.cpu_time.len()).ok();
        }
        load.memory_available_mib = Meminfo::current()
            .ok()
            .and_then(|memory| Some(memory.mem_available? >> 20));
    }
    load.channels = tokio::time::timeout(TIMEOUT, channels(services)).await.ok().flatten();
    load
}

/// Busy and idle ticks. Time that the hypervisor took is not available, and so counts as busy.
fn ticks(stats: &KernelStats) -> (u64, u64) {
    let cpu = &stats.total;
    let other: u64 = [cpu.irq, cpu.softirq, cpu.steal].into_iter().flatten().sum();
    (
        cpu.user + cpu.nice + cpu.system + other,
        cpu.idle + cpu.iowait.unwrap_or(0),
    )
}

async fn channels(services: &Services) -> Option<u64> {
    match (services.ami(), &services.ari) {
        (Some(ami), _) => {
            // Despite its name, this counts channels. ARI can only list them all.
            let status = ami.send(Action::new("CoreStatus")).await.ok()?;
            let count = status.get("CoreCurrentCalls").parse().ok()?;
            // The count includes leaked surrogates, which would block a drain. `Status` omits every surrogate, also
            // one that still runs its `h` extension.
            let is_idle = (1..=MOST_LISTED).contains(&count)
                && (ami.list(Action::new("Status")).await).is_ok_and(|listed| listed.is_empty())
                && (ami.command("core show calls").await).is_ok_and(|shown| runs_no_dialplan(&shown));
            Some(if is_idle { 0 } else { count })
        }
        (None, Some(ari)) => Some(ari.channels().await.ok()?.len() as u64),
        (None, None) => None,
    }
}
