//! Cancels and reroutes calls that were sent where they cannot be answered.
//!
//! There are three triggers: a phone has moved, a node's session has ended, or a node does not answer SIP.

mod control;
mod legs;
mod moved;
mod unreachable;

use std::{sync::Arc, time::Duration};

use fed_core::ids::{DeviceId, NodeId};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::backend::backends;
use crate::{call::Router, client::AriClient, port::MapPort};

/// Calls sent to one node within this time share one check.
const COALESCE: Duration = Duration::from_millis(200);

pub(crate) enum Trigger {
    /// The device's contact at this node was superseded.
    Moved(DeviceId),
    SessionEnded(NodeId),
    /// Calls were sent to the node, which may turn out not to answer.
    CallsSent(NodeId),
}

/// Handles triggers concurrently until dropped.
pub(super) async fn reroute(
    client: AriClient,
    port: Arc<dyn MapPort>,
    router: Arc<Router>,
    mut triggers: mpsc::UnboundedReceiver<Trigger>,
) {
    // The probes of an earlier bridge on this router have stopped.
    router.forget_silent();
    let (mut tasks, mut next_check) = (JoinSet::new(), Instant::now());
    loop {
        let sent = async {
            sleep_until(next_check).await;
            router.sent_beyond().await
        };
        let fired = tokio::select! {
            Some(trigger) = triggers.recv() => vec![trigger],
            nodes = sent => {
                next_check = Instant::now() + COALESCE;
                nodes.into_iter().map(Trigger::CallsSent).collect()
            }
        };
        for trigger in fired {
            let (backends, port, router) = (backends(&client), Arc::clone(&port), Arc::clone(&router));
            tasks.spawn(async move {
                match trigger {
                    Trigger::Moved(device) => {
                        let mut scans = Vec::new();
                        for backend in &backends {
                            scans.push(moved::reroute(&**backend, &*port, &router, &device));
                        }
                        futures::future::join_all(scans).await;
                    }
                    Trigger::SessionEnded(node) => {
                        unreachable::session_ended(&*backends[0], &*port, &router, node).await
                    }
                    Trigger::CallsSent(node) => unreachable::probe(&*backends[0], &*port, &router, node).await,
                }
            });
        }
        while tasks.try_join_next().is_some() {}
    }
}
