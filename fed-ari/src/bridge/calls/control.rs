//! [`CallControl`] over ARI and over AMI.

use std::collections::HashSet;

use async_trait::async_trait;
use fed_core::ids::{DeviceId, NodeId};

use super::{legs, moved};
use crate::{
    ami::Action,
    bridge::backend::{BackendResult, CallControl},
    call::Router,
    classic::{Classic, Driver},
    client::{AriClient, Channel},
    port::MapPort,
    render::trunk,
};

/// [`moved::MOVED`] in Q.850.
const MOVED_CAUSE: u8 = 31;

#[async_trait]
impl CallControl for AriClient {
    async fn cancel_moved(
        &self,
        port: &dyn MapPort,
        router: &Router,
        device: &DeviceId,
        seen: &mut HashSet<String>,
    ) -> BackendResult<bool> {
        let endpoint = self.endpoint("PJSIP", device.as_str()).await?;
        let legs = endpoint.map(|endpoint| endpoint.channel_ids).unwrap_or_default();
        for leg in &legs {
            match moved::cancel(self, port, router, device, leg, seen).await {
                Ok(true) => tracing::debug!(%device, leg, "rerouted a call to a phone that moved"),
                Ok(false) => {}
                Err(error) => tracing::debug!(%device, leg, %error, "failed to reroute a call"),
            }
        }
        Ok(!legs.is_empty())
    }

    async fn silent_legs(&self, router: &Router, node: NodeId) -> BackendResult<Vec<Channel>> {
        Ok(legs::silent(self, router, node).await?)
    }

    async fn cancel(&self, router: &Router, leg: &Channel) -> BackendResult<()> {
        Ok(legs::cancel(self, router, leg).await?)
    }
}

#[async_trait]
impl CallControl for Classic {
    async fn cancel_moved(
        &self,
        port: &dyn MapPort,
        router: &Router,
        device: &DeviceId,
        seen: &mut HashSet<String>,
    ) -> BackendResult<bool> {
        let legs = unanswered_legs(self, device.as_str()).await?;
        for leg in &legs {
            let is_due = leg.state != "Down" || !seen.insert(leg.id.clone());
            if is_due && moved::sent_here(port, device, &leg.dialplan.exten) {
                self.cancel(router, leg).await?;
            }
        }
        Ok(!legs.is_empty())
    }

    async fn silent_legs(&self, _: &Router, node: NodeId) -> BackendResult<Vec<Channel>> {
        let mut legs = unanswered_legs(self, &trunk(node)).await?;
        legs.retain(|leg| leg.state == "Down");
        Ok(legs)
    }

    async fn cancel(&self, router: &Router, leg: &Channel) -> BackendResult<()> {
        router.recalling(&leg.dialplan.exten);
        let hangup = Action::new("Hangup")
            .with("Channel", &leg.name)
            .with("Cause", MOVED_CAUSE);
        self.ami()?.send(hangup).await?;
        Ok(())
    }
}

/// Each has the extension that its caller dialled.
async fn unanswered_legs(classic: &Classic, peer: &str) -> BackendResult<Vec<Channel>> {
    let (ami, mut legs) = (classic.ami()?, Vec::new());
    for channel in ami.list(Action::new("CoreShowChannels")).await? {
        let (name, state) = (channel.get("Channel"), channel.get("ChannelStateDesc"));
        if matches!(state, "Down" | "Ringing")
            && Driver::of_channel(name).is_some_and(|(_, found)| found == peer)
            && let Ok(dialled) = ami.variable(name, "EXTEN").await
        {
            let mut leg = Channel {
                id: channel.get("Uniqueid").to_owned(),
                name: name.to_owned(),
                state: state.to_owned(),
                ..Channel::default()
            };
            leg.dialplan.exten = dialled;
            legs.push(leg);
        }
    }
    Ok(legs)
}
