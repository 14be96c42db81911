//! Reconnects or ends the calls that lose a server.
//!
//! The party at each surviving end of a failed leg waits at its own server. If the other party waits too, because the
//! call only passed through the failed server or the network was partitioned, one of them dials the other's channel and
//! nothing rings. Otherwise the side that has a quorum calls the lost party back.

mod callback;
mod failure;
pub(super) mod heir;
pub(super) mod repairs;

use crate::runtime::peers::{PeerRequest, Senders};
use std::{sync::Arc, time::Duration};

use fed_core::{
    ids::NodeId,
    kinds::Room,
    kv::StoreError,
    map::MapView,
    services::{DEFAULT_RECONNECT, DEFAULT_RECONNECT_TIMEOUT, RECONNECT, RECONNECT_TIMEOUT},
    trunks::Outbound,
};
use tokio::time::Instant;

use self::repairs::{Repair, Repairs, Reply};
use super::room::LEADS_TO_ROOM;
use crate::{
    ami::{Action, Ami},
    call::{Context, Ending, Feature, Result, Router, Step, entry},
    live::{Change, Key, Model, Next, Side},
    runtime::{Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-reconnect/s", wait),
    entry!("fed-reconnect/dialled", dialled),
    entry!("fed-reconnect/here", join),
])
.with_dialplan(&[include_str!("reconnect.conf")])
.with_task(|services, router| {
    failure::serve(&services);
    heir::serve(&services);
    serve_claims(&services);
    Box::pin(async move { link::repeat("reconnection", || run(&services, &router)).await })
});

const CLAIM_SERVICE: PeerRequest<Key, Reply> = PeerRequest::new("reconnect", Senders::AllNodes);
const CLAIM_TIMEOUT: Duration = Duration::from_millis(500);
const QUORUM_TIMEOUT: Duration = Duration::from_millis(500);
/// The channel variable that holds the key of the failed leg.
pub(super) const REPAIR: &str = "FED_REPAIR";
/// The one that holds the outside number, if the waiting party dialled it.
const DIALLED: &str = "FED_OUTSIDE_NUMBER";
const POLL_MS: &str = "200";
/// How long the heir of a floating address has for its phone, before an announcement and before a call back.
const FOR_HEIR: [Duration; 2] = [Duration::from_millis(1_500), Duration::from_secs(3)];
/// The pause after a call back that did not ring, as at a phone without call waiting that still holds the dead call.
const REDIAL_MS: &str = "2000";

pub(super) struct Policy {
    pub(super) is_on: bool,
    calls_outside: bool,
    pub(super) timeout: Duration,
}

impl Policy {
    pub(super) fn read(view: &MapView<'_>) -> std::result::Result<Self, StoreError> {
        let read = |key, default: &str| {
            let value = view.setting(key)?.map(|set| set.value.as_str().to_owned());
            Ok::<_, StoreError>(value.unwrap_or_else(|| default.to_owned()))
        };
        let (who, seconds) = (
            read(RECONNECT, DEFAULT_RECONNECT)?,
            read(RECONNECT_TIMEOUT, DEFAULT_RECONNECT_TIMEOUT)?,
        );
        Ok(Self {
            is_on: who != "off",
            calls_outside: who == "all",
            timeout: Duration::from_secs(seconds.parse::<u16>().unwrap_or_default().into()),
        })
    }
}

async fn run(services: &Services, router: &Router) -> Result {
    if !services.ari.as_ref().is_some_and(|ari| ari.drivers().has_pjsip()) {
        return std::future::pending().await;
    }
    let is_entry = |change: &_| matches!(change, Change::Entered(channel) if channel.starts_with("PJSIP/"));
    tokio::select! {
        result = services.react_to_calls(is_entry, |ami, change| rejoined(services, ami, change)) => result,
        () = failure::watch(services, router) => Ok(()),
    }
}

/// Stops calling back a member whose own server has put the call into the room again.
async fn rejoined(services: &Services, ami: Ami, change: Change) -> Result {
    let Change::Entered(leg) = change else { return Ok(()) };
    let call = services.calls(|model| {
        model
            .conference(&leg)
            .and(model.channel(&leg))
            .map(|leg| leg.call.clone())
    });
    let waiting = call.and_then(|call| services.state::<Repairs>().rejoined(&call));
    if let Some(waiting) = waiting.filter(|waiting| services.calls(|model| model.peer(waiting).is_none())) {
        ami.send(Action::new("Hangup").with("Channel", waiting)).await?;
    }
    Ok(())
}

