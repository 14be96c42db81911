//! What the map holds about one device, and how a local registration is ordered against those at other nodes.
//!
//! The log cannot order registrations made on both sides of a partition. Nodes then compare registration ages, each
//! measured on its own monotonic clock, so wall clocks need not agree.

use std::{
    cmp::Ordering,
    collections::HashMap,
    time::{Duration, Instant},
};

use fed_core::{
    ids::{ContactUri, DeviceId, NodeId, Revision, SessionId},
    kv::StoreError,
    records::{Binding, Record},
};

use crate::port::{MapSnapshot, Registration};

/// A live binding of the same device at another node.
pub(crate) type Rival = (NodeId, Registration);

pub(crate) type Ages = HashMap<Rival, Age>;

/// Another node's report of how long ago a phone registered there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Age {
    pub(crate) asked: Instant,
    pub(crate) round_trip: Duration,
    pub(crate) age: Duration,
}

impl Age {
    /// `Greater` if a local registration made `at` is the later one; `Equal` if they are within the round trip.
    pub(crate) fn order(&self, at: Instant) -> Ordering {
        let ours = self.asked.saturating_duration_since(at);
        if ours + self.round_trip < self.age {
            Ordering::Greater
        } else if self.age < ours {
            Ordering::Less
        } else {
            Ordering::Equal
        }
    }
}

/// One device in the local replica.
pub(crate) struct DeviceBindings {
    pub(super) id: DeviceId,
    pub(super) node: NodeId,
    /// `None` while nothing can be proposed: there is no link to Asterisk, no session or no quorum.
    pub(super) session: Option<SessionId>,
    pub(super) revision: Revision,
    /// `None` if the map has no such device, as for an endpoint from Asterisk's own files.
    pub(super) max_contacts: Option<usize>,
    /// Bindings at this node, including those of ended sessions.
    pub(super) local: Vec<Binding>,
    /// Bindings at other nodes, and whether each is live.
    remote: Vec<(Record<Binding>, bool)>,
}

impl DeviceBindings {
    /// An unreadable replica counts as having no session, which defers every decision.
    pub(crate) fn read(snapshot: &MapSnapshot, id: &DeviceId, node: NodeId, session: Option<SessionId>) -> Self {
        let mut map = Self {
            id: id.clone(),
            node,
            session,
            revision: snapshot.revision,
            max_contacts: None,
            local: Vec::new(),
            remote: Vec::new(),
        };
        if let Err(error) = map.load(snapshot) {
            tracing::warn!(device = %id, %error, "failed to read bindings");
            map.session = None;
        }
        map
    }

    fn load(&mut self, snapshot: &MapSnapshot) -> Result<(), StoreError> {
        let view = snapshot.view();
        self.max_contacts = view.device(&self.id)?.map(|device| device.value.max_contacts.into());
        for binding in view.bindings_of(&self.id)? {
            if binding.value.node == self.node {
                self.local.push(binding.value);
            } else {
                let live = view.session(binding.value.session)?.is_some();
                self.remote.push((binding, live));
            }
        }
        Ok(())
    }

    /// This node's binding of the contact in any session.
    pub(super) fn binding(&self, uri: &ContactUri) -> Option<&Binding> {
        self.local.iter().find(|binding| binding.contact == *uri)
    }

    /// This node's binding of the contact in the current session.
    pub(super) fn live_binding(&self, uri: &ContactUri) -> Option<&Binding> {
        self.binding(uri)
            .filter(|binding| Some(binding.session) == self.session)
    }

    pub(crate) fn rivals(&self) -> Vec<Rival> {
        let live = self.remote.iter().filter(|(_, live)| *live);
        live.map(|(b, _)| (b.value.node, (self.id.clone(), b.value.contact.clone())))
            .collect()
    }

    /// Whether another node has a binding, live or not.
    pub(super) fn is_bound_elsewhere(&self) -> bool {
        !self.remote.is_empty()
    }

    /// Whether a live binding at another node was created after `basis`.
    pub(super) fn has_rival_since(&self, basis: Revision) -> bool {
        self.remote.iter().any(|(b, live)| *live && b.created > basis)
    }

    /// Whether any binding at another node was created after `basis`.
    pub(super) fn has_moved_since(&self, basis: Revision) -> bool {
        self.remote.iter().any(|(b, _)| b.created > basis)
    }

    /// Whether binding this contact would displace a binding that was created after `basis`, at a node without its session.
    /// This node keeps `kept` other bindings.
    pub(super) fn would_displace_newer(&self, uri: &ContactUri, kept: usize, basis: Revision) -> bool {
        let standing = || self.remote.iter().filter(|(b, live)| *live || b.created > basis);
        let is_full = Some(standing().count() + kept) >= self.max_contacts;
        standing().any(|(b, live)| !live && (is_full || b.value.contact == *uri))
    }

    /// `Greater` if a registration made `at` is later than some rival, `Less` if it is earlier than all of them, and
    /// `Equal` if that is unknown.
    pub(super) fn order(&self, at: Option<Instant>, ages: &Ages) -> Ordering {
        let against = |rival: Rival| {
            ages.get(&rival)
                .zip(at)
                .map_or(Ordering::Equal, |(age, at)| age.order(at))
        };
        self.rivals().into_iter().map(against).max().unwrap_or(Ordering::Equal)
    }
}
