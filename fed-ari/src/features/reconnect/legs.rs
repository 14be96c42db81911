//! Tracks this server's legs to other servers, and exchanges with each of those who is behind them.
//!
//! A node reports only to the other end of a leg, so the work does not grow with the federation.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    future::ready,
    sync::Arc,
    time::Duration,
};

use fed_core::ids::{DeviceId, NodeId, SessionId};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use crate::{
    ami::{Action, Ami, AmiError},
    call::Result,
    digest::md5_hex,
    names::node_of_channel,
    runtime::{Services, peers::PeerError},
};

/// A stolen edge would choose whom a member calls back.
const SERVICE: PeerRequest<Vec<(Key, Option<Party>)>, ()> = PeerRequest::new("leg-parties", Senders::Members);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Lets a bridge settle, and batches the reports.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// A report can arrive before this node has read its own end of the leg.
const UNMATCHED_REPORT: Duration = Duration::from_secs(60);

/// Names a leg at both of its ends: a hash of the SIP Call-ID.
pub(super) type Key = String;

/// Who is behind a leg.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Party {
    Phone(DeviceId),
    /// A provider, or an endpoint that is not the federation's.
    Outside,
    /// The call passes on by this leg to this node.
    Leg(NodeId, Key),
}

struct Leg {
    node: NodeId,
    key: Option<Key>,
    party: Option<Party>,
    /// The other node's session and process, if it has been sent `party`.
    reported: Option<(SessionId, u64)>,
}

#[derive(Default)]
struct Table {
    /// By channel name.
    legs: HashMap<String, Leg>,
    /// Channels that have entered or left a bridge.
    changed: HashSet<String>,
    reports: HashMap<(NodeId, Key), (Party, Instant)>,
    /// Whether the channels have been read since AMI connected.
    is_complete: bool,
}

impl Table {
    /// A leg on a device's endpoint counts only if the other node has reported it: the phone may have moved instead.
    fn is_confirmed(&self, channel: &str, leg: &Leg) -> bool {
        let is_reported = |key: &Key| self.reports.contains_key(&(leg.node, key.clone()));
        node_of_channel(channel).is_some() || leg.key.as_ref().is_some_and(is_reported)
    }
}

#[derive(Default)]
pub(super) struct Legs {
    table: Mutex<Table>,
    changed: Notify,
    /// Notified when [`Legs::by_node`] may have grown.
    pub(super) added: Notify,
}

impl Legs {
    /// The channels to each node.
    pub(super) fn by_node(&self) -> BTreeMap<NodeId, Vec<String>> {
        let (table, mut found) = (self.table.lock(), BTreeMap::<_, Vec<_>>::new());
        for (channel, leg) in &table.legs {
            if table.is_confirmed(channel, leg) {
                found.entry(leg.node).or_default().push(channel.clone());
            }
        }
        found
    }

    /// Who is behind the other end of a leg.
    pub(super) fn far_party(&self, node: NodeId, key: &Key) -> Option<Party> {
        Some(self.table.lock().reports.get(&(node, key.clone()))?.0.clone())
    }

    pub(super) fn may_have(&self, key: &Key) -> bool {
        let table = self.table.lock();
        !table.is_complete || table.legs.values().any(|leg| leg.key.as_ref() == Some(key))
    }

    fn add(&self, channel: &str, node: NodeId) {
        let leg = Leg {
            node,
            key: None,
            party: None,
            reported: None,
        };
        self.table.lock().legs.entry(channel.to_owned()).or_insert(leg);
        self.added.notify_one();
    }

    fn remove(&self, channel: &str) {
        let mut table = self.table.lock();
        table.changed.remove(channel);
        if let Some(Leg {
            node, key: Some(key), ..
        }) = table.legs.remove(channel)
        {
            table.reports.remove(&(node, key));
        }
    }

    fn mark(&self, channel: &str) {
        self.table.lock().changed.insert(channel.to_owned());
        self.changed.notify_one();
    }

