//! The drift check for registrations: compares the map's bindings with Asterisk's contacts. It changes nothing;
//! [`Comparing`](crate::bridge::Comparing) requests the repair.

use std::collections::BTreeSet;

use fed_core::{
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
};

use crate::{
    bridge::{
        backend::{BackendError, backends, list_contacts},
        blocking,
    },
    client::{AriClient, AriError, Contact},
    port::MapPort,
};

/// One disagreement between the map and an Asterisk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drift {
    /// The map says that a device is registered at this node; its Asterisk does not know.
    NotRegistered {
        /// The node.
        node: NodeId,
        /// The device.
        device: String,
        /// The contact in the map.
        contact: String,
    },
    /// A phone is registered at this node's Asterisk; the map does not know.
    NotBound {
        /// The node.
        node: NodeId,
        /// The device.
        device: String,
        /// The contact in Asterisk.
        contact: String,
    },
    /// The binding belongs to a session that has ended, although the node is up: it does not count.
    DeadBinding {
        /// The node.
        node: NodeId,
        /// The device.
        device: String,
        /// The contact.
        contact: String,
    },
}

impl Drift {
    /// The device that it is about; `None` for what the federation gives to nobody.
    pub fn device(&self) -> Option<DeviceId> {
        let (Self::NotRegistered { device, .. } | Self::NotBound { device, .. } | Self::DeadBinding { device, .. }) =
            self;
        DeviceId::new(device.as_str()).ok()
    }
}

impl std::fmt::Display for Drift {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&match self {
            Self::NotRegistered { node, device, contact } => {
                format!("the map binds {device} ({contact}) at node {node}, where it is not registered")
            }
            Self::NotBound { node, device, contact } => {
                format!("{device} ({contact}) is registered at node {node} but not bound in the map")
            }
            Self::DeadBinding { node, device, contact } => {
                format!("the binding of {device} ({contact}) at node {node} belongs to a session that has ended")
            }
        })
    }
}

/// Compares one node's bindings with the registrations at its Asterisk. Pure.
///
/// # Errors
/// Where the map cannot be read.
pub fn drift(view: &MapView<'_>, node: NodeId, contacts: &[Contact]) -> Result<Vec<Drift>, StoreError> {
    let session = view.session_of(node)?;
    let mut unbound = BTreeSet::from_iter(contacts.iter().map(|of| (of.aor.clone(), of.uri.clone())));
    let mut found = Vec::new();
    for binding in view.bindings_at(node)? {
        let key = (binding.value.device.to_string(), binding.value.contact.to_string());
        let (is_registered, (device, contact)) = (unbound.remove(&key), key);
        // A node without a session has no live binding that could be wrong.
        match (is_registered, session.map(|open| open == binding.value.session)) {
            (true, Some(false)) => found.push(Drift::DeadBinding { node, device, contact }),
            (false, Some(true)) => found.push(Drift::NotRegistered { node, device, contact }),
            _ => {}
        }
    }
    for (device, contact) in unbound {
        found.push(Drift::NotBound { node, device, contact });
    }
    found.sort();
    Ok(found)
}

/// Why a drift check could not be made.
#[derive(Debug, Clone, thiserror::Error)]
pub enum DriftError {
    /// Asterisk could not be asked.
    #[error(transparent)]
    Ari(#[from] AriError),
    /// The map could not be read.
    #[error("the map cannot be read: {0}")]
    Store(#[from] StoreError),
}

impl From<BackendError> for DriftError {
    fn from(error: BackendError) -> Self {
        Self::Ari(match error {
            BackendError::Ari(error) => error,
            BackendError::Ami(error) => AriError::Refused {
                object: "the list of peers".to_owned(),
                status: 503,
                body: error.to_string(),
                remedy: "see `fed-node status`",
            },
        })
    }
}

/// Asks this node's Asterisk for every registration and compares. What was only under way while it looked is not reported:
/// a disagreement counts when it is there twice.
///
/// # Errors
/// [`DriftError`].
pub async fn check_drift(port: &dyn MapPort, client: &AriClient) -> Result<Vec<Drift>, DriftError> {
    let first = once(port, client).await?;
    if first.is_empty() {
        return Ok(first);
    }
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    let second = once(port, client).await?;
    Ok(second.into_iter().filter(|drift| first.contains(drift)).collect())
}

async fn once(port: &dyn MapPort, client: &AriClient) -> Result<Vec<Drift>, DriftError> {
    let aors = device_ids::<DriftError>(port, client).await?;
    let listing = list_contacts(client, port, &aors.into_iter().collect()).await?;
    let (snapshot, here) = (port.local(), port.here());
    let mut found = blocking::run(move || drift(&snapshot.view(), here, &listing.contacts)).await?;
    // Nothing is known about the contacts of an unreadable aor. The object check reports the aor itself.
    let is_unread = |device: DeviceId| listing.unread.iter().any(|(aor, _)| aor == device.as_str());
    found.retain(|drift| !drift.device().is_some_and(is_unread));
    Ok(found)
}

/// The devices that may have a contact or a binding here. In push mode, these are all devices.
pub(crate) async fn device_ids<E: From<BackendError> + From<StoreError>>(
    port: &dyn MapPort,
    client: &AriClient,
) -> Result<Vec<String>, E> {
    let (snapshot, here) = (port.local(), port.here());
    if client.has_ari() && !client.is_realtime().await.map_err(BackendError::from)? {
        return Ok(blocking::run(move || blocking::device_ids(&snapshot.view())).await?);
    }
    let mut loaded = Vec::new();
    for backend in backends(client) {
        loaded.extend(backend.candidates().await?);
    }
    Ok(blocking::run(move || loaded_or_bound(&snapshot.view(), here, &loaded)).await?)
}

fn loaded_or_bound(view: &MapView<'_>, here: NodeId, loaded: &[String]) -> Result<Vec<String>, StoreError> {
    let mut ids = BTreeSet::from_iter(view.bindings_at(here)?.into_iter().map(|binding| binding.value.device));
    for id in loaded.iter().filter_map(|name| name.parse().ok()) {
        ids.extend(view.device(&id)?.map(|_| id));
    }
    Ok(ids.iter().map(ToString::to_string).collect())
}
