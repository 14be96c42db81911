//! The setting `trunk_media`: whether calls between servers may use Asterisk's native RTP bridge.
//!
//! See "Audio between servers" in `docs/internals/routing-design.md`.

use fed_core::{
    ids::NodeId,
    kv::StoreError,
    map::MapView,
    records::{Node, Record, setting::TRUNK_MEDIA},
};

/// The value with which a new federation starts.
pub const NATIVE: &str = "native";
/// The default, so that an upgrade changes the audio of no call.
pub const RELAY: &str = "relay";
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
    Ok(view
        .setting(TRUNK_MEDIA)?
        .is_some_and(|set| set.value.as_str() == value))
}

/// Whether a server may leave the media path of a call in which only its own phone has `direct_media`.
pub(crate) fn is_one_hop(view: &MapView<'_>) -> Result<bool, StoreError> {
    is_set_to(view, ONE_HOP)
}

/// Whether a node's legs may be native. If so, its dialplan adds the frame hook to the other legs.
pub(crate) fn is_native_at(view: &MapView<'_>, node: NodeId) -> Result<bool, StoreError> {
    let is_capable = |node: Record<Node>| node.value.capabilities.iter().any(|name| name == CAPABILITY);
    Ok((is_set_to(view, NATIVE)? || is_one_hop(view)?) && view.node(node)?.is_some_and(is_capable))
}
