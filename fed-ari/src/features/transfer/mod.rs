//! Attended transfers by a phone that has changed servers between its two calls.
//!
//! The transferee calls the consultation's server with the `Replaces` header (RFC 3891), and that Asterisk puts the leg in
//! the transferrer's place.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use super::room::{self, LEADS_TO_ROOM};
use crate::{
    ami::Action,
    call::{Context, Ending, Feature, Result, Step, Then, entry},
    live::Side,
    runtime::{Calls, Services},
};

pub(super) const FEATURE: Feature = Feature::new(&[entry!("fed-transfer/s", complete)])
    .with_dialplan(&[include_str!("transfer.conf")])
    .with_task(|services, _| {
        serve(&services);
        Box::pin(std::future::pending())
    });

const SERVICE: PeerRequest<(String, String), Target> = PeerRequest::new("transfer-target", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// What the transferrer is connected to.
#[derive(Serialize, Deserialize)]
enum Target {
    /// With the parts of its caller ID, and whether it leads to a room at a further server.
    Party([String; 3], bool),
    /// A room at that server, as `FED_HOSTED` names it. `ConfBridge` cannot swap a member, so the transferrer has been
    /// hung up.
    Room(String),
}

const CALLER_ID: [&str; 3] = ["name", "num", "pres"];

fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |_, (channel, call_id): (String, String)| {
            let services = Arc::clone(&shared);
            async move {
                target(&services, &channel, &call_id)
                    .await
                    .map_err(|why| why.to_string())
            }
        });
}

/// Fails unless the channel is answered and has this Call-ID.
async fn target(services: &Services, channel: &str, call_id: &str) -> Result<Target> {
    let ami = services.ami().ok_or("AMI is not connected")?;
    let read = async |name: &str| ami.variable(channel, name).await;
    if read("CHANNEL(pjsip,call-id)").await? != call_id || read("CHANNEL(state)").await? != "Up" {
        return Err("this is another call, or it is not answered".into());
    }
    let hosted = read("FED_HOSTED").await?;
    if hosted.starts_with("room/") && read("CHANNEL(appname)").await? == "ConfBridge" {
        ami.send(Action::new("Hangup").with("Channel", channel)).await?;
        return Ok(Target::Room(hosted));
    }
    let mut caller_id = <[String; 3]>::default();
    for (part, value) in CALLER_ID.iter().zip(&mut caller_id) {
        *value = read(&format!("CONNECTEDLINE({part})")).await?;
    }
    let party = services
        .calls(|model| model.terminal(channel, Side::Bridge))
        .unwrap_or_default();
    services.hook_far_end(&party).await;
    let leads_to_room = !party.is_empty() && ami.variable(&party, LEADS_TO_ROOM).await.is_ok_and(|set| set == "1");
    Ok(Target::Party(caller_id, leads_to_room))
}

/// If this fails, the transferrer's phone rings again.
async fn complete(cx: &mut Context<'_>) -> Result<Step> {
    let ([replaces], source) = (cx.read(["FED_REPLACES"]).await?, cx.source().await?);
    let Some(device) = source.device.filter(|_| !replaces.is_empty()) else {
        return Ok(Step::End(Ending::UNKNOWN));
    };
    let call_id = replaces.split(';').next().unwrap_or_default();
    let mut calls = cx
        .services
        .poll(&Calls::Of(vec![device.clone()]))
        .await
        .calls(&[device]);
    calls.retain(|call| call.node != cx.services.port.here());
    for call in calls {
        let request = (call.channel.clone(), call_id.to_owned());
        match cx.services.peers.ask(call.node, SERVICE, &request, PEER_TIMEOUT).await {
            Ok(Target::Room(hosted)) => {
                room::signal(cx).await?;
                cx.set("FED_HOSTED", &hosted).await?;
                return Ok(Step::enter("fed-hosted/s", ""));
            }
            Ok(Target::Party(caller_id, leads_to_room)) => {
                // Asterisk drops the update that the other server sends between its answer and the ACK.
                for (part, value) in CALLER_ID.iter().zip(&caller_id).rev() {
                    let silently = if *part == CALLER_ID[0] { "" } else { ",i" };
                    cx.set(&format!("CONNECTEDLINE({part}{silently})"), value).await?;
                }
                if leads_to_room {
                    room::signal(cx).await?;
                }
                let leg = cx.router.service_leg(call.node, "fed-transfer//", 0).await?;
                let target = if leads_to_room { "fed-room/" } else { "" };
                let dial = format!("Dial({leg},,giIb(fed-transfer^leg^1({target})))");
                return Ok(Step::Execute(dial, Then::end(Ending::FAILED)));
            }
            Err(error) => tracing::debug!(channel = call.channel, %error, "not the target of a transfer"),
        }
    }
    Ok(Step::End(Ending::FAILED))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn it_cannot_be_dialled_and_an_unknown_dialog_returns_to_the_transferrer() {
        let (office, mut dialled) = (Office::new(), Script::of("cat"));
        assert_eq!(
            office.call(&mut dialled, "fed-transfer/s", "").await,
            Step::End(Ending::UNKNOWN)
        );
        let mut transferred = dialled
            .with("BLINDTRANSFER", "PJSIP/ann-02")
            .with("FED_REPLACES", "x;to-tag=1;from-tag=2");
        assert_eq!(
            office.call(&mut transferred, "fed-transfer/s", "").await,
            Step::End(Ending::FAILED)
        );
    }
}
