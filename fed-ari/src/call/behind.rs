//! Tells `fed-site` where the phone behind a Local channel or a leg from another server is, in case a forward or a transfer
//! sends it to an emergency number.

use std::{io, net::IpAddr};

use fed_core::{
    edge::is_edge,
    features::site::{Location, Site, Sites},
    ids::{DeviceId, NodeId},
    kinds::Schema,
    kv::StoreError,
    map::MapView,
};

use super::{
    Router, Source,
    channel::{Channel, read},
};
use crate::{names::node_of_channel, port::MapSnapshot};

/// `site~callback~device`, or empty for an outside party. Local channels inherit it, and `fed-leg` clears it on others.
pub(crate) const BEHIND: &str = "__FED_BEHIND";

pub(crate) fn has_sites(view: &MapView<'_>) -> bool {
    view.record_count(Schema::of::<Site>()) != Ok(0)
}

/// The value of [`BEHIND`] for a device that the node `by` has named. An edge may name only those that it registers.
pub(crate) fn place_of(view: &MapView<'_>, device: &DeviceId, by: NodeId) -> Result<Option<String>, StoreError> {
    let is_member = view.node(by)?.is_some_and(|node| !is_edge(&node.value));
    match is_member || view.bindings_of(device)?.iter().any(|binding| binding.value.node == by) {
        true => place(view, device, by, None),
        false => Ok(None),
    }
}

fn place(
    view: &MapView<'_>,
    device: &DeviceId,
    node: NodeId,
    from: Option<IpAddr>,
) -> Result<Option<String>, StoreError> {
    // An edge's own map can lack the device.
    if view.device(device)?.is_none() {
        return Ok(None);
    }
    let (sites, location) = (Sites::read(view)?, Location::of(view, device)?);
    let callback = location.and_then(|location| location.callback).unwrap_or_default();
    let site = sites.of_caller_at(view, Some(device), node, from)?;
    Ok(site.map(|(id, _)| format!("{id}~{callback}~{device}")))
}

/// The value of [`BEHIND`] for a channel that is being routed; empty without sites.
pub(super) async fn of_caller(
    router: &Router,
    channel: &mut dyn Channel,
    snapshot: &MapSnapshot,
    source: &Source,
    has_arrived: bool,
) -> io::Result<String> {
    if !has_sites(&snapshot.view()) {
        return Ok(String::new());
    }
    let name = source.channel.as_str();
    let found = match node_of_channel(name) {
        Some(node) if has_arrived && name.starts_with("PJSIP/") => {
            let [device] = read(channel, ["PJSIP_HEADER(read,X-Fed-Phone)"]).await?;
            device
                .parse()
                .map_or(Ok(None), |device| place_of(&snapshot.view(), &device, node))
        }
        None if !name.starts_with("Local/") => router.device_of_channel(name).map_or(Ok(None), |device| {
            place(&snapshot.view(), &device, router.port.here(), source.address)
        }),
        _ => Ok(read(channel, ["FED_BEHIND"]).await?.into_iter().next()),
    };
    Ok(found.ok().flatten().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[test]
    fn only_a_member_names_a_device_that_is_registered_elsewhere() {
        let office = Office::new();
        office.put("site", "berlin", r#"{"node":["n1","n2"],"network":["192.0.2.0/24"]}"#);
        let snapshot = office.map.snapshot();
        let place =
            |device, by| place_of(&snapshot.view(), &DeviceId::new(device).expect("an id"), NodeId(by)).expect("reads");
        assert_eq!(place("ann", 2).as_deref(), Some("berlin~~ann"));
        assert_eq!(place("ann", 9), None);
        assert_eq!(place("nobody", 2), None);
    }

    #[tokio::test]
    async fn a_call_to_another_server_takes_the_callers_site_along() {
        let office = Office::new();
        office.put("site", "berlin", r#"{"node":["n1"]}"#);
        let script = office.route(Script::of("ann"), "1002").await;
        assert_eq!(script.get("FED_BEHIND"), "berlin~~ann");
        assert_eq!(script.get("FED_OPTIONS"), crate::call::legs::PRE_DIAL);
    }
}