/// Asks Asterisk itself, because a party must never be taken out of a call that the model has not seen yet.
async fn is_alone(ami: &Ami, channel: &str) -> bool {
    ami.variable(channel, "BRIDGEPEER")
        .await
        .is_ok_and(|peer| peer.is_empty())
}

/// Ends a repair whose party has hung up, or talks again.
async fn forget_departed(repairs: &Repairs, ami: &Ami, key: &Key) {
    if let Some(channel) = repairs.get(key).and_then(|repair| repair.channel)
        && !is_alone(ami, &channel).await
    {
        repairs.end(key);
    }
}

async fn has_quorum(services: &Services) -> bool {
    services.port.linearizable(QUORUM_TIMEOUT).await.is_ok()
}

/// The number of `room/<id>`, which a member's phone shows when it is called back.
fn room_number(services: &Services, hosted: &str) -> Result<String> {
    let room = services
        .port
        .local()
        .view()
        .record::<Room>(hosted.trim_start_matches("room/"))?;
    Ok(room
        .and_then(|room| room.value.number.into_iter().next())
        .unwrap_or_default())
}

fn serve_claims(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(CLAIM_SERVICE, move |from, key: Key| {
        let services = Arc::clone(&shared);
        async move {
            let repairs = services.state::<Repairs>();
            let ami = services.ami().ok_or("AMI is not connected")?;
            forget_departed(&repairs, &ami, &key).await;
            // Asked before the repairs, which a leg enters before it ends.
            let has_leg = |model: &Model| model.linked_nodes().any(|node| model.leg_with(node, &key).is_some());
            let may_have_leg =
                !services.knows_calls() || services.calls(|model| has_leg(model) || !model.has_dialogs());
            Ok(match repairs.grant(services.port.here(), &key, from) {
                Reply::Unknown if may_have_leg => Reply::Later,
                reply => reply,
            })
        }
    });
}

/// What a waiting party does next.
#[derive(Debug, PartialEq, Eq)]
enum Move {
    Join,
    CallBack,
    Wait,
    GiveUp,
}

/// `reply` is that of the other party's node, if it has answered; `is_away` means that a quorum has ended its session.
fn next_move(party: &Next, reply: Option<Reply>, is_away: bool) -> Move {
    match (reply, party) {
        (Some(Reply::Granted), _) => Move::Join,
        (Some(Reply::Over), _) | (Some(Reply::Unknown), Next::Leg(..)) => Move::GiveUp,
        (Some(Reply::Unknown), _) => Move::CallBack,
        (None, Next::Phone(_) | Next::Outside) if is_away => Move::CallBack,
        (Some(Reply::Later) | None, _) => Move::Wait,
    }
}

/// Returns the move, with the node and leg that it is for.
async fn claim(services: &Services, key: &Key, repair: &Repair) -> (Move, NodeId, Key) {
    let lost = &repair.lost;
    let (mut next, mut has_calls) = ((Move::Wait, lost.node, key.clone()), false);
    for (node, leg) in lost.places.iter().cloned() {
        let has_session = || services.sessions().contains_key(&node);
        // The replica is current only after the read.
        let is_away = !has_session() && has_quorum(services).await && !has_session();
        let mut reply = None;
        if !is_away && services.state::<Repairs>().start_claim(key) {
            let timeout = CLAIM_TIMEOUT + services.port.round_trip(node);
            reply = services.peers.ask(node, CLAIM_SERVICE, &leg, timeout).await.ok();
        }
        // A server that remembers one leg of the call has not lost another with its Asterisk.
        has_calls |= node == lost.node && reply == Some(Reply::Over);
        if has_calls && reply == Some(Reply::Unknown) {
            reply = Some(Reply::Over);
        }
        next = (next_move(&lost.party, reply, is_away), node, leg);
        if matches!(reply, Some(Reply::Granted | Reply::Later)) {
            break;
        }
    }
    next
}

