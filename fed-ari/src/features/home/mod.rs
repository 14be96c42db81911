//! Homes: servers that keep their own extensions and dialplan. See `docs/internals/home-design.md`.

mod callback;
mod caller;
mod contact;
mod database;
mod dialplan;
mod directory;
mod emergency;
mod endpoint;
mod entry;
mod freepbx;
mod guards;
mod guest;
mod handover;
mod includers;
mod keeper;
mod lamps;
mod listing;
mod member;
mod numbering;
mod pattern;
mod placement;
mod remote;
mod report;
mod survey;
#[cfg(test)]
mod survey_tests;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod trace;
mod visit;

use std::{sync::Arc, time::Duration};

use fed_core::{
    edge::is_edge,
    ids::{DeviceId, NodeId},
    map::MapView,
};

pub(super) use self::keeper::withdraw;
pub use self::report::HomeReport;
use crate::{
    call::{Context, Ending, Feature, Result, entry},
    names::{GUEST_CONTEXT, NOWHERE, node_of_channel},
    runtime::{
        Services, link,
        peers::{PeerRequest, Senders},
    },
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-home/s", entry::send),
    entry!("fed-home/dial", caller::prepare),
    entry!("fed-home/here", entry::arrive),
    entry!("fed-home/ended", entry::ended).unprivileged(),
    entry!("fed-guest/s", guest::send),
    entry!("fed-guest/here", guest::arrive),
    entry!("fed-guest/ended", guest::ended).unprivileged(),
    entry!("fed-visit/s", visit::ring),
    entry!("fed-visit/ended", visit::ended).unprivileged(),
    entry!("fed-visit/divert", visit::diverted).unprivileged(),
    entry!("fed-callback/s", callback::ring).unprivileged(),
    entry!("fed-callback/ended", callback::ended).unprivileged(),
])
.with_dialplan(&[include_str!("home.conf")])
.with_task(|services, router| {
    serve(&services);
    router.register(member::SCREEN, Arc::new(member::Screen));
    Box::pin(async move {
        let at_asterisk = async {
            if let Some(ari) = &services.ari {
                link::repeat("the home", || keeper::run(&services, ari)).await;
            }
        };
        tokio::join!(
            at_asterisk,
            link::repeat("former homes", || keeper::remove_former(&services))
        );
    })
});

/// Whether a node's Asterisk has the contexts of this feature. With `true`, a node that has not reconnected yet logs in to ask.
const READY: PeerRequest<bool, bool> = PeerRequest::new("home-ready", Senders::AllNodes);
/// Within the time that a handler has.
const READY_TIMEOUT: Duration = Duration::from_millis(1_500);

fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(READY, move |_, may_log_in| {
        let shared = Arc::clone(&shared);
        async move {
            let ami = match (shared.ami(), &shared.ari) {
                (None, Some(ari)) if may_log_in => link::connect(ari).await.ok().flatten(),
                (ami, _) => ami,
            };
            let Some(ami) = ami else { return Ok(false) };
            let exists = ami.variable("", &format!("DIALPLAN_EXISTS({GUEST_CONTEXT})")).await;
            Ok(exists.is_ok_and(|exists| exists == "1"))
        }
    });
}

/// Whether a call can be sent to a home, as far as this node knows without trying.
async fn seems_up(cx: &Context<'_>, node: NodeId) -> Result<bool> {
    let has_session = cx.map().view().session_of(node)?.is_some();
    let is_here = node == cx.services.port.here();
    Ok(is_here || has_session && cx.router.still_silent([node].into_iter()).await.is_empty())
}

/// How the last `Dial` has ended. The flag tells that it may not have reached the other server's dialplan.
async fn outcome(cx: &mut Context<'_>) -> Result<(Ending, bool)> {
    let [status, cause] = cx.read(["DIALSTATUS", "HANGUPCAUSE"]).await?;
    let cause = cause.parse().ok().filter(|cause| *cause != 0);
    Ok(match status.as_str() {
        "ANSWER" => (Ending::NORMAL, false),
        "BUSY" => (Ending::BUSY, false),
        _ => (cause.map_or(Ending::FAILED, Ending::cause), true),
    })
}

/// How a leg to a home has ended; `None` if that home is down. Without a quorum, the map still shows its session.
async fn outcome_at(cx: &mut Context<'_>, home: Option<NodeId>) -> Result<Option<Ending>> {
    let (ending, has_failed) = outcome(cx).await?;
    let Some(node) = home.filter(|_| has_failed) else {
        return Ok(Some(ending));
    };
    let is_up = !cx.router.silent().contains(&node)
        && cx.services.peers.ask(node, READY, &false, READY_TIMEOUT).await == Ok(true);
    Ok(is_up.then_some(ending))
}

/// Whether the server from which a channel comes may speak for these devices. An edge may only if it registers one.
fn is_vouched_for(view: &MapView<'_>, channel: &str, devices: &[DeviceId]) -> Result<bool> {
    let Some(node) = node_of_channel(channel) else {
        return Ok(true);
    };
    let mut is_vouched = view.node(node)?.is_some_and(|node| !is_edge(&node.value));
    for device in devices {
        is_vouched |= view.bindings_of(device)?.iter().any(|of| of.value.node == node);
    }
    Ok(is_vouched)
}