    fn drop_unmatched_reports(&self) {
        let table = &mut *self.table.lock();
        let keys: HashSet<_> = table.legs.values().filter_map(|leg| leg.key.as_ref()).collect();
        let is_young = |at: &Instant| at.elapsed() < UNMATCHED_REPORT;
        table
            .reports
            .retain(|(_, key), (_, at)| keys.contains(key) || is_young(at));
    }
}

pub(super) async fn key_of(ami: &Ami, channel: &str) -> std::result::Result<Key, AmiError> {
    Ok(md5_hex(&ami.variable(channel, "CHANNEL(pjsip,call-id)").await?))
}

pub(super) fn serve(services: &Services) {
    let legs = services.state::<Legs>();
    services
        .peers
        .handle(SERVICE, move |from, parties: Vec<(Key, Option<Party>)>| {
            let reports = &mut legs.table.lock().reports;
            for (key, party) in parties {
                match party {
                    Some(party) => reports.insert((from, key), (party, Instant::now())),
                    None => reports.remove(&(from, key)),
                };
            }
            legs.added.notify_one();
            ready(Ok(()))
        });
}

/// Runs until the connection ends.
pub(super) async fn track(services: &Services, ami: &Ami, legs: &Arc<Legs>) -> Result {
    let mut events = ami.events(&["Newchannel", "Hangup", "BridgeEnter", "BridgeLeave"]);
    let add_if_trunk = |channel: &str| node_of_channel(channel).inspect(|node| legs.add(channel, *node));
    for listed in ami.list(Action::new("CoreShowChannels")).await? {
        add_if_trunk(listed.get("Channel"));
        legs.mark(listed.get("Channel"));
    }
    let follow = async {
        while let Some(event) = events.recv().await {
            match event.event() {
                "Newchannel" => drop(add_if_trunk(event.get("Channel"))),
                "Hangup" => legs.remove(event.get("Channel")),
                // A caller can forge these, so they only cause a read.
                _ => legs.mark(event.get("Channel")),
            }
        }
    };
    let exchange = async {
        let mut swept = Instant::now();
        loop {
            // The timeout repeats reports that failed, or that a restarted node has lost.
            let _ = timeout(PEER_TIMEOUT, legs.changed.notified()).await;
            sleep(DEBOUNCE).await;
            refresh(services, ami, legs).await;
            legs.table.lock().is_complete = true;
            report(services, legs).await;
            if swept.elapsed() > UNMATCHED_REPORT {
                legs.drop_unmatched_reports();
                swept = Instant::now();
            }
        }
    };
    tokio::select! {
        () = follow => {}
        () = exchange => {}
    }
    let table = &mut *legs.table.lock();
    (table.legs, table.is_complete) = Default::default();
    Ok(())
}

/// The node that a channel leads to. The administrator's own `Dial` reaches a device elsewhere on the device's endpoint.
fn node_of(services: &Services, legs: &Legs, channel: &str) -> Option<NodeId> {
    let known = legs.table.lock().legs.get(channel).map(|leg| leg.node);
    known.or_else(|| {
        let device = crate::names::device_of_channel(channel)?;
        let bindings = services.port.local().view().live_bindings_of(&device).ok()?;
        let is_here = bindings
            .iter()
            .any(|binding| binding.value.node == services.port.here());
        Some(bindings.first().filter(|_| !is_here)?.value.node)
    })
}

/// Reads who is behind the legs that the changed channels are, or lead to.
async fn refresh(services: &Services, ami: &Ami, legs: &Legs) {
    let changed = std::mem::take(&mut legs.table.lock().changed);
    let (mut due, mut others) = (Vec::new(), Vec::new());
    for channel in changed {
        match node_of(services, legs, &channel) {
            Some(node) => due.push((channel, node)),
            None => others.push(channel),
        }
    }
    let mut read = HashSet::new();
    for (channel, node) in due {
        read.extend(describe(services, ami, legs, &channel, node).await);
    }
    others.retain(|channel| !read.contains(channel) && !legs.table.lock().legs.is_empty());
    for channel in others {
        // A channel that has ended meanwhile cannot be read.
        for end in [ami.party(&channel).await, ami.beyond_locals(&channel).await]
            .into_iter()
            .flatten()
        {
            if let Some(node) = node_of(services, legs, &end) {
                let _ = describe(services, ami, legs, &end, node).await;
            }
        }
    }
}

