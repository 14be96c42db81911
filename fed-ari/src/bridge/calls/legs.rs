//! Finds and cancels call legs to another node that have had no response.

use fed_core::ids::{DeviceId, NodeId};

use super::moved::{MOVED, dial_again, dialled, own_caller};
use crate::{
    call::Router,
    client::{AriClient, AriError, Channel, LegState},
    render::trunk,
};

/// The legs to a node that are silent: over its trunk, and those of devices that the redirect server sent there.
pub(super) async fn silent(client: &AriClient, router: &Router, node: NodeId) -> Result<Vec<Channel>, AriError> {
    let mut silent = Vec::new();
    let over_trunk = trunk(node);
    for name in router.endpoints_to(node) {
        for leg in candidates(client, router, &name).await? {
            if let Some(channel) = client.channel(&leg).await?
                && channel.leg() == Some(LegState::Silent)
                // A device's endpoint has legs to its phones here as well.
                && (name == over_trunk || router.was_redirected(&channel.protocol_id))
            {
                silent.push(channel);
            }
        }
    }
    Ok(silent)
}

/// The ids of the channels on an endpoint that may be silent. Without the live model, those are all of them.
async fn candidates(client: &AriClient, router: &Router, endpoint: &str) -> Result<Vec<String>, AriError> {
    let services = router.services.get().filter(|services| services.knows_calls());
    if let Some(ids) = services.and_then(|services| services.calls(|model| model.silent_on(endpoint))) {
        return Ok(ids);
    }
    let endpoint = client.endpoint("PJSIP", endpoint).await?;
    Ok(endpoint.map(|endpoint| endpoint.channel_ids).unwrap_or_default())
}

/// Cancels a leg. The generated dialplan then asks for a new route; a custom dialplan repeats its `Dial`.
pub(super) async fn cancel(client: &AriClient, router: &Router, leg: &Channel) -> Result<(), AriError> {
    let device = leg.name.strip_prefix("PJSIP/").and_then(|name| name.rsplit_once('-'));
    if let Some(device) = device.and_then(|(endpoint, _)| DeviceId::new(endpoint).ok())
        && router.was_redirected(&leg.protocol_id)
        && let Some(caller) = own_caller(client, &device, leg).await?
    {
        return dial_again(client, &caller, &leg.id).await.map(drop);
    }
    router.recalling(&dialled(client, leg).await?);
    client.hangup(&leg.id, MOVED).await.map(drop)
}
