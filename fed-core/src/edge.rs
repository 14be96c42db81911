//! Edge nodes: servers that are not cluster members and hold only a part of the map.
//!
//! The leader keeps a [`Projection`] for each edge and sends its [`Update`]s, which the edge applies to its
//! [`PartialMap`]. That has the tables of the full map, so the same code reads both.

use crate::command::{Command, Expect};
use crate::features::AtEdges;
use crate::ids::{NodeId, UserId};
use crate::kinds::{RecordCommand, Schedule};
use crate::kv::StoreError;
use crate::map::MapView;
pub use crate::map::partial::{PartialMap, Update};
pub use crate::map::projection::{Projection, Subscription};
use crate::records::{Device, Node};

/// The entry in [`Node::capabilities`] that marks an edge node.
pub const CAPABILITY: &str = "edge";

/// Whether the node is an edge node.
#[must_use]
pub fn is_edge(node: &Node) -> bool {
    node.capabilities.iter().any(|name| name == CAPABILITY)
}

/// Whether the device can register here. An edge has the digests of its own users only.
#[must_use]
pub fn has_digest(device: &Device) -> bool {
    !device.credentials.md5_ha1.is_empty()
}

/// All edge nodes, in the order of their ids.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn nodes(view: &MapView<'_>) -> Result<Vec<Node>, StoreError> {
    Ok(view
        .nodes()?
        .into_iter()
        .map(|node| node.value)
        .filter(is_edge)
        .collect())
}

/// Whether an edge may propose this kind of command. The limits on a member's own commands apply in addition.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn permits(view: &MapView<'_>, edge: NodeId, command: &Command) -> Result<bool, StoreError> {
    let user = match command {
        Command::Bind { .. } | Command::Unbind { .. } | Command::OpenSession { .. } | Command::EndSession { .. } => {
            return Ok(true);
        }
        // Only an update, so that a removed edge cannot put itself back.
        Command::PutNode { node, expect } => return Ok(is_edge(node) && matches!(expect, Expect::Revision(_))),
        Command::PutUser { user, .. } => user.id.clone(),
        _ => match RecordCommand::of(command) {
            Some(RecordCommand { schema, record, .. }) if schema.at_edges == AtEdges::WrittenForOwner => {
                UserId::stored(record.id)
            }
            Some(put) => return Schedule::only_switches(view, &put),
            None => return Ok(false),
        },
    };
    is_bound_at(view, &user, edge)
}

/// Whether a device of the user has a binding at the node, live or not.
pub(crate) fn is_bound_at(view: &MapView<'_>, user: &UserId, node: NodeId) -> Result<bool, StoreError> {
    for device in view.phones_of(user)? {
        if view
            .bindings_of(&device)?
            .iter()
            .any(|binding| binding.value.node == node)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