/// Updates one leg, and returns the channel of its party.
async fn describe(services: &Services, ami: &Ami, legs: &Legs, channel: &str, node: NodeId) -> Option<String> {
    // Added before the read, so that a hangup during the read removes it.
    legs.add(channel, node);
    let Ok(key) = key_of(ami, channel).await else {
        legs.remove(channel);
        return None;
    };
    let end = ami.party(channel).await.unwrap_or_default();
    let next = {
        let table = legs.table.lock();
        table
            .legs
            .get(&end)
            .filter(|leg| table.is_confirmed(&end, leg))
            .map(|leg| leg.node)
    };
    let party = match next {
        _ if end.contains(',') => None,
        Some(next) => key_of(ami, &end).await.ok().map(|key| Party::Leg(next, key)),
        None => local_party(services, &end),
    };
    if let Some(leg) = legs.table.lock().legs.get_mut(channel) {
        leg.reported = leg.reported.filter(|_| leg.party == party);
        (leg.key, leg.party) = (Some(key), party);
    }
    legs.added.notify_one();
    Some(end)
}

/// `None` for an application, such as a room or a mailbox.
fn local_party(services: &Services, channel: &str) -> Option<Party> {
    let device = crate::names::device_of_channel(channel);
    let device = device.filter(|id| matches!(services.port.local().view().device(id), Ok(Some(_))));
    let is_party = ["PJSIP/", "SIP/", "IAX2/", "DAHDI/"]
        .iter()
        .any(|driver| channel.starts_with(driver));
    device.map(Party::Phone).or(is_party.then_some(Party::Outside))
}

async fn report(services: &Services, legs: &Legs) {
    if legs.table.lock().legs.is_empty() {
        return;
    }
    let (sessions, mut due) = (services.sessions(), BTreeMap::<_, (Vec<_>, Vec<_>)>::new());
    for (channel, leg) in &legs.table.lock().legs {
        let session = sessions
            .get(&leg.node)
            .map(|session| (*session, services.starts_of(leg.node)));
        if let (Some(key), Some(session)) = (&leg.key, session)
            && leg.reported != Some(session)
        {
            let (channels, parties) = due.entry((leg.node, session)).or_default();
            channels.push(channel.clone());
            parties.push((key.clone(), leg.party.clone()));
        }
    }
    let requests = due
        .into_iter()
        .map(|((node, session), (channels, parties))| async move {
            let reply = services.peers.ask(node, SERVICE, &parties, PEER_TIMEOUT).await;
            // An older node does not take reports, and an edge may not send any.
            if !matches!(reply, Err(PeerError::Unreachable(_))) {
                let table = &mut *legs.table.lock();
                for channel in &channels {
                    table
                        .legs
                        .entry(channel.clone())
                        .and_modify(|leg| leg.reported = Some(session));
                }
            }
        });
    join_all(requests).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[tokio::test]
    async fn a_leg_on_a_devices_endpoint_needs_the_other_nodes_report_and_leaves_nothing_behind() {
        let (office, far) = (Office::new(), NodeId(2));
        serve(&office.services);
        let legs = office.services.state::<Legs>();
        assert_eq!(node_of(&office.services, &legs, "PJSIP/ann-01"), None);
        assert_eq!(node_of(&office.services, &legs, "PJSIP/bob-02"), Some(far));
        legs.add("PJSIP/bob-02", far);
        legs.table
            .lock()
            .legs
            .entry("PJSIP/bob-02".into())
            .and_modify(|leg| leg.key = Some("k".into()));
        assert!(legs.by_node().is_empty());

        let report = br#"[["k",{"Phone":"bob"}]]"#[..].into();
        office
            .services
            .peers
            .answer(far, SERVICE.name, report)
            .await
            .expect("accepted");
        assert_eq!(legs.by_node()[&far], ["PJSIP/bob-02"]);
        assert_eq!(legs.far_party(NodeId(3), &"k".into()), None);
        legs.remove("PJSIP/bob-02");
        assert!(legs.table.lock().reports.is_empty());
    }
}
