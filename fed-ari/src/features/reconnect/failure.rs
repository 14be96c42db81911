//! Finds the legs whose other server has failed or restarted, for which no BYE will come, and repairs or ends them.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use fed_core::{
    edge::is_edge,
    ids::{NodeId, SessionId},
};
use futures::future::join_all;
use serde_json::json;
use tokio::time::sleep;

use super::{
    DIALLED, LEADS_TO_ROOM, Policy, REPAIR, has_quorum, redirect,
    repairs::{Lost, Repairs},
};
use crate::{
    ami::{Action, Ami, AmiError},
    call::{Result, Router},
    features::hosting::RELEASED,
    live::{self, Change, End, Key, Kind, Model, Next, Note, Report, Side, State},
    names::node_of_channel,
    port::MapPort,
    runtime::{Services, peers::PeerError},
    sip,
};

const SERVICE: PeerRequest<HashSet<Key>, HashSet<Key>> = PeerRequest::new("missing-legs", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_millis(250);
const PROBE_ATTEMPTS: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a leg is watched for RTP.
const AUDIO_WINDOW: Duration = Duration::from_millis(200);
/// Q.850 causes.
const NORMAL: &str = "16";
pub(super) const ABSENT: &str = "20";

/// Tells a node which of its legs do not exist at this server.
pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, keys: HashSet<Key>| {
        let services = Arc::clone(&shared);
        async move { missing_here(&services, from, keys).await.map_err(|why| why.to_string()) }
    });
}

async fn missing_here(services: &Services, from: NodeId, mut keys: HashSet<Key>) -> Result<HashSet<Key>> {
    // The trunks of such a server may be `chan_sip` peers.
    if !services.ari.as_ref().is_some_and(|ari| ari.drivers().has_pjsip()) {
        return Ok(HashSet::new());
    }
    let ami = services.ami().ok_or("AMI is not connected")?;
    let listed = ami.list(Action::new("CoreShowChannels")).await?;
    let mut channels = Vec::from_iter(listed.iter().map(|channel| channel.get("Channel")));
    channels.retain(|channel| channel.starts_with("PJSIP/"));
    channels.sort_by_key(|channel| node_of_channel(channel) != Some(from));
    for channel in channels {
        if keys.is_empty() {
            break;
        }
        match key_of(services, &ami, channel).await {
            Ok(key) => drop(keys.remove(&key)),
            Err(error) if ami.is_closed() => return Err(error.into()),
            // It has ended meanwhile.
            Err(_) => {}
        }
    }
    Ok(keys)
}

async fn key_of(services: &Services, ami: &Ami, channel: &str) -> std::result::Result<Key, AmiError> {
    Ok(live::key_of(&services.dialog_of(ami, channel).await?))
}

fn legs_by_node(services: &Services) -> BTreeMap<NodeId, Vec<String>> {
    services.calls(|model| {
        let legs = model
            .linked_nodes()
            .map(|node| (node, Vec::from_iter(model.legs_to(node).cloned())));
        legs.filter(|(_, legs)| !legs.is_empty()).collect()
    })
}

/// Waits until this server has a leg to another.
async fn linked(services: &Services) {
    let may_add_leg = |change: &_| matches!(change, Change::State(_) | Change::PartyChanged(_));
    while legs_by_node(services).is_empty() {
        let (_, mut changes) = services.follow_calls(may_add_leg).await;
        while legs_by_node(services).is_empty() && changes.recv().await.is_some() {}
    }
}

