//! Serves the callers of a queue in order: one is offered a member only while a phone rings for each earlier one.
//!
//! `app_queue` lets as many callers try as it takes members for free, and the first to try wins. But such a member may
//! be in another queue's wrap-up, or have a phone that refuses every call.

use std::time::{Duration, UNIX_EPOCH};

use tokio::time::{Instant, sleep};

use crate::{
    ami::Action,
    call::Result,
    live::{Model, State},
    names::PREFIX,
    runtime::Services,
};

/// An offer that has lasted this long counts as ringing. Some phones never say so, and early media does not.
const PRESUMED_RINGING_MS: u64 = 2_000;
/// How long a caller who has just joined waits for the earlier ones, so that a burst of calls rings together. Others
/// do not wait, because they would keep the member from the first caller again and again.
const BURST: Duration = Duration::from_millis(700);
const POLL: Duration = Duration::from_millis(20);

/// Whether the caller for whom the channel `offer` calls a member may have that member.
pub(super) async fn is_next(services: &Services, queue: &str, offer: &str) -> Result<bool> {
    let deadline = Instant::now() + BURST;
    // No member has this name, so only callers are listed.
    let status = Action::new("QueueStatus").with("Queue", format!("{PREFIX}{queue}"));
    let mut entries = services.ami().ok_or("no AMI")?.list(status.with("Member", "~")).await?;
    entries.retain(|entry| entry.event() == "QueueEntry");
    if entries.len() < 2 {
        return Ok(true);
    }
    services.catch_up_with(offer).await;
    let callers = Vec::from_iter(entries.iter().map(|entry| entry.get("Channel")));
    let Some(position) = services.calls(|model| position(model, &callers, offer)) else {
        return Ok(true);
    };
    let has_just_joined = ["0", "1"].contains(&entries[position].get("Wait"));
    loop {
        let now_ms = UNIX_EPOCH.elapsed()?.as_millis() as u64;
        let are_served = |model: &Model| {
            callers[..position]
                .iter()
                .all(|caller| is_served(model, caller, now_ms))
        };
        if services.calls(are_served) {
            return Ok(true);
        }
        if !has_just_joined || Instant::now() >= deadline {
            return Ok(false);
        }
        sleep(POLL).await;
    }
}

fn position(model: &Model, callers: &[&str], offer: &str) -> Option<usize> {
    let call = &model.channel(offer)?.call;
    let is_in_call = |caller: &&str| model.channel(caller).is_some_and(|caller| caller.call == *call);
    callers.iter().position(is_in_call)
}

/// Whether a member's phone rings for a caller, or the caller has stopped waiting.
fn is_served(model: &Model, caller: &str, now_ms: u64) -> bool {
    let Some(channel) = model.channel(caller).filter(|_| !model.is_connected(caller)) else {
        return true;
    };
    let is_offer = |name: &&String| name.starts_with("Local/") && name.contains("@fed-agent-") && name.ends_with(";1");
    let offers = model.channels_of(&channel.call).filter(is_offer);
    offers
        .filter_map(|name| model.channel(name))
        .any(|offer| match offer.state {
            State::Ringing => true,
            // A member who has transferred the caller here.
            State::Up => false,
            State::Down | State::Calling => now_ms >= offer.created_ms + PRESUMED_RINGING_MS,
        })
}
