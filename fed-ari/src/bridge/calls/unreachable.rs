//! Reroutes calls to a node that has died or does not answer SIP. The caller would otherwise hear silence for 30 s.

use std::{collections::HashSet, time::Duration};

use fed_core::ids::NodeId;
use tokio::time::sleep;

use crate::{bridge::backend::CallControl, call::Router, client::Channel, port::MapPort, sip};

/// Delays before each scan after a session has ended. Some calls were routed just before that was known.
const SCAN_DELAYS_MS: [u64; 4] = [0, 100, 200, 400];

/// Most phones ring within this time. A leg that is silent for longer triggers a probe.
const RINGING: Duration = Duration::from_secs(1);

const PROBE_ATTEMPTS: usize = 4;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Cancels legs that two scans find silent. Other calls continue, because the node's Asterisk may still be running.
pub(super) async fn session_ended(control: &dyn CallControl, port: &dyn MapPort, router: &Router, node: NodeId) {
    let mut seen = HashSet::new();
    for delay in SCAN_DELAYS_MS {
        sleep(Duration::from_millis(delay)).await;
        if !matches!(port.local().view().session_of(node), Ok(None)) {
            return;
        }
        let mut silent = silent_legs(control, router, node).await;
        silent.retain(|leg| !seen.insert(leg.id.clone()));
        cancel(control, router, node, silent).await;
    }
}

/// Cancels silent legs if the node's Asterisk fails an OPTIONS probe, and routes no calls there until it answers.
pub(super) async fn probe(control: &dyn CallControl, port: &dyn MapPort, router: &Router, node: NodeId) {
    let answers = || sip::node_answers(port, node, PROBE_ATTEMPTS, PROBE_TIMEOUT);
    sleep(RINGING).await;
    if silent_legs(control, router, node).await.is_empty() || (!router.silent().contains(&node) && answers().await) {
        return;
    }
    let first = router.set_silent(node, true);
    if first {
        tracing::warn!(%node, "another node's Asterisk does not answer SIP and gets no calls; run `fed-node doctor`");
    }
    cancel(control, router, node, silent_legs(control, router, node).await).await;
    if first {
        while !answers().await {
            sleep(PROBE_INTERVAL).await;
        }
        router.set_silent(node, false);
        tracing::info!(%node, "another node's Asterisk answers SIP again");
    }
}

async fn silent_legs(control: &dyn CallControl, router: &Router, node: NodeId) -> Vec<Channel> {
    let legs = control.silent_legs(router, node).await;
    legs.inspect_err(|error| tracing::debug!(%node, %error, "failed to list calls to a node"))
        .unwrap_or_default()
}

async fn cancel(control: &dyn CallControl, router: &Router, node: NodeId, silent: Vec<Channel>) {
    for leg in silent {
        match control.cancel(router, &leg).await {
            Ok(()) => tracing::debug!(%node, leg = leg.id, "rerouted a call to an unreachable node"),
            Err(error) => tracing::debug!(%node, leg = leg.id, %error, "failed to reroute a call"),
        }
    }
}
