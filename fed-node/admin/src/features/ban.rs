//! Names the addresses that are banned automatically.

use super::Feature;
use crate::client::bans;
use crate::doctor::{Finding, Known, Probe, ok, warn};

pub(super) const FEATURE: Feature = Feature::checking(&[Probe {
    name: "bans",
    why: "a phone at a banned address cannot register or call, not even an emergency number",
    run: |known| Box::pin(check(known)),
}]);

/// `None` without automatic bans.
async fn check(known: &Known) -> Option<Finding> {
    let addresses = bans::automatic(known.client.as_ref()?).await;
    Some(match (bans::describe(&addresses)?, addresses.first()?) {
        (seen, address) if bans::is_private(address) => {
            warn(seen, format!("correct that phone, then: fed-node ban remove {address}"))
        }
        (seen, _) => ok(seen),
    })
}
