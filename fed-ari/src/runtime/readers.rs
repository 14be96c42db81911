//! Learns from Asterisk's hints which names phones watch, and bounds them.
//!
//! A SUBSCRIBE for any name creates a hint in `fed-hints`, which Asterisk keeps until the dialplan is reloaded. A later
//! subscription to that hint raises no event, so a name that exists is watched for as long as its hint does.
//!
//! Hints must not be removed: Asterisk 16 and 22 deadlock if `DialplanExtensionRemove` meets a new subscription.

use std::{collections::BTreeSet, time::Duration};

use fed_core::ids::Number;
use tokio::time::{Instant, timeout_at};

use super::{
    Fault, Services,
    busy_lamps::{PREFIX, exists},
};
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    client::AsteriskVersion,
};

/// Watched names that the map does not have. A key may be programmed before its user is added.
const UNKNOWN_NAMES: usize = 200;

/// The limit is applied after this many new names, or half as many as were kept if that is more.
const BATCH: usize = 100;

/// Listing drops the names whose hints are gone, and finds those beyond the limit that have come to exist.
const LIST_EVERY: Duration = Duration::from_secs(600);

/// On versions that raise no event for a new hint, a new lamp stays dark until the next listing.
const POLL_EVERY: Duration = Duration::from_secs(2);

fn listing_interval(services: &Services) -> Result<Duration, Fault> {
    let node = services.port.local().view().node(services.port.here())?;
    let version = node.and_then(|node| node.value.asterisk_version?.parse().ok());
    let is_polled = version.is_some_and(AsteriskVersion::has_silent_hints);
    Ok(if is_polled { POLL_EVERY } else { LIST_EVERY })
}

/// Follows the hints until the connection ends.
pub(super) async fn follow(services: &Services, ami: &Ami) -> Result<(), Fault> {
    // Creating a hint raises this event.
    let mut events = ami.events(&["ExtensionStatus"]);
    loop {
        let hints = ami.list(Action::new("ExtensionStateList")).await?;
        let mut watched = watch(services, hints.iter().flat_map(names).collect()).await?;
        let (due, mut kept) = (Instant::now() + listing_interval(services)?, watched.len());
        while let Ok(event) = timeout_at(due, events.recv()).await {
            for name in names(&event.ok_or(AmiError::Closed)?) {
                services.presence.busy_lamps.subscribe(&name);
                watched.insert(name);
            }
            if watched.len() >= kept + BATCH.max(kept / 2) {
                watched = watch(services, watched).await?;
                kept = watched.len();
            }
        }
    }
}

/// Watches only the names that exist and those of the others that have been watched longest, and returns them.
async fn watch(services: &Services, names: BTreeSet<String>) -> Result<BTreeSet<String>, Fault> {
    let (lamps, now) = (&services.presence.busy_lamps, Instant::now());
    let mut names = Vec::from_iter(names);
    names.sort_by_cached_key(|name| lamps.since(name).unwrap_or(now));
    let (mut kept, mut unknown) = (BTreeSet::new(), 0);
    for name in names {
        tokio::task::coop::consume_budget().await;
        let mut is_kept = exists(&services.port.local().view(), &name)?;
        if !is_kept {
            unknown += 1;
            is_kept = unknown <= UNKNOWN_NAMES;
        }
        // An edge may not have fetched the user yet. Each lookup is a round trip, so their number is limited too.
        if !is_kept
            && unknown <= 2 * UNKNOWN_NAMES
            && let Some(fetched) = services.port.lookup(&name).await
        {
            is_kept = exists(&fetched.view(), &name)?;
        }
        kept.extend(is_kept.then_some(name));
    }
    if unknown > UNKNOWN_NAMES {
        tracing::warn!("phones watch {unknown} unknown names; only the first {UNKNOWN_NAMES} are kept");
    }
    for forgotten in lamps.set_subscribed(&kept) {
        services.port.unfollow(&forgotten);
    }
    Ok(kept)
}

/// Our names in a hint such as `Fed:1001&Custom:x,CustomPresence:y`.
fn names(hint: &Packet) -> Vec<String> {
    let devices = hint.get("Hint").split(['&', ',']);
    let names = devices.filter_map(|device| Number::new(device.strip_prefix(PREFIX)?).ok());
    names.map(String::from).collect()
}
