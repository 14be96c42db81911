//! Which phone last presented a callback number.
//!
//! The dispatcher may call back through any server, also during a partition, so this is not in the Raft log. The
//! caller's node repeats its calls to all others, which therefore learn of them again after a restart.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{collections::HashMap, future::ready, sync::Arc, time::Duration};

use fed_core::{
    features::site::{Location, Site},
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};

use super::emergency::{Emergency, now};
use crate::{
    call::{Context, Ending, Result, Step, Then},
    names::PREFIX,
    runtime::Services,
};

const SERVICE: PeerRequest<Vec<Emergency>, ()> = PeerRequest::new("emergency-calls", Senders::AllNodes);
const REPEAT: Duration = Duration::from_secs(5);

/// Seconds after an emergency call for which its callback number leads to its phone.
pub(crate) const WINDOW_S: i64 = 3_600;

/// A call with a later time would hold its number for too long.
const CLOCK_ERROR_S: i64 = 60;

/// A shorter number is compared whole.
const SHORTEST_NATIONAL: usize = 7;

#[derive(Default)]
struct State {
    /// The last call with each callback number, and the node at which it was made.
    calls: Mutex<HashMap<String, (Emergency, NodeId)>>,
    changed: Notify,
}

fn is_current(call: &Emergency) -> bool {
    (-CLOCK_ERROR_S..WINDOW_S).contains(&now().saturating_sub(call.at))
}

/// The number that the call has presented. It comes from the map, so a peer cannot claim another.
pub(super) fn number_of(view: &MapView<'_>, call: &Emergency) -> std::result::Result<Option<String>, StoreError> {
    let location = call.device.as_ref().map(|id| Location::of(view, id));
    let own = location.transpose()?.flatten().and_then(|location| location.callback);
    Ok(own.or(view.record::<Site>(&call.site)?.and_then(|site| site.value.callback)))
}

fn remember(services: &Services, call: &Emergency, node: NodeId) {
    let (state, snapshot) = (services.state::<State>(), services.port.local());
    // A caller that cannot be called back must not displace one that can.
    let is_phone = call.endpoint().is_some_and(|id| !id.as_str().starts_with(PREFIX));
    let mut calls = state.calls.lock();
    if let Ok(Some(number)) = number_of(&snapshot.view(), call)
        && is_phone
        && is_current(call)
        && calls.get(&number).is_none_or(|(last, _)| last.at <= call.at)
    {
        calls.insert(number, (call.clone(), node));
    }
}

/// Notes a call at this node.
pub(super) fn expect(services: &Services, call: &Emergency) {
    remember(services, call, services.port.here());
    services.state::<State>().changed.notify_one();
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, calls: Vec<Emergency>| {
        let snapshot = shared.port.local();
        let credible = calls
            .iter()
            .filter(|call| call.is_credible(&snapshot.view(), from) == Ok(true));
        credible.for_each(|call| remember(&shared, call, from));
        ready(Ok(()))
    });
}

pub(super) async fn announce(services: &Services) {
    let state = services.state::<State>();
    loop {
        let _ = timeout(REPEAT, state.changed.notified()).await;
        let own: Vec<Emergency> = {
            let mut calls = state.calls.lock();
            calls.retain(|_, (call, _)| is_current(call));
            let own = calls.values().filter(|(_, node)| *node == services.port.here());
            own.map(|(call, _)| call.clone()).collect()
        };
        if !own.is_empty() {
            let peers = services
                .live_nodes()
                .into_iter()
                .filter(|node| *node != services.port.here());
            join_all(peers.map(|node| services.peers.ask(node, SERVICE, &own, REPEAT))).await;
        }
    }
}

/// Providers send a number with or without its country code and the trunk prefix.
pub(crate) fn is_same_number(one: &str, other: &str) -> bool {
    let mut both = [one, other].map(|number| number.trim_start_matches(['+', '0']));
    both.sort_by_key(|digits| digits.len());
    let [short, long] = both;
    short == long || short.len() >= SHORTEST_NATIONAL && long.len() <= short.len() + 3 && long.ends_with(short)
}

/// A phone that the dispatcher calls back.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Device(DeviceId),
    /// An endpoint in the own files of a node's Asterisk.
    Endpoint(NodeId, DeviceId),
}

