//! Tells the loss on a leg between servers from that before it.
//!
//! Asterisk passes gaps in the numbering on, so RTCP counts a phone's or provider's loss again on every further leg.

use std::{sync::Arc, time::Duration};

use fed_core::ids::NodeId;
use tokio::time::sleep;

use super::sample::Sample;
use crate::{
    ami::Ami,
    call::Result,
    names::node_of_channel,
    runtime::{
        Services,
        peers::{PeerRequest, Senders},
    },
};

/// Returns [`Sample::counts`] for the leg with this Call-ID.
const COUNTS: PeerRequest<String, (u32, u32)> = PeerRequest::new("leg-counts", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// A packet that a busy Asterisk has not read from its socket yet looks lost, but not for this long.
const SECOND_READING: Duration = Duration::from_millis(100);

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(COUNTS, move |from, dialog: String| {
        let services = Arc::clone(&shared);
        async move {
            let read = async {
                let ami = services.ami().ok_or("AMI is not connected")?;
                Sample::read(&services, &ami, &services.leg_to(&ami, from, &dialog).await?).await
            };
            read.await.map(Sample::counts).map_err(|why| why.to_string())
        }
    });
}

/// The [`Sample::counts`] of a leg's other end.
pub(super) async fn counts_at(services: &Services, ami: &Ami, node: NodeId, leg: &str) -> Result<(u32, u32)> {
    let dialog = services.dialog_of(ami, leg).await?;
    Ok(services.peers.ask(node, COUNTS, &dialog, PEER_TIMEOUT).await?)
}

/// A sample with only the leg's own loss. `last` is the previous result.
pub(super) async fn verify(services: &Services, ami: &Ami, leg: &str, last: Sample, sample: Sample) -> Result<Sample> {
    let Some(node) = node_of_channel(leg).filter(|_| sample.has_loss_since(last)) else {
        return Ok(sample);
    };
    let dialog = services.dialog_of(ami, leg).await?;
    let compare = async |before| -> Result<Sample> {
        let counts = services.peers.ask(node, COUNTS, &dialog, PEER_TIMEOUT).await?;
        Ok(Sample::read(services, ami, leg).await?.bounded(before, counts))
    };
    let first = compare(sample).await?;
    if !first.has_loss_since(last) {
        return Ok(first);
    }
    sleep(SECOND_READING).await;
    Ok(compare(first).await.map_or(first, |second| second.confirming(first)))
}
