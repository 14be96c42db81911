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
