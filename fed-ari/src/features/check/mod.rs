//! `fed-node check calls`: test calls between the servers, and a bridge, a sound, a queue and a mailbox at each.
//!
//! The node that is asked coordinates. Test calls take the path of a call to a service, so they need no dialplan of
//! their own. They have no party and no call record.

mod call;
mod local;
mod phone;
mod report;
mod trunks;

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use fed_core::{
    ids::{NodeId, Revision},
    records::Node,
    services::CAPABILITY,
};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

pub(super) use self::call::is_test;
use self::{
    call::{Measured, Placed},
    local::Tried,
};
pub use self::{
    report::{CallCheck, CheckedCall, CheckedServer, Problem},
    trunks::check_trunks,
};
use crate::{
    call::{Feature, Result, Router, entry},
    digest::random_hex,
    features::findings::Query,
    runtime::{
        Services,
        peers::{PeerError, PeerRequest, Senders},
    },
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-check/caller", call::caller),
    entry!("fed-check/here", call::callee),
    entry!("fed-check/local", local::run),
    entry!("fed-check/callee", local::callee),
    entry!("fed-check/phone", phone::answered),
    entry!("fed-check/echo", phone::echo).unprivileged(),
])
.with_task(|services, router| {
    serve(&services, &router);
    Box::pin(std::future::ready(()))
});

/// Waits until Asterisk has the map up to a revision. Replies whether the node can take part.
const READY: PeerRequest<Revision, Readiness> = PeerRequest::new("check-ready", Senders::Members);
/// Calls a node. The text is the id of the test.
const PLACE: PeerRequest<(NodeId, String), Placed> = PeerRequest::new("check-place", Senders::Members);
/// What the called end of a test has measured; `None` if the call did not arrive.
const ANSWERED: PeerRequest<String, Option<Measured>> = PeerRequest::new("check-answered", Senders::Members);
/// The administrator's endpoint that matches a node's address, and so may have taken a call that did not arrive.
const INTERCEPTOR: PeerRequest<NodeId, Option<String>> = PeerRequest::new("check-interceptor", Senders::Members);
const LOCAL: PeerRequest<(), Tried> = PeerRequest::new("check-local", Senders::Members);
const LAST: PeerRequest<(), Option<CallCheck>> = PeerRequest::new("check-last", Senders::Members);

/// Each server calls at most this many others, so the time and the load do not grow with the federation.
const PARTNERS: usize = 5;
const READY_WITHIN: Duration = Duration::from_secs(3);
/// For a server that is connected, and provisions under load.
const PROVISIONED_WITHIN: Duration = Duration::from_secs(15);
/// Above the limits of the tests themselves.
const TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
enum Readiness {
    Ready,
    WithoutAsterisk,
    WithoutAri,
    Disconnected,
    Behind,
}

#[derive(Default)]
struct Checks {
    running: tokio::sync::Mutex<()>,
    last: Mutex<Option<CallCheck>>,
}

fn serve(services: &Arc<Services>, router: &Arc<Router>) {
    let [a, b, c, d, e, f, g] = [(); 7].map(|()| Arc::clone(services));
    let (peers, router) = (&services.peers, Arc::clone(router));
    peers.handle(READY, move |_, revision| {
        let services = Arc::clone(&a);
        async move { Ok(readiness(&services, revision).await) }
    });
    peers.handle(PLACE, move |_, (node, id): (NodeId, String)| {
        let (services, router) = (Arc::clone(&b), Arc::clone(&router));
        async move {
            call::place(&services, &router, node, &id)
                .await
                .map_err(|why| why.to_string())
        }
    });
    peers.handle(ANSWERED, move |_, id: String| {
        let services = Arc::clone(&c);
        async move { Ok(call::answered(&services, &id).await) }
    });
    peers.handle(INTERCEPTOR, move |_, node| std::future::ready(Ok(f.interceptor(node))));
    // In a task of its own, so that it cleans up also if the request is dropped.
    peers.handle(LOCAL, move |_, ()| {
        let task = tokio::spawn(local::try_services(Arc::clone(&d)));
        async move {
            task.await
                .map_err(|why| why.to_string())?
                .map_err(|why| why.to_string())
        }
    });
    peers.handle(phone::RING, move |_, device| {
        let services = Arc::clone(&g);
        async move { phone::ring(&services, &device).await.map_err(|why| why.to_string()) }
    });
    peers.handle(LAST, move |_, ()| {
        std::future::ready(Ok(e.state::<Checks>().last.lock().clone()))
    });
}

async fn readiness(services: &Services, revision: Revision) -> Readiness {
    let own = || Some(services.port.local().view().node(services.port.here()).ok()??.value);
    if services.ari.is_none() {
        let has_asterisk = own().is_some_and(|own| own.asterisk_version.is_some());
        return if has_asterisk {
            Readiness::WithoutAri
        } else {
            Readiness::WithoutAsterisk
        };
    }
    let is_listed = || own().is_some_and(|own| own.capabilities.iter().any(|name| name == CAPABILITY));
    let provisioned = async {
        while !services.knows_calls() || services.is_behind(revision) || !is_listed() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    // The calls show whether a missing capability matters. One that overtakes its trunk would blame an ACL.
    let _ = timeout(READY_WITHIN, provisioned).await;
    let deadline = Instant::now() + PROVISIONED_WITHIN;
    while services.knows_calls() && services.is_behind(revision) && Instant::now() < deadline {
        sleep(Duration::from_millis(50)).await;
    }
    match (services.knows_calls(), services.is_behind(revision)) {
        (true, false) => Readiness::Ready,
        (true, true) => Readiness::Behind,
        (false, _) => Readiness::Disconnected,
    }
}

/// The callers and callees among `count` servers, by position: all pairs of a few, and otherwise a ring.
fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(move |from| (1..count.min(PARTNERS + 1)).map(move |step| (from, (from + step) % count)))
}

