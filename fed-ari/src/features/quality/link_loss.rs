//! Tells the loss on a leg between servers from that before it.
//!
//! Asterisk passes gaps in the numbering on, so RTCP counts a phone's or provider's loss again on every further leg.

use std::{sync::Arc, time::Duration};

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

/// A sample with only the leg's own loss. `last` is the previous result.
pub(super) async fn verify(services: &Services, ami: &Ami, leg: &str, last: Sample, sample: Sample) -> Result<Sample> {
    let more = sample.since(last);
    let Some(node) = node_of_channel(leg).filter(|_| more.lost + more.sent_lost > 0) else {
        return Ok(sample);
    };
    let dialog = services.dialog_of(ami, leg).await?;
    let counts = services.peers.ask(node, COUNTS, &dialog, PEER_TIMEOUT).await?;
    Ok(Sample::read(services, ami, leg).await?.bounded(sample, counts))
}
