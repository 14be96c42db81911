//! Keeps hold music out of a room that a call from another server has reached by a transfer or a forward.
//!
//! The caller's server plays the music into an ordinary trunk leg, and only signals the hold on a leg to a room (see
//! `fed-leg`). Here the news that a leg now leads to a room travels back, server by server.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{sync::Arc, time::Duration};

use fed_core::ids::NodeId;
use tokio::time::sleep;

use crate::{
    ami::Action,
    call::{Context, Result},
    names::node_of_channel,
    render::trunk,
    runtime::Services,
};

const REQUEST: PeerRequest<String, ()> = PeerRequest::new("signal-hold", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The variable that marks a leg to a room.
pub(crate) const LEADS_TO_ROOM: &str = "FED_ROOM";
const LINK: &str = "Local/_attended@transfer-";
/// The first member of each room's bridge.
const ANNOUNCER: &str = "CBAnn/fed-";
/// Asterisk completes a transfer just after its events.
const POLL: Duration = Duration::from_millis(50);
const POLLS: usize = 20;
const CALL_ID: &str = "CHANNEL(pjsip,call-id)";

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
    let signal = async { tell_server(cx.services, &beyond_locals(cx.services, cx.channel_name()).await?).await };
    if let Err(error) = signal.await {
        tracing::debug!(%error, "the caller's server may play hold music into a room");
    }
    Ok(())
}

/// Signals for the parties that attended transfers bring into rooms, because no dialplan runs for those.
pub(super) async fn follow_transfers(services: &Services) -> Result {
    let mut events = services.connected().await.events(&["AttendedTransfer", "Newchannel"]);
    while let Some(event) = events.recv().await {
        let signalled = match (event.event(), event.get("Channel").strip_suffix(";1")) {
            ("AttendedTransfer", _) if event.get("DestType") == "App" => {
                let is_first = event.get("OrigBridgeUniqueid").is_empty();
                let replaced = event.get(if is_first {
                    "OrigTransfererChannel"
                } else {
                    "SecondTransfererChannel"
                });
                took_over(services, event.get("TransfereeChannel"), replaced).await
            }
            ("AttendedTransfer", _) => {
                joined(
                    services,
                    event.get("TransfereeChannel"),
                    event.get("TransferTargetChannel"),
                )
                .await
            }
            (_, Some(pair)) if pair.starts_with(LINK) => linked(services, pair).await,
            _ => Ok(()),
        };
        if let Err(error) = signalled {
            tracing::debug!(%error, "the caller's server may play hold music into a room");
        }
    }
    Ok(())
}

/// The transferee takes over the transferrer's channel with its variables. Asterisk raises the event before that
/// masquerade, and hangs up the replaced channel after it.
async fn took_over(services: &Services, transferee: &str, replaced: &str) -> Result {
    for _ in 0..POLLS {
        if read(services, replaced, "CHANNEL(name)").await.is_err() {
            break;
        }
        sleep(POLL).await;
    }
    joined(services, transferee, transferee).await
}

async fn joined(services: &Services, transferee: &str, target: &str) -> Result {
    let target = if target.is_empty() { transferee } else { target };
    for (near, guest) in [(target, transferee), (transferee, target)] {
        if read(services, &beyond_locals(services, near).await?, LEADS_TO_ROOM).await? == "1" {
            return tell_server(services, &beyond_locals(services, guest).await?).await;
        }
    }
    Ok(())
}

/// Asterisk joins a guest to a conference at this server by a pair of Local channels. It raises no transfer event if the
/// transferrer was alone there.
async fn linked(services: &Services, pair: &str) -> Result {
    for _ in 0..POLLS {
        sleep(POLL).await;
        let one = read(services, &format!("{pair};1"), "BRIDGEPEER").await?;
        let other = read(services, &format!("{pair};2"), "BRIDGEPEER").await?;
        for (members, guest) in [(&one, &other), (&other, &one)] {
            if members.contains(ANNOUNCER) && !guest.is_empty() {
                return tell_server(services, &beyond_locals(services, guest).await?).await;
            }
        }
    }
    Ok(())
}

async fn read(services: &Services, channel: &str, name: &str) -> Result<String> {
    let ami = services.ami().ok_or("AMI is not connected")?;
    Ok(ami.variable(channel, name).await?)
}

async fn beyond_locals(services: &Services, channel: &str) -> Result<String> {
    let ami = services.ami().ok_or("AMI is not connected")?;
    Ok(ami.beyond_locals(channel).await?)
}

/// Tells the server at the other end of the channel, if that is a trunk between nodes.
async fn tell_server(services: &Services, channel: &str) -> Result {
    if let Some(node) = node_of_channel(channel).filter(|node| services.live_nodes().contains(node)) {
        let call_id = read(services, channel, CALL_ID).await?;
        services.peers.ask(node, REQUEST, &call_id, PEER_TIMEOUT).await?;
    }
    Ok(())
}

/// Switches the leg to `node` that has this Call-ID, and the legs before it.
async fn switch_leg(services: &Services, node: NodeId, call_id: &str) -> Result {
    let (Some(ari), Some(ami)) = (&services.ari, services.ami()) else {
        return Err("ARI or AMI is not connected".into());
    };
    let endpoint = ari.endpoint("PJSIP", &trunk(node)).await?;
    for leg in endpoint.map(|endpoint| endpoint.channel_ids).unwrap_or_default() {
        // Another call's leg that is ending cannot be read.
        let found = ari.channel_variable(&leg, CALL_ID).await.ok().flatten();
        if found.as_deref() != Some(call_id) {
            continue;
        }
        let peer = beyond_locals(services, &read(services, &leg, "BRIDGEPEER").await?).await?;
        // Music that is playing would never be stopped after the switch.
        if peer.starts_with("PJSIP/") && read(services, &peer, "CHANNEL(rtp,hold)").await? == "0" {
            for (name, value) in [("PJSIP_MOH_PASSTHROUGH()", "yes"), (LEADS_TO_ROOM, "1")] {
                let action = Action::new("Setvar").with("Channel", &leg);
                ami.send(action.with("Variable", name).with("Value", value)).await?;
            }
            tell_server(services, &peer).await?;
        }
    }
    Ok(())
}
