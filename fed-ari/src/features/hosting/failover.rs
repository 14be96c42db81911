//! Ends service legs to and from a server that has failed. No BYE will come, so callers would wait in silence.

use std::{collections::BTreeSet, io::ErrorKind, time::Duration};

use fed_core::{
    ids::NodeId,
    kinds::{Queue, Schema},
};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::{
    call::Router,
    client::{AriClient, AriError, HangupReason},
    port::MapPort,
    render::trunk,
    sip,
};

const INTERVAL: Duration = Duration::from_millis(250);
const QUORUM_TIMEOUT: Duration = Duration::from_millis(500);
const PROBE_ATTEMPTS: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Idle until a queue exists or a service call crosses a trunk.
pub(super) async fn watch(port: &dyn MapPort, ari: &AriClient, router: &Router) {
    let has_queues = || {
        port.local()
            .view()
            .record_count(Schema::of::<Queue>())
            .is_ok_and(|count| count > 0)
    };
    while !has_queues() && timeout(4 * INTERVAL, router.service_crossed()).await.is_err() {}
    let mut failed = BTreeSet::new();
    loop {
        sleep(INTERVAL).await;
        let suspects = suspects(port).await;
        for recovered in failed.difference(&suspects) {
            router.set_silent(*recovered, false);
        }
        failed.retain(|node| suspects.contains(node));
        let checks = suspects
            .into_iter()
            .map(|node| async move { (node, check(port, ari, router, node).await) });
        for (node, result) in join_all(checks).await {
            match result {
                Ok(true) => failed.extend([node]),
                Ok(false) => {}
                Err(error) => tracing::debug!(%node, %error, "failed to check the service calls of a node"),
            }
        }
    }
}

/// The nodes without a session. Without a quorum sessions prove nothing, so every node is suspect.
async fn suspects(port: &dyn MapPort) -> BTreeSet<NodeId> {
    let quorum = port.linearizable(QUORUM_TIMEOUT).await.is_ok();
    let snapshot = port.local();
    let view = snapshot.view();
    let nodes = view.nodes().unwrap_or_default().into_iter().map(|node| node.value.id);
    nodes
        .filter(|node| *node != port.here() && (!quorum || matches!(view.session_of(*node), Ok(None))))
        .collect()
}

/// Returns whether the server has failed. If only its fed-node is down, its calls continue.
async fn check(port: &dyn MapPort, ari: &AriClient, router: &Router, node: NodeId) -> Result<bool, AriError> {
    if legs(ari, node).await?.is_empty() || is_running(port, node).await {
        return Ok(false);
    }
    if router.set_silent(node, true) {
        tracing::warn!(%node, "another node's Asterisk does not answer SIP; its queue and room callers are moved");
    }
    for leg in legs(ari, node).await? {
        let is_service = ari
            .channel_variable(&leg, "FED_SERVICE_LEG")
            .await?
            .is_some_and(|set| set == "1");
        // A member whom the dead queue still rings would look busy to the next owner.
        if is_service || ari.channel(&leg).await?.is_some_and(|channel| channel.state == "Ring") {
            ari.hangup(&leg, HangupReason::Normal).await?;
        }
    }
    Ok(true)
}

/// A closed port is conclusive: a crashed Asterisk may be back for the next attempt, but without its calls.
async fn is_running(port: &dyn MapPort, node: NodeId) -> bool {
    match sip::probe_node(port, node, PROBE_TIMEOUT).await {
        Ok(true) => true,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => false,
        _ => sip::node_answers(port, node, PROBE_ATTEMPTS - 1, PROBE_TIMEOUT).await,
    }
}

async fn legs(ari: &AriClient, node: NodeId) -> Result<Vec<String>, AriError> {
    let endpoint = ari.endpoint("PJSIP", &trunk(node)).await?;
    Ok(endpoint.map(|endpoint| endpoint.channel_ids).unwrap_or_default())
}
