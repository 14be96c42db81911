//! The other end of a conversation that the heir of a floating address [resumes](crate::features::floating).

use std::{sync::Arc, time::Duration};

use fed_core::ids::{DeviceId, NodeId};
use serde::{Deserialize, Serialize};

use super::{
    Policy, failure, forget_departed,
    repairs::{Lost, Repairs},
};
use crate::{
    ami::Action,
    call::Result,
    features::floating::own_channel,
    live::{Key, Next},
    runtime::{
        Services,
        peers::{PeerError, PeerRequest, Senders},
    },
};

/// The reply says whether the heir is to go on.
const SERVICE: PeerRequest<Request, bool> = PeerRequest::new("resume", Senders::Members);
const TIMEOUT: Duration = Duration::from_secs(1);

/// Nodes of different versions exchange it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The previous holder.
    pub(crate) old: NodeId,
    /// The receiver's leg to it; at the previous holder itself, the phone's dialog.
    pub(crate) key: Key,
    /// The repair in which the phone waits at the sender.
    pub(crate) resumed: Key,
    pub(crate) device: DeviceId,
    pub(crate) phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The heir is about to send its INVITE, in place of a call back.
    Announce,
    /// The phone rings instead of replacing its call.
    Ringing,
    /// The same, if the other party is being resumed too.
    Meeting,
    /// The phone holds a call at a server that has given its address up, and is about to be called back.
    Stranded,
    Answered,
    /// The heir has not reached the phone, or leaves its call alone.
    Withdrawn,
    /// The phone's user has hung up.
    Ended,
    /// To the previous holder: the phone no longer has this dialog.
    Replaced,
}

impl Request {
    /// `None` if the node is unreachable.
    pub(crate) async fn send(&self, services: &Services, node: NodeId) -> Option<bool> {
        match (services
            .peers
            .ask(node, SERVICE, self, TIMEOUT + services.port.round_trip(node)))
        .await
        {
            Err(PeerError::Unreachable(_)) => None,
            reply => Some(reply == Ok(true)),
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, request: Request| {
        // In a task of its own, so that a release is finished also if the request is dropped.
        let task = tokio::spawn(answer(Arc::clone(&shared), from, request));
        async move { (task.await.map_err(|why| why.to_string())?).map_err(|why| why.to_string()) }
    });
}

async fn answer(services: Arc<Services>, heir: NodeId, request: Request) -> Result<bool> {
    let (services, Request { old, key, .. }) = (&*services, &request);
    let (repairs, ami) = (
        services.state::<Repairs>(),
        services.ami().ok_or("AMI is not connected")?,
    );
    let is_old = *old == services.port.here();
    let channel = match is_old {
        true => own_channel(services, key),
        false => services.calls(|model| model.leg_with(*old, key).cloned()),
    };
    forget_departed(&repairs, &ami, key).await;
    let waits = repairs.get(key).is_some();
    match (request.phase, channel) {
        (Phase::Meeting, _) => Ok(!repairs.has_ended(key)),
        (Phase::Withdrawn, _) => {
            repairs.forget_heir(key);
            Ok(true)
        }
        (Phase::Announce, channel) => {
            let peer = channel.and_then(|channel| services.calls(|model| model.peer(&channel).map(str::to_owned)));
            let is_ordinary = match peer {
                Some(peer) => ami.variable(&peer, "FED_ROUND").await?.is_empty(),
                None => waits,
            };
            let is_on = Policy::read(&services.port.local().view())?.is_on;
            Ok(is_ordinary && is_on && repairs.expect_heir(key, (heir, request.resumed.clone())))
        }
        (Phase::Ringing | Phase::Stranded | Phase::Answered, Some(channel)) if !waits => {
            let channels = [channel];
            // Audio shows that the previous holder is only cut off from the heir.
            if request.phase == Phase::Ringing && failure::has_audio(services, &ami, &channels).await == [true] {
                return Ok(false);
            }
            let lost = Lost {
                node: *old,
                party: Next::Phone(request.device.clone()),
                places: vec![(heir, request.resumed.clone())],
            };
            failure::release_leg(services, &ami, *old, (&channels[0], Some(lost)), &channels).await?;
            Ok(!repairs.has_ended(key))
        }
        (Phase::Ringing | Phase::Stranded | Phase::Answered, _) => Ok(waits),
        (phase @ (Phase::Ended | Phase::Replaced), channel) => {
            if phase == Phase::Ended {
                repairs.end(key);
            }
            if let Some(channel) = channel.filter(|_| !waits) {
                ami.send(Action::new("Hangup").with("Channel", channel)).await?;
            }
            Ok(true)
        }
    }
}
