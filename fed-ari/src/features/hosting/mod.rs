//! Keeps all callers of a queue or room at its owner.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use fed_core::{
    ids::NodeId,
    kinds::{self, Kind, Queue, Room},
    records::NodeState,
    services::{hosts, inability, return_to_host},
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::sleep};

use crate::{
    ami::{Action, Ami},
    call::{Context, Ending, Feature, Result, Router, Step, Then, entry},
    names::PREFIX,
    port::MapPort,
    render::trunk,
    runtime::Services,
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-hosted/s", rejoin),
    entry!("fed-hosted/join", join),
    entry!("fed-hosted/left", left),
])
.with_dialplan(&[include_str!("hosted.conf")]);

/// How often a drained node looks for callers from nodes that have not applied the drain yet, and an owner checks
/// whether it can return a queue or room.
const RECHECK: Duration = Duration::from_secs(2);

/// The cause with which a former owner releases a caller; see `hosted.conf`.
pub(super) const RELEASED: &str = "7";

/// Join times are tenths of a second modulo this, so that a priority fits Asterisk's `int`.
const TIME_RANGE: u32 = 2_000_000_000;

fn now() -> u32 {
    (UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() / 100 % u128::from(TIME_RANGE)) as u32
}

/// The seconds since a join time.
pub(super) fn waited(joined: &str) -> u64 {
    joined
        .parse()
        .map_or(0, |joined| u64::from(now().saturating_sub(joined)) / 10)
}

/// The first host that answers SIP. A node that reaches none hosts its own callers.
async fn owner(port: &dyn MapPort, router: &Router, kind: &str, id: &str) -> Result<NodeId> {
    let record = kinds::named(kind).ok_or("unknown kind")?.reference(id)?;
    let hosts = hosts(&port.local().view(), &record)?;
    for node in hosts {
        if router.still_silent([node].into_iter()).await.is_empty() {
            return Ok(node);
        }
    }
    Ok(port.here())
}

/// Notes on the channel which queue or room it is in, so that it can rejoin.
pub(super) async fn remember(cx: &mut Context<'_>, kind: &str, id: &str) -> Result {
    cx.set("FED_HOSTED", &format!("{kind}/{id}")).await
}

#[derive(Default)]
struct Inabilities {
    /// The kinds whose last attempt has failed.
    suspected: Mutex<BTreeSet<&'static str>>,
    confirmed: watch::Sender<BTreeSet<String>>,
}

/// Notes whether Asterisk can run a kind. After two failures in a row, the other nodes host its records.
pub(super) fn note_ability<K: Kind>(services: &Services, is_able: bool) {
    let (state, name) = (services.state::<Inabilities>(), inability(K::NAME));
    if is_able {
        state.suspected.lock().remove(K::NAME);
        state.confirmed.send_if_modified(|all| all.remove(&name));
    } else if !state.suspected.lock().insert(K::NAME) {
        state.confirmed.send_if_modified(|all| all.insert(name));
    }
}

impl Services {
    /// The capabilities by which this node's record says what it cannot host.
    #[doc(hidden)]
    pub fn inabilities(&self) -> watch::Receiver<BTreeSet<String>> {
        self.state::<Inabilities>().confirmed.subscribe()
    }
}

/// Changes when a caller is here although another node is the owner.
#[derive(Default)]
struct Strays(watch::Sender<()>);

pub(super) fn strays(services: &Services) -> watch::Receiver<()> {
    services.state::<Strays>().0.subscribe()
}

/// As [`remember`], at the owner. The caller's server may have had an older map, and [`hand_over`] sees a caller only
/// once it is in the application, so the ownership is checked again a little later.
pub(super) async fn receive<K: Kind>(cx: &mut Context<'_>, id: &str) -> Result {
    let (services, record) = (Arc::clone(cx.services), kinds::Schema::of::<K>().reference(id)?);
    tokio::spawn(async move {
        sleep(RECHECK).await;
        let hosts = hosts(&services.port.local().view(), &record).unwrap_or_default();
        if hosts.first() != Some(&services.port.here()) {
            services.state::<Strays>().0.send_replace(());
        }
    });
    remember(cx, K::NAME, id).await
}