pub(super) async fn watch(services: &Services, router: &Router) {
    let ami = &services.connected().await;
    let (mut failed, mut compared) = (BTreeSet::new(), BTreeMap::<NodeId, SessionId>::new());
    loop {
        if failed.is_empty() {
            linked(services).await;
        }
        sleep(INTERVAL).await;
        // Without a quorum, sessions prove nothing.
        let has_quorum = has_quorum(services).await;
        let sessions = if has_quorum {
            services.sessions()
        } else {
            BTreeMap::new()
        };
        for recovered in failed.extract_if(.., |node| sessions.contains_key(node)) {
            router.set_silent(recovered, false);
        }
        let checks = legs_by_node(services).into_iter().map(|(node, channels)| {
            let (session, is_compared) = (sessions.get(&node).copied(), compared.get(&node) == sessions.get(&node));
            async move {
                let is_done = match session {
                    None => release_if_failed(services, router, ami, (node, has_quorum)).await,
                    Some(_) if is_compared => false,
                    Some(_) => release_missing(services, ami, node, channels).await,
                };
                is_done.then_some((node, session))
            }
        });
        for (node, session) in join_all(checks).await.into_iter().flatten() {
            match session {
                Some(session) => drop(compared.insert(node, session)),
                None => drop(failed.insert(node)),
            }
        }
    }
}

/// Returns whether the server has failed. Any SIP response or RTP packet from it shows that only its fed-node is away.
async fn release_if_failed(
    services: &Services,
    router: &Router,
    ami: &Ami,
    (node, has_quorum): (NodeId, bool),
) -> bool {
    // The second round stands in for the expiry of the session, so that both sides of a partition act at about the same
    // time, and a short one ends no call.
    for _ in 0..if has_quorum { 1 } else { 2 } {
        if answers_sip(&*services.port, node).await {
            return false;
        }
    }
    let channels = relayed(
        services,
        ami,
        node,
        legs_by_node(services).remove(&node).unwrap_or_default(),
    )
    .await;
    if has_audio(services, ami, &channels).await.contains(&true) {
        return false;
    }
    if router.set_silent(node, true) {
        tracing::warn!(%node, "another node's Asterisk does not answer SIP; its calls are reconnected or ended");
    }
    release(services, ami, node, &channels).await;
    true
}

/// A node has a new session, so its Asterisk may have restarted unnoticed. Returns whether the node has answered.
async fn release_missing(services: &Services, ami: &Ami, node: NodeId, channels: Vec<String>) -> bool {
    let mut sent = BTreeMap::new();
    for channel in relayed(services, ami, node, channels).await {
        // The INVITE of a leg that is still down may not have arrived.
        if services.calls(|model| model.channel(&channel).is_some_and(|leg| leg.state != State::Down))
            && let Ok(key) = key_of(services, ami, &channel).await
        {
            sent.insert(key, channel);
        }
    }
    let keys = sent.keys().cloned().collect();
    let missing = match services.peers.ask(node, SERVICE, &keys, PEER_TIMEOUT).await {
        Ok(missing) => missing,
        Err(error) => return error == PeerError::Unsupported,
    };
    let missing = Vec::from_iter(missing.iter().filter_map(|key| sent.remove(key)));
    // Meanwhile the BYE of a call that has just ended arrives.
    let silent = has_audio(services, ami, &missing).await.into_iter().zip(missing);
    let dead = Vec::from_iter(silent.filter_map(|(has_audio, channel)| (!has_audio).then_some(channel)));
    release(services, ami, node, &dead).await;
    true
}

/// A closed port is conclusive: a crashed Asterisk may be back for the next attempt, but without its calls.
async fn answers_sip(port: &dyn MapPort, node: NodeId) -> bool {
    match sip::probe_node(port, node, PROBE_TIMEOUT).await {
        Ok(true) => true,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => false,
        _ => sip::node_answers(port, node, PROBE_ATTEMPTS - 1, PROBE_TIMEOUT).await,
    }
}

/// Where the phone at this end of a leg has been told to send its audio, unless that is this server.
///
/// The leg's own destination does not tell: after re-INVITE glare between the servers, it is up to 4 s ahead.
async fn direct_destination(services: &Services, ami: &Ami, leg: &str) -> Option<IpAddr> {
    let read = async |channel, name| ami.variable(channel, name).await.ok();
    read(leg, "FED_DIRECT").await.filter(|flag| flag == "1")?;
    let phone = services.calls(|model| model.peer(leg).map(str::to_owned))?;
    let destination = read(&phone, "CHANNEL(rtp,direct)").await?.parse::<SocketAddr>();
    Some(destination.ok()?.ip())
}

