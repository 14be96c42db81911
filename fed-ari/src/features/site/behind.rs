//! Tells `fed-site` where the phone behind a leg or a Local channel is, in case a transfer sends it to an emergency number.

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
    for (end, channels) in path.sides().into_iter().filter(|(end, _)| matches!(end, End::Party(_))) {
        let (node, mut value) = (node_of_channel(channels[0]), String::new());
        if let Some(device) = end.device() {
            let snapshot = services.port.local();
            // An edge's map can lack the device.
            let is_known = snapshot.view().device(&device)?.is_some();
            let place = Place::of(&snapshot.view(), Some(&device), node.unwrap_or(services.port.here()))?;
            if let Some(place) = place.filter(|_| is_known) {
                value = format!("{}~{}~{device}", place.id, place.own_callback().unwrap_or_default());
            }
        }
        for channel in channels.into_iter().step_by(2).skip(usize::from(node.is_none())) {
            ami.set_variable(channel, BEHIND, &value).await?;
        }
    }
    Ok(())
}
