//! A capability expires by the clock of the node that checks it, so the issuer translates the time.

use std::collections::BTreeMap;

use fed_core::{capability, ids::NodeId};
use parking_lot::Mutex;

use super::{Router, dialling::Dialling, router::unix_s};
use crate::port::MapSnapshot;

/// By how many seconds each node's clock is ahead of this one's.
#[derive(Default)]
pub(super) struct Clocks(Mutex<BTreeMap<NodeId, i32>>);

impl Clocks {
    fn ahead_s(&self, node: NodeId) -> i32 {
        self.0.lock().get(&node).copied().unwrap_or(0)
    }

    /// Reissues the capabilities for nodes whose clocks differ.
    pub(super) fn translate(&self, decision: &mut Dialling, snapshot: &MapSnapshot) {
        for (node, dial) in decision.remote_legs() {
            if self.ahead_s(node) != 0
                && let Ok(Some(key)) = snapshot.view().capability_key()
                && let Some(shifted) = shift(dial, &key, node, self.ahead_s(node))
            {
                *dial = shifted;
            }
        }
    }
}

/// The dial string with its capability expiring so much later.
fn shift(dial: &str, key: &[u8; 32], node: NodeId, seconds: i32) -> Option<String> {
    let (user, _) = dial.split_once("/sip:")?.1.split_once('@')?;
    let mut claims = capability::verify(key, node, user, 0).ok()?;
    claims.expires_unix_s = claims.expires_unix_s.saturating_add_signed(seconds);
    Some(dial.replacen(user, &capability::mint(key, node, &claims), 1))
}

impl Router {
    /// Records how far another node's wall clock is ahead of this one's; negative if it is behind.
    pub fn set_clock_ahead(&self, node: NodeId, seconds: i32) {
        self.clocks.0.lock().insert(node, seconds);
    }

    /// The current Unix time by a node's clock.
    pub fn unix_s_at(&self, node: NodeId) -> u32 {
        unix_s().saturating_add_signed(self.clocks.ahead_s(node))
    }
}