impl Services {
    /// Tests the servers with these names, or all. One check at a time runs at a node.
    ///
    /// # Errors
    /// If a name is unknown, or the map cannot be read.
    #[doc(hidden)]
    pub async fn check_calls(&self, names: &[String]) -> std::result::Result<CallCheck, String> {
        self.require_real_asterisk()?;
        let checks = self.state::<Checks>();
        let _running = checks
            .running
            .try_lock()
            .map_err(|_| "another check is running; try again in 15 s")?;
        let check = self.run_check(names).await.map_err(|why| why.to_string())?;
        if names.is_empty() {
            // A reader may fetch it.
            let mut last = check.clone();
            last.problems.iter_mut().for_each(|problem| problem.quote.clear());
            *checks.last.lock() = Some(last);
        }
        Ok(check)
    }

    /// The newest check of all servers that a running member remembers.
    #[doc(hidden)]
    pub async fn last_call_check(&self) -> Option<CallCheck> {
        let asked = self
            .members()
            .into_iter()
            .map(|node| self.peers.ask(node, LAST, &(), READY_WITHIN));
        join_all(asked)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .max_by_key(|check| check.unix_ms)
    }

    /// The nodes with these names, or all, and the last revision that has changed any node.
    fn nodes_named(&self, names: &[String]) -> Result<(Vec<Node>, Revision)> {
        let records = self.port.local().view().nodes()?;
        if let Some(unknown) = names
            .iter()
            .find(|name| records.iter().all(|of| of.value.name != **name))
        {
            return Err(format!("there is no node {unknown:?}; see `fed-node node list`").into());
        }
        let revision = records.iter().map(|record| record.modified).max().unwrap_or_default();
        let nodes = records.into_iter().map(|record| record.value);
        let nodes = nodes.filter(|node| names.is_empty() || names.contains(&node.name));
        Ok((nodes.collect(), revision))
    }

    /// Waits until each Asterisk has the trunks of all nodes. A new node changes its record while it gets ready.
    async fn wait_until_ready(
        &self,
        names: &[String],
    ) -> Result<Vec<(Node, std::result::Result<Readiness, PeerError>)>> {
        let mut is_repeated = false;
        loop {
            let (nodes, revision) = self.nodes_named(names)?;
            let live = self.live_nodes();
            let ask = |node: &Node| {
                let provisioning = if live.contains(&node.id) {
                    PROVISIONED_WITHIN
                } else {
                    Duration::ZERO
                };
                self.peers
                    .ask(node.id, READY, &revision, 2 * READY_WITHIN + provisioning)
            };
            let states = join_all(nodes.iter().map(ask)).await;
            if std::mem::replace(&mut is_repeated, true) || self.nodes_named(names)?.1 == revision {
                return Ok(nodes.into_iter().zip(states).collect());
            }
        }
    }

    async fn run_check(&self, names: &[String]) -> Result<CallCheck> {
        let (nodes, begun) = (self.wait_until_ready(names).await?, Instant::now());
        let (mut check, mut ready) = (CallCheck::default(), Vec::new());
        for (node, readiness) in &nodes {
            match readiness {
                Ok(Readiness::Ready) => ready.push(node),
                other => check.add_absent(node, other),
            }
        }
        let pairs = Vec::from_iter(pairs(ready.len()).map(|(from, to)| (ready[from], ready[to])));
        let (calls, tried) = tokio::join!(
            join_all(pairs.iter().map(|(from, to)| self.test_call(from.id, to.id))),
            join_all(ready.iter().map(|node| self.peers.ask(node.id, LOCAL, &(), TIMEOUT))),
        );
        ready
            .iter()
            .zip(tried)
            .for_each(|(node, tried)| check.add_server(node, tried));
        for ((from, to), call) in pairs.iter().zip(calls) {
            let interceptor = match call {
                // An earlier release does not know the request.
                Ok((_, None)) => self
                    .peers
                    .ask(to.id, INTERCEPTOR, &from.id, READY_WITHIN)
                    .await
                    .ok()
                    .flatten(),
                _ => None,
            };
            check.add_call(from, to, call, interceptor);
        }
        let answering = nodes.iter().filter(|(_, readiness)| readiness.is_ok());
        let answering = Vec::from_iter(answering.map(|(node, _)| node.name.clone()));
        let query = Query {
            is_thorough: true,
            look_back_ms: (begun.elapsed() + Duration::from_secs(1)).as_millis() as u64,
        };
        if !answering.is_empty() {
            check.add_findings(&self.findings_by(&answering, query).await?);
        }
        check.unix_ms = UNIX_EPOCH.elapsed()?.as_millis() as u64;
        Ok(check)
    }

    async fn test_call(&self, from: NodeId, to: NodeId) -> std::result::Result<(Placed, Option<Measured>), PeerError> {
        let id = random_hex();
        let placed = self.peers.ask(from, PLACE, &(to, id.clone()), TIMEOUT).await?;
        Ok((placed, self.peers.ask(to, ANSWERED, &id, TIMEOUT).await?))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_few_servers_all_call_each_other_and_fifty_make_ten_calls_each() {
        for count in 0..=PARTNERS + 1 {
            let all = BTreeSet::from_iter(pairs(count).filter(|(from, to)| from != to));
            assert_eq!(all.len(), count * count.saturating_sub(1));
        }
        for server in 0..50 {
            assert_eq!(
                pairs(50).filter(|(from, to)| [*from, *to].contains(&server)).count(),
                10
            );
        }
    }
}
