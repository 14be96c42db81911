//! The other servers, as far as calls reach them.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Longer than anybody lets a phone ring.
const RINGS: Duration = Duration::from_secs(300);

/// What is remembered before what is old is looked for and forgotten.
const MANY: usize = 1_024;

/// Which nodes calls were sent to, and which of them do not answer SIP.
#[derive(Default)]
pub(super) struct Beyond {
    /// Nodes, and the PJSIP endpoints by which a call was sent there, with the time of the last one.
    sent: Mutex<HashMap<(NodeId, String), Instant>>,
    /// Those of which nobody was told yet.
    new: Mutex<BTreeSet<NodeId>>,
    told: Notify,
    silent: Mutex<BTreeSet<NodeId>>,
}

impl Beyond {
    pub(super) fn note(&self, node: NodeId, endpoint: String) {
        let mut sent = self.sent.lock();
        if sent.len() >= MANY && sent.len().is_power_of_two() {
            sent.retain(|_, at| at.elapsed() < RINGS);
        }
        sent.insert((node, endpoint), Instant::now());
        self.new.lock().insert(node);
        self.told.notify_one();
    }

    /// Waits until calls have been sent to other nodes; each is told once.
    pub(super) async fn sent(&self) -> BTreeSet<NodeId> {
        loop {
            let new = std::mem::take(&mut *self.new.lock());
            if !new.is_empty() {
                return new;
            }
            self.told.notified().await;
        }
    }

    /// The endpoints by which calls were sent to a node that may ring still.
    pub(super) fn endpoints(&self, node: NodeId) -> Vec<String> {
        let sent = self.sent.lock();
        let there = sent.iter().filter(|((to, _), at)| *to == node && at.elapsed() < RINGS);
        there.map(|((_, endpoint), _)| endpoint.clone()).collect()
    }

    pub(super) fn silent(&self) -> BTreeSet<NodeId> {
        self.silent.lock().clone()
    }

    /// True where that is news.
    pub(super) fn set_silent(&self, node: NodeId, is_silent: bool) -> bool {
        let mut silent = self.silent.lock();
        if is_silent {
            silent.insert(node)
        } else {
            silent.remove(&node)
        }
    }

    pub(super) fn forget_silent(&self) {
        self.silent.lock().clear();
    }
}