/// Sends the caller to the owner of the record in the argument. `target` gets the join time and the priority.
pub(super) async fn send_to_owner(
    cx: &mut Context<'_>,
    (kind, context): (&str, &'static str),
    target: impl FnOnce(u32, u32) -> String,
) -> Result<Step> {
    let earlier: Option<u32> = cx.read(["FED_JOINED"]).await?.concat().parse().ok();
    let joined = earlier.unwrap_or_else(now);
    // Callers who rejoin keep their order and precede new ones, whose order depends on no clock.
    let argument = target(joined, earlier.map_or(0, |joined| TIME_RANGE.saturating_sub(joined)));
    let node = owner(&*cx.services.port, cx.router, kind, &cx.argument).await?;
    cx.set("FED_JOINED", &joined.to_string()).await?;
    Ok(Step::Send {
        node,
        context,
        argument,
        then: Then::ask("fed-hosted/left", Ending::UNAVAILABLE),
    })
}

async fn rejoin(cx: &mut Context<'_>) -> Result<Step> {
    cx.set("FED_TRIES", "0").await?;
    cx.set("SHARED(FED_RELEASED)", "").await?;
    join(cx).await
}

async fn join(cx: &mut Context<'_>) -> Result<Step> {
    let [hosted] = cx.read(["FED_HOSTED"]).await?;
    let (kind, id) = hosted.split_once('/').ok_or("the caller is in no queue or room")?;
    Ok(Step::enter(format!("fed-{kind}/join"), id))
}

/// The leg to the owner has ended.
async fn left(cx: &mut Context<'_>) -> Result<Step> {
    // Asterisk 22 does not pass an answered leg's cause on. Read it from the leg or, once that is gone, from its handler.
    let names = [
        "DIALSTATUS",
        "FED_REMOTE_TRUNK",
        "IMPORT(${DIALEDPEERNAME},HANGUPCAUSE)",
        "SHARED(FED_RELEASED)",
    ];
    let [status, trunk, cause, released] = cx.read(names).await?;
    match status.as_str() {
        "ANSWER" if cause == RELEASED || released == "1" || cx.router.is_lost(&trunk) => rejoin(cx).await,
        "ANSWER" => Ok(Step::End(Ending::NORMAL)),
        _ => retry(cx).await,
    }
}

/// The dialplan counts the attempts, because it also retries while fed-node restarts.
pub(super) async fn retry(cx: &mut Context<'_>) -> Result<Step> {
    cx.set("FED_HANDLER", "fed-hosted/join").await?;
    Ok(Step::Goto("fed-hosted,retry,1".to_owned()))
}

/// Makes callers rejoin if their record of this kind is now elsewhere, or was `dropped` from Asterisk. This empties a
/// drained node, and reunites the halves after a partition or a restart of fed-node.
///
/// Returns when to call it again even if the map does not change.
pub(super) async fn hand_over<K: Kind>(
    services: &Services,
    ami: &Ami,
    router: &Router,
    dropped: &[String],
) -> Result<Option<Duration>> {
    let (port, live, kind) = (&*services.port, services.live_nodes(), K::NAME);
    let node = port.local().view().node(port.here())?;
    let is_drained = node.is_some_and(|node| node.value.state == NodeState::Draining);
    let is_unused = port.local().view().record_count(kinds::Schema::of::<K>())? == 0 && dropped.is_empty();
    let Some(ari) = services.ari.as_ref().filter(|_| !is_unused) else {
        return Ok(None);
    };
    let mut occupied = BTreeSet::new();
    for channel in ari.channels().await? {
        let place = &channel.dialplan;
        // The first contexts are those of earlier releases.
        match (place.context.as_str(), place.app_name.as_str(), kind) {
            ("fed-queue" | "fed-service", "Queue", Queue::NAME)
            | ("fed-room" | "fed-service", "ConfBridge", Room::NAME) => {}
            _ => continue,
        }
        let Some(id) = place
            .app_data
            .split(',')
            .next()
            .and_then(|name| name.strip_prefix(PREFIX))
        else {
            continue;
        };
        let is_queue = kind == Queue::NAME;
        let is_dropped = dropped.iter().any(|queue| queue == id);
        let is_owner = owner(port, router, kind, id).await? == port.here();
        // A node that is stopping has ended its session, and would be gone when the caller asks for the new owner.
        let has_session = port.local().view().session_of(port.here())?.is_some();
        // A caller who talks to a member is still in the application.
        if is_queue
            && ari
                .channel_variable(&channel.id, "BRIDGEPEER")
                .await
                .is_ok_and(|peer| peer.is_some_and(|peer| !peer.is_empty()))
        {
            continue;
        }
        occupied.insert(id.to_owned());
        if !is_dropped && (is_owner || !has_session) {
            continue;
        }
        // The caller's own server can rejoin only with its fed-node.
        let is_from = |node: &NodeId| channel.name.starts_with(&format!("PJSIP/{}-", trunk(*node)));
        let extension = if !is_owner && live.iter().any(is_from) {
            "release"
        } else {
            "s"
        };
        let redirect = Action::new("Redirect")
            .with("Channel", &channel.name)
            .with("Context", "fed-hosted");
        match ami.send(redirect.with("Exten", extension).with("Priority", 1)).await {
            Ok(_) => tracing::info!(kind, id, channel = channel.name, "moved a caller to the current owner"),
            Err(error) => tracing::debug!(channel = channel.name, %error, "failed to move a caller"),
        }
    }
    let is_pending = return_idle::<K>(port, &occupied).await?;
    Ok((is_drained || is_pending).then_some(RECHECK))
}

/// Gives the records that have no callers back to their configured nodes. Returns whether others must follow.
async fn return_idle<K: Kind>(port: &dyn MapPort, occupied: &BTreeSet<String>) -> Result<bool> {
    let (schema, mut is_pending) = (kinds::Schema::of::<K>(), false);
    let records = port.local().view().record_bodies(schema, "", usize::MAX)?;
    for (id, _) in records.iter().filter(|(_, record)| record.value.contains_key("node")) {
        let Some(command) = return_to_host(&port.local().view(), &schema.reference(id)?, port.here())? else {
            continue;
        };
        is_pending = true;
        if !occupied.contains(id) {
            let reply = port.propose(command.into()).await.map(|proposed| proposed.reply);
            tracing::debug!(kind = K::NAME, id, ?reply, "proposed the return to the configured node");
        }
    }
    Ok(is_pending)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn a_released_caller_rejoins_and_an_unreachable_owner_is_tried_again() {
        let office = Office::new();
        office.put("room", "r", r#"{"number":["500"],"node":"n1"}"#);
        let script = Script::of("ann")
            .with("FED_HOSTED", "room/r")
            .with("DIALSTATUS", "ANSWER");
        assert_eq!(
            office.call(&mut script.clone(), "fed-hosted/left", "").await,
            Step::End(Ending::NORMAL)
        );
        let step = office
            .call(
                &mut script.clone().with("SHARED(FED_RELEASED)", "1"),
                "fed-hosted/left",
                "",
            )
            .await;
        assert!(
            matches!(&step, Step::Execute(room, _) if room == "ConfBridge(fed-r)"),
            "{step:?}"
        );
        let mut script = script.with("DIALSTATUS", "CHANUNAVAIL");
        let step = office.call(&mut script, "fed-hosted/left", "").await;
        assert_eq!(step, Step::Goto("fed-hosted,retry,1".to_owned()));
        assert_eq!(script.get("FED_HANDLER"), "fed-hosted/join");
    }
}