/// The phone that a call to `did` must ring, because it has just presented that number to a dispatcher. `None` also for a
/// device that is offline, so that the inbound route applies.
pub(crate) fn called_back(services: &Services, view: &MapView<'_>, did: &str) -> Result<Option<Caller>> {
    let state = services.state::<State>();
    let last = {
        let calls = state.calls.lock();
        let matching = calls.iter().filter(|(number, _)| is_same_number(number, did));
        let last = matching.map(|(_, last)| last).max_by_key(|(call, _)| call.at);
        last.filter(|(call, _)| is_current(call))
            .and_then(|(call, node)| Some((call.endpoint()?.clone(), call.device.is_none(), *node)))
    };
    let Some((device, is_namesake, node)) = last else {
        return Ok(None);
    };
    if is_namesake || view.device(&device)?.is_none() {
        return Ok(Some(Caller::Endpoint(node, device)));
    }
    let is_here = view
        .bindings_of(&device)?
        .iter()
        .any(|of| of.value.node == services.port.here());
    Ok((is_here || !view.live_bindings_of(&device)?.is_empty()).then_some(Caller::Device(device)))
}

const RING_S: u8 = 60;

/// The context of [`ring`].
pub(crate) const ENDPOINT: &str = "fed-site-phone";

/// Follows if [`ring`] reaches nobody.
pub(crate) const UNREACHED: Then = Then::ask("fed-in/unreached", Ending::FAILED).unless_answered();

/// Rings the endpoint in the argument, if it has made an emergency call at this server.
pub(super) async fn ring(cx: &mut Context<'_>) -> Result<Step> {
    let (name, here) = (cx.argument.clone(), cx.services.port.here());
    let is_its = |(call, node): &(Emergency, NodeId)| {
        *node == here && is_current(call) && call.endpoint().is_some_and(|id| id.as_str() == name)
    };
    if !cx.services.state::<State>().calls.lock().values().any(is_its) {
        return Ok(Step::enter(UNREACHED.handler, ""));
    }
    cx.set(super::IS_EMERGENCY, "1").await?;
    let (sip, iax2) = (format!("SIP/{name}"), format!("IAX2/{name}"));
    let questions = [
        format!("PJSIP_DIAL_CONTACTS({name})"),
        format!("DEVICE_STATE({sip})"),
        format!("DEVICE_STATE({iax2})"),
    ];
    let [contacts, of_sip, of_iax2] = cx.read(questions.each_ref().map(String::as_str)).await?;
    let exists = |state: &str| !["", "INVALID"].contains(&state);
    // A contact without a user is that of a trunk, which needs a number.
    let all = [
        (contacts.contains('@'), format!("PJSIP/{name}")),
        (exists(&of_sip), sip),
        (exists(&of_iax2), iax2),
    ];
    Ok(match all.into_iter().find(|(is_there, _)| *is_there) {
        Some((_, device)) => Step::Execute(format!("Dial({device},{RING_S},i)"), UNREACHED),
        None => Step::enter(UNREACHED.handler, ""),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[test]
    fn the_last_phone_with_a_number_is_called_back_for_an_hour() {
        let office = Office::new();
        office.put("site", "berlin", r#"{"callback":"+4930123456"}"#);
        office.put("location", "cat", r#"{"site":"berlin","callback":"+4930123457"}"#);
        let call = |device: &str, age: i64| {
            let call = Emergency::parse(&format!("{}~112~berlin~{device}~&", now() - age));
            expect(&office.services, &call.expect("valid"));
        };
        let rings = |did| {
            let device = called_back(&office.services, &office.map.snapshot().view(), did);
            match device.expect("reads") {
                Some(Caller::Device(device)) => device.to_string(),
                Some(Caller::Endpoint(node, name)) => format!("{name} at {node}"),
                None => String::new(),
            }
        };
        call("ann", WINDOW_S);
        call("ann", -2 * CLOCK_ERROR_S);
        assert_eq!(rings("+4930123456"), "");
        call("bob", 20);
        call("ann", 30);
        call("cat", 10);
        let dids = [
            "+4930123456",
            "030123456",
            "004930123457",
            "123456",
            "+4930123458",
            "s",
            "",
        ];
        assert_eq!(dids.map(rings), ["bob", "bob", "cat", "", "", "", ""]);
        call("", 0);
        call("fed-line-main", 0);
        assert_eq!(rings("+4930123456"), "bob");
        call("lift", 0);
        assert_eq!(rings("+4930123456"), "lift at 1");
        call("+cat", 0);
        assert_eq!(["+4930123456", "+4930123457"].map(rings), ["cat at 1", "cat"]);
    }
}
