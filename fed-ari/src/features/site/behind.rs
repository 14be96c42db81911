//! Tells `fed-site` where the phone behind a leg or a Local channel is, in case a transfer sends it to an emergency number.

use fed_core::{
    edge::is_edge,
    ids::{DeviceId, NodeId},
    map::MapView,
};

use super::Place;
use crate::{
    ami::Ami,
    call::Result,
    live::{Change, End, Path},
    names::node_of_channel,
    runtime::Services,
};

/// `site~callback~device`, or empty for an outside party.
const BEHIND: &str = "FED_BEHIND";

pub(super) async fn follow(services: &Services) -> Result {
    let locate = async |ami: Ami, change: Change| match change.path() {
        Some(path) if super::exist(&services.port.local().view()) => locate(services, &ami, path).await,
        _ => Ok(()),
    };
    services.react_to_calls(|change| change.path().is_some(), locate).await
}

async fn locate(services: &Services, ami: &Ami, path: &Path) -> Result {
    // An open end is about to get its next party.
    let is_news = |end: &End| matches!(end, End::Party(_)) || !path.is_first && *end != End::Open;
    for (end, channels) in path.sides().into_iter().filter(|(end, _)| is_news(end)) {
        let node = node_of_channel(channels[0]);
        let value = match end.device() {
            Some(device) => place_of(
                &services.port.local().view(),
                &device,
                node.unwrap_or(services.port.here()),
            )?,
            None => None,
        };
        for channel in channels.into_iter().step_by(2).skip(usize::from(node.is_none())) {
            ami.set_variable(channel, BEHIND, value.as_deref().unwrap_or_default())
                .await?;
        }
    }
    Ok(())
}

/// The value of [`BEHIND`] for a device that the node `by` has named. An edge may name only those that it registers.
fn place_of(view: &MapView<'_>, device: &DeviceId, by: NodeId) -> Result<Option<String>> {
    let is_member = view.node(by)?.is_some_and(|node| !is_edge(&node.value));
    let is_its_own = view.bindings_of(device)?.iter().any(|binding| binding.value.node == by);
    // An edge's own map can lack the device.
    if view.device(device)?.is_none() || !(is_member || is_its_own) {
        return Ok(None);
    }
    let place = Place::of(view, Some(device), by)?;
    Ok(place.map(|place| format!("{}~{}~{device}", place.id, place.own_callback().unwrap_or_default())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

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
}
