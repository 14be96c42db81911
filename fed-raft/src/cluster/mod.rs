//! The handle that a host program holds, and the parts behind it. Each task has an `impl` block of its own.

pub(crate) mod hooks;
mod service;
mod start;
pub(crate) mod status;
mod upkeep;

use std::sync::Arc;

use fed_machine::machine::Machine;

use crate::base::lifecycle::Life;
use start::Parts;

// The API reference lists the blocks in this order.
mod api {
    mod lifecycle;

    mod data;

    mod members;

    mod monitoring;

    mod requests;
}

/// A running node. Clones refer to the same node.
///
/// The methods are grouped by task:
///
/// - [Creating, starting and stopping](#creating-starting-and-stopping)
/// - [Writing](#writing), [reading](#reading) and [watching](#watching)
/// - [Sessions](#sessions)
/// - [Backups](#backups)
/// - [Changing the membership](#changing-the-membership)
/// - [Monitoring](#monitoring)
/// - [Requests between members](#requests-between-members)
/// - [Setting hooks late](#setting-hooks-late)
///
/// Dropping the last handle, or the tokio runtime, stops the node without a leadership transfer. Prefer
/// [`shutdown`](Self::shutdown).
pub struct Cluster<M: Machine> {
    node: Arc<Parts<M>>,
    /// The node's own tasks do not hold this.
    held: Arc<Held>,
}

/// Stops the node when the last handle is dropped.
struct Held(Life);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.end("all its handles were dropped");
    }
}

impl<M: Machine> Clone for Cluster<M> {
    fn clone(&self) -> Self {
        Self {
            node: self.node.clone(),
            held: self.held.clone(),
        }
    }
}

impl<M: Machine> std::fmt::Debug for Cluster<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("identity", &self.node.engine.identity)
            .field("address", &self.node.bound)
            .finish_non_exhaustive()
    }
}