/// The legs whose audio goes to the other server. Direct media between the phones outlives it.
async fn relayed(services: &Services, ami: &Ami, node: NodeId, channels: Vec<String>) -> Vec<String> {
    let server = sip::address_of(&*services.port, node).await.map(|server| server.ip());
    let destinations = join_all(channels.iter().map(|leg| direct_destination(services, ami, leg))).await;
    let legs = channels.into_iter().zip(destinations);
    legs.filter_map(|(leg, to)| (to.is_none() || to == server).then_some(leg))
        .collect()
}

/// Whether the other server sends RTP on each leg. While direct media is set up, it can come from the far phone instead.
pub(super) async fn has_audio(services: &Services, ami: &Ami, channels: &[String]) -> Vec<bool> {
    let check = async |leg: &String| {
        let count = || ami.variable(leg, "CHANNEL(rtcp,rxcount)");
        let before = count().await;
        sleep(AUDIO_WINDOW).await;
        matches!((before, count().await), (Ok(before), Ok(after)) if before != after)
            && direct_destination(services, ami, leg).await.is_none()
    };
    join_all(channels.iter().map(check)).await
}

async fn release(services: &Services, ami: &Ami, node: NodeId, dead: &[String]) {
    let released = join_all(
        dead.iter()
            .map(|leg| release_leg(services, ami, node, (leg, None), dead)),
    )
    .await;
    for error in released.into_iter().filter_map(Result::err) {
        tracing::debug!(%node, %error, "a leg to a failed server has ended meanwhile");
    }
}