async fn wait(cx: &mut Context<'_>) -> Result<Step> {
    cx.stop_timer().await?;
    let [key, state, room, announced] = cx
        .read([REPAIR, "CHANNEL(state)", LEADS_TO_ROOM, "FED_ANNOUNCED"])
        .await?;
    let (repairs, channel) = (cx.services.state::<Repairs>(), cx.channel_name().to_owned());
    // A room hears neither the announcement nor the apology.
    let is_heard = state == "Up" && room.is_empty();
    let mut is_announced = announced == key || !is_heard;
    while let Some(repair) = repairs
        .wait(&key, &channel)
        .filter(|repair| Instant::now() < repair.deadline)
    {
        let (next, node, argument) = claim(cx.services, &key, &repair).await;
        if next == Move::Join {
            if node == cx.services.port.here() {
                return Ok(Step::enter("fed-reconnect/here", argument));
            }
            let target = format!("fed-reconnect/{argument}/");
            let leg = cx.router.service_leg(node, &target, 0).await?;
            return execute(cx, &format!("Dial({leg},,gib(fed-remote^leg^1({target})))")).await;
        }
        repairs.wait(&key, &channel);
        let has_heir = repair.is_resumed || callback::floats(cx, &repair.lost.party)?;
        let [is_quiet, is_early] = FOR_HEIR.map(|time| has_heir && repair.begun.elapsed() < time);
        let step = match (next, &repair.lost.party) {
            (Move::GiveUp, _) => break,
            (Move::CallBack, _) if is_early || !repairs.start_call_back(&key, &repair.lost) => None,
            (Move::CallBack, Next::Outside) => match call_outside(cx).await? {
                Some(step) => Some(step),
                None => break,
            },
            (Move::CallBack, Next::Phone(device)) => {
                let dial = callback::dial_string(cx, device, repair.lost.node).await?;
                let seconds = repair
                    .deadline
                    .saturating_duration_since(Instant::now())
                    .as_secs()
                    .max(1);
                match dial.is_empty() {
                    true => None,
                    false => Some(execute(cx, &format!("Dial({dial},{seconds},gib(fed-leg^s^1))")).await?),
                }
            }
            _ => None,
        };
        if !is_quiet && !std::mem::replace(&mut is_announced, true) {
            cx.set("FED_ANNOUNCED", &key).await?;
            cx.announce("one-moment-please").await?;
        }
        match step {
            Some(step) => return Ok(step),
            None => drop(cx.command("WAIT FOR DIGIT", &[POLL_MS]).await?),
        }
    }
    repairs.end(&key);
    // A queue's caller has lost the agent, and is served by another.
    if cx.read(["FED_HOSTED"]).await?[0].starts_with("queue/") {
        return Ok(Step::enter("fed-hosted/s", ""));
    }
    let is_told = is_heard && requeue_caller(cx.services, &channel).await.is_err();
    Ok(Step::End(if is_told { Ending::UNAVAILABLE } else { Ending::NORMAL }))
}

/// At a queue's owner, the channel that waits is the Local channel that rang the agent. Fails for any other channel.
async fn requeue_caller(services: &Services, waiting: &str) -> Result {
    let ami = services.ami().ok_or("AMI is not connected")?;
    let caller = services.calls(|model| model.terminal(waiting, Side::Behind));
    let caller = caller.ok_or("nobody waits")?;
    if !ami.variable(&caller, "FED_HOSTED").await?.starts_with("queue/") {
        return Err("the party did not call a queue".into());
    }
    redirect(&ami, &caller, "fed-hosted").await
}

async fn redirect(ami: &Ami, channel: &str, context: &str) -> Result {
    let redirect = Action::new("Redirect").with("Channel", channel);
    let redirect = redirect.with("Context", context).with("Exten", "s");
    Ok(ami.send(redirect.with("Priority", 1)).await.map(drop)?)
}

/// Runs an application that joins the parties. [`dialled`] follows if it fails.
async fn execute(cx: &mut Context<'_>, application: &str) -> Result<Step> {
    // `Exec` expands its arguments once more.
    if application.contains('$') {
        return Err("a channel name or contact holds a variable".into());
    }
    cx.set("FED_APP", application).await?;
    Ok(Step::Goto("fed-reconnect,join,1".to_owned()))
}

/// Dials the outside party as the waiting phone would, and so with its class and limits.
async fn call_outside(cx: &mut Context<'_>) -> Result<Option<Step>> {
    let [dialled, shown, presentation] = cx
        .read([DIALLED, "CONNECTEDLINE(num)", "CONNECTEDLINE(num-pres)"])
        .await?;
    let number = if dialled.is_empty() && presentation.starts_with("allowed") {
        shown
    } else {
        dialled
    };
    let snapshot = cx.map();
    let is_number = !number.is_empty() && number.chars().all(|c| c.is_ascii_digit() || c == '+');
    let is_allowed = Policy::read(&snapshot.view())?.calls_outside && is_number;
    let route = Outbound::find(&snapshot.view(), &number)?.filter(|route| is_allowed && !route.emergency);
    let is_phone = match cx.device() {
        Some(device) => snapshot.view().device(&device)?.is_some(),
        None => false,
    };
    if route.is_none() || !is_phone {
        return Ok(None);
    }
    for name in [
        "FED_ATTEMPT",
        "FED_ORIGIN",
        "FED_TRUNK",
        "FED_FORWARDS",
        "BLINDTRANSFER",
        "FORWARDERNAME",
        "TRANSFERERNAME",
    ] {
        cx.set(name, "").await?;
    }
    Ok(Some(Step::enter("fed-out/s", number)))
}

