//! Finds the answered legs on which no audio arrives.

use super::{link_loss, sample::Sample};
use crate::{
    ami::Ami,
    call::Result,
    live::{End, Model, Side, Stop},
    names::node_of_channel,
    runtime::Services,
};

/// More packets than a key press has.
const AUDIO_PACKETS: u32 = 25;

/// Tells the findings whether audio arrives, unless they were told so `before`. Returns what they know now.
pub(super) async fn report(
    services: &Services,
    ami: &Ami,
    leg: &str,
    sample: Sample,
    before: Option<bool>,
) -> Option<bool> {
    let has_audio = match sample.counts() {
        (_, AUDIO_PACKETS..) => true,
        (_, 0) if before.is_none() && is_expected(services, ami, leg).await.unwrap_or(false) => false,
        _ => return before,
    };
    services.note_audio(leg, has_audio);
    Some(has_audio)
}

async fn is_expected(services: &Services, ami: &Ami, leg: &str) -> Result<bool> {
    // A paged phone or a listener in a room may be muted. The room may be at another server.
    let is_in_room = |model: &Model| {
        matches!(model.walk(leg, Side::Bridge).1, Stop::Conference(_))
            || matches!(model.end(leg, Side::Bridge), End::Room(_))
    };
    if services.calls(|model| model.is_on_hold(leg) || is_in_room(model)) {
        return Ok(false);
    }
    let is_direct = ami.variable(leg, "CHANNEL(rtp,direct)").await?.contains(':');
    Ok(match node_of_channel(leg) {
        _ if is_direct => false,
        // Another server has nothing to send while its own party is silent.
        Some(node) => link_loss::counts_at(services, ami, node, leg).await?.0 >= AUDIO_PACKETS,
        None => true,
    })
}
