//! The setting `trunk_media`: whether calls between servers may use Asterisk's native RTP bridge.
//!
//! See "Audio between servers" in `docs/internals/routing-design.md`.

use fed_core::{ids::NodeId, kv::StoreError, map::MapView};

/// The key of the setting.
pub const SETTING: &str = "trunk_media";
/// Its default.
pub const NATIVE: &str = "native";
const RELAY: &str = "relay";
const ONE_HOP: &str = "one-hop";

/// The capability of a node whose dialplan takes native legs, and that hooks a leg on request.
pub const CAPABILITY: &str = "native_legs";

/// Validates a value of the setting.
///
/// # Errors
/// The allowed values.
pub fn check(value: &str) -> Result<(), String> {
    let is_known = [NATIVE, RELAY, ONE_HOP].contains(&value);
    is_known
        .then_some(())
        .ok_or_else(|| format!("use {NATIVE}, {RELAY} or {ONE_HOP}"))
}

fn is_set_to(view: &MapView<'_>, value: &str) -> Result<bool, StoreError> {
    Ok(view.setting(SETTING)?.is_some_and(|set| set.value.as_str() == value))
}

/// Whether a server may leave the media path of a call in which only its own phone has `direct_media`.
pub(crate) fn is_one_hop(view: &MapView<'_>) -> Result<bool, StoreError> {
    is_set_to(view, ONE_HOP)
}

/// Whether legs between two nodes may be native. If so, their dialplans add the frame hook to the other legs.
pub(crate) fn is_native_between(view: &MapView<'_>, nodes: [NodeId; 2]) -> Result<bool, StoreError> {
    for node in nodes {
        let capabilities = view.node(node)?.map(|node| node.value.capabilities);
        if !capabilities.is_some_and(|names| names.iter().any(|name| name == CAPABILITY)) {
            return Ok(false);
        }
    }
    Ok(!is_set_to(view, RELAY)?)
}
