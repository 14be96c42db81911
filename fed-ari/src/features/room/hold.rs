//! Keeps hold music out of a room that a call from another server has reached by a transfer or a forward.
//!
//! The caller's server plays the music into an ordinary trunk leg, and only signals the hold on a leg to a room (see
//! `fed-leg`). Here the news that a leg now leads to a room travels back, server by server.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{sync::Arc, time::Duration};

use fed_core::ids::NodeId;

use crate::{
    ami::Ami,
    call::{Context, Result},
    live::{Change, End, Model, Side},
    names::node_of_channel,
    runtime::Services,
};

const REQUEST: PeerRequest<String, ()> = PeerRequest::new("signal-hold", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The variable that marks a leg to a room.
pub(crate) const LEADS_TO_ROOM: &str = "FED_ROOM";

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(REQUEST, move |from, call_id: String| {
        let services = Arc::clone(&shared);
        async move {
            switch_leg(&services, from, &call_id)
                .await
                .map_err(|why| why.to_string())
        }
    });
}

/// Marks a channel that is about to lead to a room.
pub(crate) async fn signal(cx: &mut Context<'_>) -> Result {
    cx.set(&format!("_{LEADS_TO_ROOM}"), "1").await?;
    if let Some(guest) = cx
        .services
        .calls(|model| model.terminal(cx.channel_name(), Side::Behind))
        && let Err(error) = tell_server(cx.services, &guest).await
    {
        tracing::debug!(%error, "the caller's server may play hold music into a room");
    }
    Ok(())
}

/// Signals for the parties that attended transfers bring into rooms, because no dialplan runs for those.
pub(super) async fn follow_transfers(services: &Services) -> Result {
    let signal = async |ami: Ami, change: Change| {
        let Some(path) = change.path() else { return Ok(()) };
        for ((_, channels), far_end) in path.sides().into_iter().zip(path.ends.iter().rev()) {
            let (guest, far) = (channels[0], channels[channels.len() - 1]);
            let may_lead_to_room = far != guest && node_of_channel(far).is_some();
            if node_of_channel(guest).is_some()
                && (matches!(far_end, End::Room(_))
                    || may_lead_to_room && ami.variable(far, LEADS_TO_ROOM).await? == "1")
            {
                tell_server(services, guest).await?;
            }
        }
        Ok(())
    };
    services
        .react_to_calls(
            |change| matches!(change, Change::Bridged(path) if !path.is_first),
            signal,
        )
        .await
}

/// Tells the server at the other end of the channel, if that is a trunk between nodes.
async fn tell_server(services: &Services, channel: &str) -> Result {
    if let Some(node) = node_of_channel(channel).filter(|node| services.live_nodes().contains(node)) {
        let dialog = services
            .dialog_of(&services.ami().ok_or("AMI is not connected")?, channel)
            .await?;
        services.peers.ask(node, REQUEST, &dialog, PEER_TIMEOUT).await?;
    }
    Ok(())
}

/// Switches the leg to `node` that has this Call-ID, and the legs before it.
async fn switch_leg(services: &Services, node: NodeId, dialog: &str) -> Result {
    let ami = services.ami().ok_or("AMI is not connected")?;
    let leg = services.leg_to(&ami, node, dialog).await?;
    // Music that is playing would never be stopped after the switch.
    let is_talking = |model: &Model, guest: &String| model.channel(guest).is_some_and(|guest| !guest.is_holding);
    let guest = services.calls(|model| {
        model
            .terminal(&leg, Side::Bridge)
            .filter(|guest| is_talking(model, guest))
    });
    if let Some(guest) = guest.filter(|guest| guest.starts_with("PJSIP/")) {
        ami.set_variable(&leg, "PJSIP_MOH_PASSTHROUGH()", "yes").await?;
        ami.set_variable(&leg, LEADS_TO_ROOM, "1").await?;
        tell_server(services, &guest).await?;
    }
    Ok(())
}
