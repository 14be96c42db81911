//! Keeps hold music out of a room that a call from another server has reached by a transfer or a forward.
//!
//! The caller's server plays the music into an ordinary trunk leg, and only signals the hold on a leg to a room (see
//! `fed-leg`). Here the room's server tells it that an ordinary leg has become one to a room.

use std::{sync::Arc, time::Duration};

use fed_core::ids::NodeId;

use crate::{
    ami::Action,
    call::{Context, Result},
    render::trunk,
    runtime::Services,
};

const REQUEST: &str = "signal-hold";
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
const CALL_ID: &str = "CHANNEL(pjsip,call-id)";

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.serve_json(REQUEST, move |from, call_id: String| {
        let services = Arc::clone(&shared);
        async move {
            switch_leg(&services, from, &call_id)
                .await
                .map_err(|why| why.to_string())
        }
    });
}

/// Tells the server from which the channel comes, if any.
pub(super) async fn signal(cx: &mut Context<'_>) -> Result {
    let endpoint = cx.channel_name().rsplit_once('-').map_or("", |(endpoint, _)| endpoint);
    let mut nodes = cx.services.live_nodes().into_iter();
    if let Some(node) = nodes.find(|node| endpoint == format!("PJSIP/{}", trunk(*node))) {
        let [call_id] = cx.read([CALL_ID]).await?;
        if let Err(error) = cx
            .services
            .peers
            .request_json::<_, ()>(node, REQUEST, &call_id, PEER_TIMEOUT)
            .await
        {
            tracing::debug!(%node, %error, "the caller's server may play hold music into a room");
        }
    }
    Ok(())
}

/// Switches the leg to `node` that has this Call-ID.
async fn switch_leg(services: &Services, node: NodeId, call_id: &str) -> Result {
    let (Some(ari), Some(ami)) = (&services.ari, services.ami()) else {
        return Err("ARI or AMI is not connected".into());
    };
    let endpoint = ari.endpoint("PJSIP", &trunk(node)).await?;
    for leg in endpoint.map(|endpoint| endpoint.channel_ids).unwrap_or_default() {
        if ari.channel_variable(&leg, CALL_ID).await?.as_deref() != Some(call_id) {
            continue;
        }
        // Music that is playing would never be stopped after the switch.
        let peer = ari.channel_variable(&leg, "BRIDGEPEER").await?.unwrap_or_default();
        if peer.starts_with("PJSIP/") && ari.channel_variable(&peer, "CHANNEL(rtp,hold)").await?.as_deref() == Some("0")
        {
            let action = Action::new("Setvar").with("Channel", &leg);
            ami.send(action.with("Variable", "PJSIP_MOH_PASSTHROUGH()").with("Value", "yes"))
                .await?;
        }
    }
    Ok(())
}
