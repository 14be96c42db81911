//! Which phone last presented a callback number.
//!
//! The dispatcher may call back through any server, also during a partition, so this is not in the Raft log. The
//! caller's node repeats its calls to all others, which therefore learn of them again after a restart.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{collections::HashMap, future::ready, sync::Arc, time::Duration};

use fed_core::{
    features::site::{Location, Site},
    ids::DeviceId,
    kv::StoreError,
    map::MapView,
};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};

use super::emergency::{Emergency, now};
use crate::runtime::Services;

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
    /// The last call with each callback number, and whether it was made at this node.
    calls: Mutex<HashMap<String, (Emergency, bool)>>,
    changed: Notify,
}

fn is_current(call: &Emergency) -> bool {
    (-CLOCK_ERROR_S..WINDOW_S).contains(&now().saturating_sub(call.at))
}

/// The number that the call has presented. It comes from the map, so a peer cannot claim another.
pub(super) fn number_of(view: &MapView<'_>, call: &Emergency) -> Result<Option<String>, StoreError> {
    let location = call.device.as_ref().map(|id| Location::of(view, id));
    let own = location.transpose()?.flatten().and_then(|location| location.callback);
    Ok(own.or(view.record::<Site>(&call.site)?.and_then(|site| site.value.callback)))
}

fn remember(services: &Services, call: &Emergency, is_own: bool) {
    let (state, snapshot) = (services.state::<State>(), services.port.local());
    // A caller that cannot be called back must not displace one that can.
    let is_device = matches!(
        call.device.as_ref().map(|id| snapshot.view().device(id)),
        Some(Ok(Some(_)))
    );
    let mut calls = state.calls.lock();
    if let Ok(Some(number)) = number_of(&snapshot.view(), call)
        && is_device
        && is_current(call)
        && calls.get(&number).is_none_or(|(last, _)| last.at <= call.at)
    {
        calls.insert(number, (call.clone(), is_own));
    }
}

/// Notes a call at this node.
pub(super) fn expect(services: &Services, call: &Emergency) {
    remember(services, call, true);
    services.state::<State>().changed.notify_one();
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, calls: Vec<Emergency>| {
        let snapshot = shared.port.local();
        let credible = calls
            .iter()
            .filter(|call| call.is_credible(&snapshot.view(), from) == Ok(true));
        credible.for_each(|call| remember(&shared, call, false));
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
            let own = calls.values().filter(|(_, is_own)| *is_own);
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

/// The device that a call to `did` must ring, because it has just presented that number to a dispatcher. `None` also if
/// that device is offline, so that the inbound route applies.
pub(crate) fn called_back(services: &Services, view: &MapView<'_>, did: &str) -> Result<Option<DeviceId>, StoreError> {
    let state = services.state::<State>();
    let device = {
        let calls = state.calls.lock();
        let matching = calls.iter().filter(|(number, _)| is_same_number(number, did));
        let last = matching.map(|(_, (call, _))| call).max_by_key(|call| call.at);
        last.filter(|call| is_current(call))
            .and_then(|call| call.device.clone())
    };
    let Some(device) = device else { return Ok(None) };
    let is_here = view
        .bindings_of(&device)?
        .iter()
        .any(|of| of.value.node == services.port.here());
    Ok((is_here || !view.live_bindings_of(&device)?.is_empty()).then_some(device))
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
            let call = Emergency {
                at: now() - age,
                dialled: "112".to_owned(),
                site: "berlin".to_owned(),
                device: DeviceId::new(device).ok(),
                caller: String::new(),
            };
            expect(&office.services, &call);
        };
        let rings = |did| {
            let device = called_back(&office.services, &office.map.snapshot().view(), did);
            device.expect("reads").map(String::from).unwrap_or_default()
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
        call("gone", 0);
        assert_eq!(rings("+4930123456"), "bob");
    }
}
