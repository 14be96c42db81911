//! Exchanges the reports about legs with the nodes at their other ends.

use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};

use fed_core::{
    edge::is_edge,
    ids::{DeviceId, NodeId},
};
use futures::future::join_all;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use crate::{
    ami::{Ami, AmiError},
    live::{Key, Next, Report, key_of},
    runtime::{
        Fault, Services,
        peers::{PeerError, PeerRequest, Senders},
    },
};

const REPORTS: PeerRequest<Vec<(Key, Report)>, ()> = PeerRequest::new("leg-reports", Senders::AllNodes);
/// What earlier releases send and take instead.
const PARTIES: PeerRequest<Vec<(Key, Option<Next>)>, ()> = PeerRequest::new("leg-parties", Senders::Members);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Batches the first reports, and spares those of very short calls.
const DEBOUNCE: Duration = Duration::from_millis(180);
/// Lets the events of one transfer arrive.
const SETTLE: Duration = Duration::from_millis(20);
/// Several times the JSON of the longest honest report.
const LARGEST_REPORT: usize = 8 << 10;

#[derive(Default)]
pub(super) struct Exchange {
    changed: Notify,
    urgent: Notify,
}

impl Exchange {
    pub(super) fn wake(&self, is_urgent: bool) {
        self.changed.notify_one();
        if is_urgent {
            self.urgent.notify_one();
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(REPORTS, move |from, reports| {
        receive(&shared, from, reports);
        ready(Ok(()))
    });
    let shared = Arc::clone(services);
    services.peers.handle(PARTIES, move |from, parties: Vec<_>| {
        let report = |(key, next)| {
            (
                key,
                Report {
                    next,
                    ..Report::default()
                },
            )
        };
        receive(&shared, from, parties.into_iter().map(report).collect());
        ready(Ok(()))
    });
}

fn receive(services: &Services, from: NodeId, reports: Vec<(Key, Report)>) {
    let is_member = matches!(services.port.local().view().node(from), Ok(Some(node)) if !is_edge(&node.value));
    let is_small = |report: &_| is_member || serde_json::to_vec(report).is_ok_and(|json| json.len() <= LARGEST_REPORT);
    // Only the last report about a leg counts.
    for (key, mut report) in BTreeMap::from_iter(reports.into_iter().filter(is_small)) {
        // A stolen edge would choose whom a member calls back, so it may name only its own phones.
        if !is_member {
            report
                .next
                .take_if(|next| !matches!(next, Next::Phone(device) if is_bound_at(services, device, from)));
            report.onward.clear();
        }
        services.update_calls(|model| model.receive(from, key, report));
    }
}

fn is_bound_at(services: &Services, device: &DeviceId, node: NodeId) -> bool {
    let bindings = services.port.local().view().bindings_of(device);
    bindings.is_ok_and(|bindings| bindings.iter().any(|binding| binding.value.node == node))
}

pub(super) async fn run(services: &Services, ami: &Ami) {
    let exchange = &services.calls.exchange;
    // The session and process of each node to which the reports went.
    let mut receivers = BTreeMap::new();
    loop {
        // The timeout repeats reports that failed, or that a restarted node has lost.
        let _ = timeout(PEER_TIMEOUT, exchange.changed.notified()).await;
        let _ = timeout(DEBOUNCE, exchange.urgent.notified()).await;
        sleep(SETTLE).await;
        let changed = services.update_calls(|model| model.take_changed());
        for channel in &changed {
            if let Some(node) = registered_elsewhere(services, channel) {
                services.update_calls(|model| model.assume_leg(channel, node));
            }
            if services.calls(|model| model.channel(channel).is_some_and(|known| known.leg.is_some())) {
                // A channel that has ended meanwhile cannot be read.
                let _ = services.dialog_of(ami, channel).await;
            }
        }
        let nodes: Vec<NodeId> = services.calls(|model| model.linked_nodes().collect());
        let sessions = if nodes.is_empty() {
            BTreeMap::new()
        } else {
            services.sessions()
        };
        let receiver = |node: NodeId| Some((node, (*sessions.get(&node)?, services.starts_of(node))));
        let before = std::mem::replace(&mut receivers, nodes.into_iter().filter_map(receiver).collect());
        let mut due = BTreeMap::<_, Vec<_>>::new();
        services.update_calls(|model| {
            let renewed = receivers.iter().filter(|(node, now)| before.get(*node) != Some(*now));
            let lost = Vec::from_iter(renewed.flat_map(|(node, _)| model.forget_reported(*node)));
            for channel in changed.into_iter().chain(lost) {
                if let Some((node, key, report)) = model.next_report(&channel) {
                    due.entry(node).or_default().push((key, report));
                }
            }
        });
        due.retain(|node, _| receivers.contains_key(node));
        let sent = join_all(due.into_iter().map(|(node, reports)| send(services, node, reports)));
        for node in sent.await.into_iter().flatten() {
            receivers.remove(&node);
        }
    }
}

/// Returns the node if it must get the reports again.
async fn send(services: &Services, node: NodeId, reports: Vec<(Key, Report)>) -> Option<NodeId> {
    let mut reply = services.peers.ask(node, REPORTS, &reports, PEER_TIMEOUT).await;
    if reply == Err(PeerError::Unsupported) {
        let parties = reports.into_iter().map(|(key, report)| (key, report.next)).collect();
        reply = services.peers.ask(node, PARTIES, &parties, PEER_TIMEOUT).await;
    }
    matches!(reply, Err(PeerError::Unreachable(_))).then_some(node)
}

/// The node at which the device of a channel is registered, unless it is registered here.
fn registered_elsewhere(services: &Services, channel: &str) -> Option<NodeId> {
    let device = services.calls(|model| DeviceId::new(&model.channel(channel)?.party.as_ref()?.device).ok())?;
    let bindings = services.port.local().view().live_bindings_of(&device).ok()?;
    let is_here = bindings
        .iter()
        .any(|binding| binding.value.node == services.port.here());
    Some(bindings.first().filter(|_| !is_here)?.value.node)
}

impl Services {
    /// The SIP Call-ID of a PJSIP channel. That of a leg to another server is read once.
    pub(crate) async fn dialog_of(&self, ami: &Ami, channel: &str) -> Result<String, AmiError> {
        if let Some((dialog, _)) = self.calls(|model| model.channel(channel)?.leg.as_ref()?.dialog.clone()) {
            return Ok(dialog);
        }
        let dialog = ami.variable(channel, "CHANNEL(pjsip,call-id)").await?;
        self.update_calls(|model| model.set_dialog(channel, &dialog));
        Ok(dialog)
    }

    /// This server's end of the leg to `node` that has this SIP Call-ID.
    pub(crate) async fn leg_to(&self, ami: &Ami, node: NodeId, dialog: &str) -> Result<String, Fault> {
        let key = key_of(dialog);
        let find = || self.calls(|model| model.leg_with(node, &key).cloned());
        if find().is_none() {
            let unread: Vec<String> = self.calls(|model| {
                let is_unread = |name: &&String| {
                    model
                        .channel(name)
                        .and_then(|of| of.leg.as_ref()?.dialog.as_ref())
                        .is_none()
                };
                model.legs_to(node).filter(is_unread).cloned().collect()
            });
            join_all(unread.iter().map(|leg| self.dialog_of(ami, leg))).await;
        }
        Ok(find().ok_or("no such leg")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        call::testing::Office,
        live::{End, Side},
    };

    #[tokio::test]
    async fn a_leg_on_a_devices_endpoint_needs_the_other_nodes_report() {
        let (office, far) = (Office::new(), NodeId(2));
        let services = &office.services;
        serve(services);
        for (channel, node) in [("PJSIP/ann-01", None), ("PJSIP/bob-02", Some(far))] {
            office.event("Newchannel", channel, "Up", "");
            assert_eq!(registered_elsewhere(services, channel), node);
        }
        services.update_calls(|model| {
            model.assume_leg("PJSIP/bob-02", far);
            model.set_dialog("PJSIP/bob-02", "x");
        });
        assert_eq!(services.calls(|model| model.legs_to(far).count()), 0);

        let report = format!(r#"[["{}",{{"Phone":"bob"}}]]"#, key_of("x"));
        for (from, legs) in [(NodeId(3), 0), (far, 1)] {
            let answer = services.peers.answer(from, PARTIES.name, report.clone().into());
            answer.await.expect("accepted");
            assert_eq!(services.calls(|model| model.legs_to(far).count()), legs);
        }
    }

    #[tokio::test]
    async fn a_node_that_is_no_member_names_the_party_but_no_other_servers_phone_to_call_back() {
        let (office, leg) = (Office::new(), "PJSIP/fed-node-9-01");
        office.event("Newchannel", leg, "Up", "");
        office.services.update_calls(|model| model.set_dialog(leg, "x"));
        let bob = DeviceId::new("bob").expect("an id");
        for next in [Next::Leg(NodeId(2), key_of("y")), Next::Phone(bob), Next::Outside] {
            let report = Report {
                next: Some(next),
                onward: vec![Next::Outside],
                end: Some(End::Open),
                ..Report::default()
            };
            receive(&office.services, NodeId(9), vec![(key_of("x"), report)]);
            office.services.calls(|model| {
                assert_eq!(model.end(leg, Side::Behind), End::Open);
                assert_eq!(model.report(leg).expect("received").route().count(), 0);
            });
        }
    }
}