/// A call back, or the leg to the other waiting party, was not answered.
async fn dialled(cx: &mut Context<'_>) -> Result<Step> {
    cx.stop_timer().await?;
    let [key, rang, cause] = cx.read([REPAIR, "RINGTIME", "HANGUPCAUSE"]).await?;
    // The server at which the phone rang may have failed too.
    if rang.is_empty() || cause == failure::ABSENT {
        cx.command("WAIT FOR DIGIT", &[REDIAL_MS]).await?;
    } else {
        // The other party has rejected the call, or let it ring.
        cx.services.state::<Repairs>().end(&key);
    }
    Ok(Step::enter("fed-reconnect/s", ""))
}

/// Takes over the party that waits here for the leg in the argument.
async fn join(cx: &mut Context<'_>) -> Result<Step> {
    let repairs = cx.services.state::<Repairs>();
    let Some(channel) = repairs.get(&cx.argument).and_then(|repair| repair.channel) else {
        return Ok(Step::End(Ending::FAILED));
    };
    let ami = cx.services.ami().ok_or("AMI is not connected")?;
    if !is_alone(&ami, &channel).await {
        return Ok(Step::End(Ending::FAILED));
    }
    // The name of a Local channel can hold dialled text, which Asterisk must not expand.
    cx.set("FED_WAITING", &channel).await?;
    cx.show_party_of("${FED_WAITING}").await?;
    // `Bridge` drops that channel's time limit, so this one gets it when the request ends.
    let [limit] = cx.read(["IMPORT(${FED_WAITING},FED_LIMIT)"]).await?;
    if limit.parse::<f64>().is_ok_and(|seconds| seconds > 0.0) {
        cx.set("FED_LIMIT", &limit).await?;
    }
    execute(cx, &format!("Bridge({channel},x)")).await
}

#[cfg(test)]
mod tests {
    use fed_core::ids::DeviceId;

    use super::*;
    use crate::call::testing::{Office, Script};

    #[test]
    fn a_phone_is_called_back_only_if_its_channel_is_known_to_be_lost() {
        let (phone, leg) = (
            Next::Phone(DeviceId::new("bob").expect("an id")),
            Next::Leg(NodeId(3), "k".into()),
        );
        for (party, reply, is_away, expected) in [
            (&phone, None, true, Move::CallBack),
            (&phone, Some(Reply::Unknown), false, Move::CallBack),
            // The minority of a partition.
            (&phone, None, false, Move::Wait),
            (&phone, Some(Reply::Later), false, Move::Wait),
            (&phone, Some(Reply::Over), false, Move::GiveUp),
            (&phone, Some(Reply::Granted), false, Move::Join),
            (&leg, None, true, Move::Wait),
            (&leg, Some(Reply::Unknown), false, Move::GiveUp),
        ] {
            assert_eq!(next_move(party, reply, is_away), expected, "{party:?} {reply:?}");
        }
    }

    #[tokio::test]
    async fn a_lost_phone_rings_at_its_other_registration_until_it_rejects_the_call() {
        let (office, key) = (Office::new(), "k".to_owned());
        let cat = Next::Phone(DeviceId::new("cat").expect("an id"));
        let lost = repairs::Lost::behind(NodeId(3), &key, [cat].iter()).expect("a phone");
        office
            .services
            .state::<Repairs>()
            .begin(&key, lost, Duration::from_secs(30));
        let mut script = Script::of("ann").with(REPAIR, "k").with("CHANNEL(state)", "Up");
        for handler in ["fed-reconnect/s", "fed-reconnect/dialled"] {
            let step = office.call(&mut script, handler, "").await;
            assert_eq!(step, Step::Goto("fed-reconnect,join,1".to_owned()));
            assert!(script.get("FED_APP").starts_with("Dial(PJSIP/cat/sip:cat@192.0.2.9,"));
        }
        assert_eq!(script.heard, ["one-moment-please"]);
        let mut script = script.with("RINGTIME", "2");
        let mut released = script.clone().with("HANGUPCAUSE", failure::ABSENT);
        let step = office.call(&mut released, "fed-reconnect/dialled", "").await;
        assert_eq!(step, Step::Goto("fed-reconnect,join,1".to_owned()));
        let step = office.call(&mut script, "fed-reconnect/dialled", "").await;
        assert_eq!(step, Step::End(Ending::UNAVAILABLE));
    }
}
