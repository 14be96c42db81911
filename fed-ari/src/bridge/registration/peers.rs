//! Asks other nodes for their evidence about a device's contacts, and answers them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::ids::DeviceId;
use futures::future::join_all;
use tokio::time::sleep;

use super::{
    Heard,
    state::{Answer, Answers, Evidence, Rival},
};
use crate::{
    port::{MapPort, Registration},
    runtime::peers::{PeerError, PeerRequest, Peers, Senders},
};

const EVIDENCE: PeerRequest<Registration, Evidence> = PeerRequest::new("registration-evidence", Senders::Members);

/// How long a node is retried: connections take a moment to return after a partition heals.
const DEADLINE: Duration = Duration::from_secs(3);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_millis(50);

pub(super) fn serve(peers: &Peers, heard: Arc<Heard>) {
    peers.handle(EVIDENCE, move |_, registration| {
        std::future::ready(Ok(heard.evidence(&registration)))
    });
}

/// Omits rivals whose node is unreachable.
pub(super) async fn ask(port: &dyn MapPort, peers: Option<&Peers>, device: &DeviceId, rivals: Vec<Rival>) -> Answers {
    let deadline = Instant::now() + DEADLINE;
    let ask = async |rival: Rival| {
        while Instant::now() < deadline {
            if let Some(answer) = attempt(port, peers, device, &rival).await {
                return Some((rival, answer));
            }
            sleep(RETRY_DELAY).await;
        }
        None
    };
    Answers::from_iter(join_all(rivals.into_iter().map(ask)).await.into_iter().flatten())
}

async fn attempt(port: &dyn MapPort, peers: Option<&Peers>, device: &DeviceId, (node, uri): &Rival) -> Option<Answer> {
    let (registration, asked) = ((device.clone(), uri.clone()), Instant::now());
    let answer = |evidence| Answer {
        asked,
        round_trip: asked.elapsed(),
        evidence,
    };
    if let Some(peers) = peers {
        match peers.ask(*node, EVIDENCE, &registration, ATTEMPT_TIMEOUT).await {
            Ok(evidence) => return Some(answer(evidence)),
            Err(PeerError::Unreachable(_)) => return None,
            Err(_) => {}
        }
    }
    // An earlier release and Kamailio report only the age, and an edge may ask for nothing else.
    let age = port.heard(*node, &[registration], ATTEMPT_TIMEOUT).await?.pop();
    Some(answer(Evidence {
        age_us: age.and_then(|age| age?.as_micros().try_into().ok()),
        ..Evidence::default()
    }))
}
