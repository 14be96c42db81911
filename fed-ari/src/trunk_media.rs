//! The setting `trunk_media`: whether calls between servers may use Asterisk's native RTP bridge.
//!
//! See "Audio between servers" in `docs/internals/routing-design.md`.

use fed_core::{
    ids::NodeId,
    kv::StoreError,
    map::MapView,
    records::{Node, Record, setting::TRUNK_MEDIA},
};

/// The value with which a new federation starts: native legs only between servers without Debian's audio patch.
pub const AUTO: &str = "auto";
/// Native legs between all servers.
pub const NATIVE: &str = "native";
/// The default, so that an upgrade changes the audio of no call.
pub const RELAY: &str = "relay";
const ONE_HOP: &str = "one-hop";
/// The values of the setting.
#[doc(hidden)]
pub const CHOICES: &[&str] = &[AUTO, NATIVE, RELAY, ONE_HOP];

/// The capability of a node whose dialplan takes native legs, and that hooks a leg on request.
pub const CAPABILITY: &str = "native_legs";

/// The further capability of such a node if its Asterisk lacks Debian's audio patch.
pub(crate) const UNPATCHED: &str = "native_legs:unpatched";

/// Validates a value of the setting.
///
/// # Errors
/// The allowed values.
pub fn check(value: &str) -> Result<(), String> {
    CHOICES
        .contains(&value)
        .then_some(())
        .ok_or_else(|| format!("use {AUTO}, {NATIVE}, {RELAY} or {ONE_HOP}"))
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

/// Whether the setting asks for native legs at every server, whatever its build.
pub(crate) fn is_forced(view: &MapView<'_>) -> Result<bool, StoreError> {
    Ok(is_set_to(view, NATIVE)? || is_one_hop(view)?)
}

fn has(view: &MapView<'_>, node: NodeId, capability: &str) -> Result<bool, StoreError> {
    let is_capable = |node: Record<Node>| node.value.capabilities.iter().any(|name| name == capability);
    Ok(view.node(node)?.is_some_and(is_capable))
}

/// Whether a node's legs may be native. If so, its dialplan adds the frame hook to the other legs.
pub(crate) fn is_native_at(view: &MapView<'_>, node: NodeId) -> Result<bool, StoreError> {
    Ok(is_set_to(view, AUTO)? && has(view, node, UNPATCHED)? || is_forced(view)? && has(view, node, CAPABILITY)?)
}

#[cfg(test)]
mod tests {
    use fed_core::command::{Command, Expect};

    use super::*;
    use crate::{port::memory::MemoryMap, trunk_marks::testing::node};

    #[test]
    fn a_patched_build_gets_native_legs_only_on_request() {
        let (map, expect) = (MemoryMap::new(), Expect::Any);
        for (id, capabilities) in [(1, &[][..]), (2, &[CAPABILITY]), (3, &[CAPABILITY, UNPATCHED])] {
            let node = node(id, "192.0.2.1:5060", capabilities);
            map.apply(Command::PutNode { node, expect });
        }
        for (value, expected) in [
            (AUTO, [false, false, true]),
            (NATIVE, [false, true, true]),
            (ONE_HOP, [false, true, true]),
            (RELAY, [false, false, false]),
        ] {
            let (key, text) = (TRUNK_MEDIA.into(), value.to_owned().into());
            map.apply(Command::PutSetting {
                key,
                value: text,
                expect,
            });
            let snapshot = map.snapshot();
            let is_native = |id| is_native_at(&snapshot.view(), NodeId(id)).expect("reads");
            assert_eq!([1, 2, 3].map(is_native), expected, "{value}");
        }
    }
}
