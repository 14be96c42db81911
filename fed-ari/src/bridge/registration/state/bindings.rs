//! What the map holds about one device.

use std::sync::Arc;

use fed_core::{
    ids::{ContactUri, DeviceId, NodeId, Revision, SessionId},
    kv::StoreError,
    records::{Binding, Record},
};

use crate::{
    port::MapSnapshot,
    runtime::floating::{Hold, Holdings},
};

/// A live binding of the same device at another node.
pub(crate) type Rival = (NodeId, ContactUri);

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
    pub(super) local: Vec<Record<Binding>>,
    /// Bindings at other nodes, and whether each is live.
    remote: Vec<(Record<Binding>, bool)>,
    pub(crate) holdings: Arc<Holdings>,
}

impl DeviceBindings {
    /// An unreadable replica counts as having no session, which defers every decision.
    pub(crate) fn read(
        snapshot: &MapSnapshot,
        id: &DeviceId,
        node: NodeId,
        session: Option<SessionId>,
        holdings: Arc<Holdings>,
    ) -> Self {
        let mut map = Self {
            id: id.clone(),
            node,
            session,
            revision: snapshot.revision,
            max_contacts: None,
            local: Vec::new(),
            remote: Vec::new(),
            holdings,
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
                self.local.push(binding);
            } else {
                let live = view.session(binding.value.session)?.is_some();
                self.remote.push((binding, live));
            }
        }
        Ok(())
    }

    /// This node's binding of the contact in any session.
    pub(super) fn binding(&self, uri: &ContactUri) -> Option<&Binding> {
        self.local.iter().map(|b| &b.value).find(|b| b.contact == *uri)
    }

    /// This node's binding of the contact in the current session.
    pub(super) fn live_binding(&self, uri: &ContactUri) -> Option<&Binding> {
        self.binding(uri)
            .filter(|binding| Some(binding.session) == self.session)
    }

    /// The live bindings at other nodes.
    pub(super) fn rivals(&self) -> impl Iterator<Item = &Record<Binding>> {
        self.remote.iter().filter(|(_, live)| *live).map(|(binding, _)| binding)
    }

    pub(super) fn hold(&self, uri: &ContactUri) -> Hold<'_> {
        self.holdings.of(uri)
    }

    /// Another node's binding of the contact in any session.
    pub(super) fn elsewhere(&self, uri: &ContactUri) -> Option<&Record<Binding>> {
        self.remote.iter().map(|(b, _)| b).find(|b| b.value.contact == *uri)
    }

    /// The bindings at other nodes, live or not, on the addresses that this node holds.
    pub(super) fn heritable(&self) -> impl Iterator<Item = &Record<Binding>> {
        let all = self.remote.iter().map(|(binding, _)| binding);
        all.filter(|binding| matches!(self.hold(&binding.value.contact), Hold::Held(_)))
    }

    /// False while its node may hold the address too. Two holders would otherwise take it from each other forever.
    pub(super) fn may_take(&self, source: &Record<Binding>) -> bool {
        let Hold::Held(tenure) = self.hold(&source.value.contact) else {
            return false;
        };
        source.created <= tenure.since
            || tenure.released.contains(&source.value.node)
            || self.rivals().all(|rival| rival.value.contact != source.value.contact)
    }

    /// Whether the contact can take the place of its binding at another node. This node keeps `kept` others.
    pub(super) fn can_replace(&self, uri: &ContactUri, kept: usize) -> bool {
        Some(self.rivals().filter(|b| b.value.contact != *uri).count() + kept) < self.max_contacts
    }

    /// Whether a live binding at another node was created after `basis`.
    pub(super) fn has_rival_since(&self, basis: Revision) -> bool {
        self.rivals().any(|rival| rival.created > basis)
    }

    /// Whether the contact can be bound beside all live bindings. This node keeps `kept` others.
    pub(super) fn has_room(&self, uri: &ContactUri, kept: usize) -> bool {
        Some(self.rivals().count() + kept) < self.max_contacts && self.rivals().all(|b| b.value.contact != *uri)
    }

    /// Whether binding the contact would displace a binding that was created after `basis`, at a node without its session.
    pub(super) fn would_displace_newer(&self, uri: &ContactUri, kept: usize, basis: Revision) -> bool {
        let standing = || self.remote.iter().filter(|(b, live)| *live || b.created > basis);
        let is_full = Some(standing().count() + kept) >= self.max_contacts;
        standing().any(|(b, live)| !live && (is_full || b.value.contact == *uri))
    }
}