/// Hangs up one of the `dead` legs to a node. Without `lost`, that node's last report says what lay behind it.
pub(super) async fn release_leg(
    services: &Services,
    ami: &Ami,
    node: NodeId,
    (leg, lost): (&str, Option<Lost>),
    dead: &[String],
) -> Result {
    let key = key_of(services, ami, leg).await?;
    let repairs = services.state::<Repairs>();
    // An heir may release the same leg.
    let _turn = repairs.releasing(&key).await;
    let is_up = services.calls(|model| model.channel(leg).is_some_and(|leg| leg.state == State::Up));
    let lost = lost.or_else(|| services.calls(|model| Lost::behind(node, &key, model.report(leg)?.route())));
    let is_service = ami.variable(leg, "FED_SERVICE_LEG").await? == "1";
    let started = match lost.filter(|_| is_up) {
        _ if repairs.get(&key).is_some() => Ok(true),
        Some(lost) => start_repair(services, ami, (&key, lost), leg, dead).await,
        None if is_up && !is_service => rejoin_room(services, ami, node, leg).await.map(|()| false),
        None => Ok(false),
    };
    if !matches!(started, Ok(true)) {
        repairs.end(&key);
    }
    tracing::info!(%node, leg, ?started, "released a leg to a failed server");
    let cause = match (is_up, is_service) {
        (false, _) => ABSENT,
        // This makes a caller rejoin the queue or room at its next owner.
        (true, true) => RELEASED,
        (true, false) => NORMAL,
    };
    let hangup = Action::new("Hangup").with("Channel", leg).with("Cause", cause);
    // The leg ends by itself when its party is redirected.
    match ami.send(hangup).await {
        Err(error) if !matches!(started, Ok(true)) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Sends the party at this end of `leg` to the next owner of the room that it was transferred or called into.
async fn rejoin_room(services: &Services, ami: &Ami, node: NodeId, leg: &str) -> Result {
    let member = services.calls(|model| match (model.end(leg, Side::Behind), model.peer(leg)) {
        (End::Room(room), Some(member)) => Some((room, member.to_owned())),
        _ => None,
    });
    // No PIN is asked for, so the report of an edge does not count.
    let reporter = services.port.local().view().node(node)?;
    if let Some((room, member)) = member.filter(|_| reporter.is_some_and(|node| !is_edge(&node.value))) {
        ami.set_variable(&member, &format!("_{LEADS_TO_ROOM}"), "1").await?;
        ami.set_variable(&member, "FED_HOSTED", &format!("room/{room}")).await?;
        redirect(ami, &member, "fed-hosted").await?;
    }
    Ok(())
}

/// Sends the party at this end of `leg` to wait, unless there is nobody to reconnect.
async fn start_repair(
    services: &Services,
    ami: &Ami,
    (key, lost): (&Key, Lost),
    leg: &str,
    dead: &[String],
) -> Result<bool> {
    let policy = Policy::read(&services.port.local().view())?;
    if !policy.is_on {
        return Ok(false);
    }
    let begin = |lost| services.state::<Repairs>().begin(key, lost, policy.timeout);
    let in_room = |model: &Model| {
        let call = model.conference(leg).and(model.channel(leg))?.call.clone();
        let has_rejoined = (model.channels_of(&call)).any(|other| {
            let is_member = node_of_channel(other).is_some() || model.channel(other).is_some_and(|of| of.is_resumed);
            !dead.contains(other) && model.conference(other).is_some() && is_member
        });
        Some((call, has_rejoined))
    };
    if let Some((call, has_rejoined)) = services.calls(in_room) {
        let room = ami.variable(leg, "FED_HOSTED").await?;
        let is_member = lost.party != Next::Outside && room.starts_with("room/") && !has_rejoined;
        let Some(ari) = services.ari.as_ref().filter(|_| is_member) else {
            return Ok(false);
        };
        // A Local channel waits in the member's place, and enters the room once it is answered.
        let number = super::room_number(services, &room)?;
        let variables = json!({ REPAIR: key, "FED_HOSTED": room, "__FED_CALL": call });
        begin(lost);
        services.state::<Repairs>().replace_member(key, call);
        ari.originate_for(leg, ["Local/s@fed-reconnect/nm", "fed-hosted", &number], variables)
            .await?;
        return Ok(true);
    }
    // The call may return to the failed server, from here or from a further one. Only its ends are repaired.
    let survives = |model: &Model| {
        model.terminal(leg, Side::Bridge).is_none_or(|end| {
            let mut route = model.report(&end).into_iter().flat_map(Report::route);
            !dead.contains(&end) && !route.any(|next| matches!(next, Next::Leg(to, _) if *to == lost.node))
        })
    };
    let Some(survivor) = services.calls(|model| model.peer(leg).filter(|_| survives(model)).map(str::to_owned)) else {
        return Ok(false);
    };
    // The caller of an emergency number must be free to dial again at once.
    if !ami.variable(&survivor, "FED_ROUND").await?.is_empty() {
        return Ok(false);
    }
    begin(lost);
    services.note(&survivor, Note::Step(Kind::Reconnecting, String::new()));
    // The leg of a remote caller carries a paid call's place in the channel limits.
    for group in ["GROUP(fed-trunk)", "GROUP(fed-route)"] {
        let name = ami.variable(leg, group).await?;
        if !name.is_empty() {
            ami.set_variable(&survivor, group, &name).await?;
        }
    }
    // The display of an outbound call can change to the number in the provider's format.
    let read = |name| ami.variable(&survivor, name);
    let is_outbound = read("FED_HANDLER").await?.starts_with("fed-out") && read("DIALEDPEERNAME").await? == leg;
    let dialled = if is_outbound {
        read("FED_ARG").await?
    } else {
        String::new()
    };
    ami.set_variable(&survivor, DIALLED, &dialled).await?;
    ami.set_variable(&survivor, REPAIR, key).await?;
    redirect(ami, &survivor, "fed-reconnect").await?;
    Ok(true)
}
