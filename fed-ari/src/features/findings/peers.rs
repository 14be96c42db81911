//! Whether this server's calls reach the others.

use std::{future::ready, sync::Arc, time::Duration};

use fed_core::{ids::NodeId, records::Node};
use futures::future::join_all;

use super::{
    Check, Finding, State,
    account::{Aspect, Subject},
    experience::IN_A_ROW,
    now_ms,
};
use crate::{
    runtime::{
        Services,
        peers::{PeerRequest, Senders},
    },
    sip,
};

/// The milliseconds since the sender's last leg has arrived, and since the node has started.
const ARRIVED: PeerRequest<(), (Option<u64>, u64)> = PeerRequest::new("last-arrival", Senders::AllNodes);
/// Each server probes this many others, and those that its calls do not reach.
const PROBED: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_ATTEMPTS: usize = 4;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn serve(services: &Arc<Services>) {
    let (state, started_ms) = (services.state::<State>(), now_ms());
    services.peers.handle(ARRIVED, move |from, ()| {
        let arrival = state.account.lock().last_arrival(from);
        let age = |at_ms| now_ms().saturating_sub(at_ms);
        ready(Ok((arrival.map(age), age(started_ms))))
    });
}

/// Sends OPTIONS from a new port, so that no state of an earlier call lets it through a firewall.
pub(in crate::features) async fn answers(services: &Services, node: NodeId) -> bool {
    sip::node_answers(&*services.port, node, PROBE_ATTEMPTS, PROBE_TIMEOUT).await
}

pub(super) async fn inspect(services: &Services) -> Vec<Finding> {
    let (here, state) = (services.port.here(), services.state::<State>());
    let record = |id| Some(services.port.local().view().node(id).ok()??.value);
    let mut peers = Vec::from_iter(services.live_nodes().into_iter().filter_map(record));
    peers.retain(|peer| peer.id != here && peer.asterisk_version.is_some());
    peers.sort_by_key(|peer| (peer.id < here, peer.id));
    let has_failed = |peer: &Node| {
        let account = state.account.lock();
        (account.get(Subject::Peer(peer.id), Aspect::Outgoing, now_ms())).is_some_and(|entry| entry.failures > 0)
    };
    let chosen = (peers.iter().enumerate()).filter(|(position, peer)| *position < PROBED || has_failed(peer));
    let chosen = Vec::from_iter(chosen.map(|(_, peer)| peer));
    join_all(
        chosen
            .into_iter()
            .map(async |peer| judge(services, peer).await.about(&peer.name)),
    )
    .await
}

async fn judge(services: &Services, peer: &Node) -> Finding {
    let (name, address, state) = (&peer.name, &peer.sip_address, services.state::<State>());
    if sip::address_of(&*services.port, peer.id).await.is_none() {
        let remedy = format!("correct that name in DNS or /etc/hosts, or sip.advertise at {name}");
        return Check::PEERS.fail(
            format!("{address}, the SIP address of {name}, does not resolve"),
            remedy,
        );
    }
    if !answers(services, peer.id).await {
        let remedy = format!("allow SIP and RTP between them in both directions, and check sip.advertise at {name}");
        let finding = Check::PEERS.fail(format!("{name} does not respond to SIP at {address}"), remedy);
        return finding.guessed();
    }
    let subject = || Subject::Peer(peer.id);
    let entry = state.account.lock().get(subject(), Aspect::Outgoing, now_ms()).cloned();
    let Some((entry, symptom)) = entry.and_then(|entry| entry.symptom.map(|symptom| (entry, symptom))) else {
        return Check::PEERS.ok(format!("{name} responds to SIP"));
    };
    let seen = format!("{} to {name} {}", entry.calls(), symptom.text());
    let slack_ms = 200 + services.port.round_trip(peer.id).as_millis() as u64;
    let age_ms = now_ms().saturating_sub(entry.last_ms) + slack_ms;
    match services.peers.ask(peer.id, ARRIVED, &(), TIMEOUT).await {
        Ok((Some(arrived_ms), _)) if arrived_ms <= age_ms => {
            Check::PEERS.ok(format!("the last call has reached {name}"))
        }
        Ok((_, known_ms)) if entry.failures >= IN_A_ROW && known_ms >= age_ms => {
            let seen = format!("{seen}, before they reached its dialplan");
            let finding = Check::PEERS
                .fail(seen, "`fed-node check calls` looks for the cause")
                .guessed();
            finding.quoting(&[&format!("fed-node-{}", peer.id)], entry.first_ms)
        }
        _ => Check::PEERS.skipped(seen),
    }
}
