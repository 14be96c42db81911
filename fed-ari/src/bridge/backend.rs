//! What the bridge needs from Asterisk. ARI provides it for PJSIP, and AMI for the [classic](crate::classic) drivers.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use async_trait::async_trait;
use fed_core::ids::{DeviceId, NodeId};

use super::BridgeFault;
use crate::{
    ami::{Action, Ami, AmiError},
    call::Router,
    classic::Driver,
    client::{AriClient, AriError, Channel, Ended, Fields, Listing},
    port::MapPort,
};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackendError {
    #[error(transparent)]
    Ari(#[from] AriError),
    #[error(transparent)]
    Ami(#[from] AmiError),
}

pub(crate) type BackendResult<T> = Result<T, BackendError>;

impl BackendError {
    pub(crate) fn fault(&self) -> BridgeFault {
        match self {
            Self::Ari(error) => BridgeFault::of_error(error),
            Self::Ami(error) => BridgeFault::NoAri(error.to_string()),
        }
    }
}

/// The health and ownership of the server.
#[async_trait]
pub(crate) trait Server: Clone + Send + Sync + 'static {
    type Error: Send;

    async fn ping(&self) -> Result<(), Self::Error>;
    async fn get_global(&self, name: &str) -> Result<String, Self::Error>;
    async fn set_global(&self, name: &str, value: &str) -> Result<(), Self::Error>;
}

/// A registrar's contacts. From `read` on, the methods are the actions of the registration state machine.
#[async_trait]
pub(crate) trait ContactSource: Send + Sync {
    /// The names that may have a contact.
    async fn candidates(&self) -> BackendResult<Vec<String>>;
    async fn list(&self, port: &dyn MapPort, devices: &BTreeSet<String>) -> BackendResult<Listing>;
    async fn read(&self, device: &str, uri: &str) -> BackendResult<Option<Fields>>;
    /// Returns whether the contact existed.
    async fn delete(&self, device: &str, uri: &str) -> BackendResult<bool>;

    /// Returns `false` if the contact cannot be expired, and has to be deleted.
    async fn expire(&self, _device: &str, _uri: &str) -> BackendResult<bool> {
        Ok(false)
    }

    /// Removes a contact that was expired.
    async fn purge(&self, _device: &str, _uri: &str) -> BackendResult<Ended> {
        Ok(Ended::NotThere)
    }

    /// Returns `false` if the contact cannot be written.
    async fn restore(&self, _device: &str, _uri: &str, _fields: &Fields) -> BackendResult<bool> {
        Ok(false)
    }
}

/// Cancels call legs so that the dialplan asks for a new route.
#[async_trait]
pub(crate) trait CallControl: Send + Sync {
    /// Cancels the legs to a device that has moved, and returns whether it has any. A leg that is not ringing yet is
    /// cancelled only if an earlier scan has put it into `seen`.
    async fn cancel_moved(
        &self,
        port: &dyn MapPort,
        router: &Router,
        device: &DeviceId,
        seen: &mut HashSet<String>,
    ) -> BackendResult<bool>;

    /// The legs to a node that have had no response.
    async fn silent_legs(&self, router: &Router, node: NodeId) -> BackendResult<Vec<Channel>>;
    async fn cancel(&self, router: &Router, leg: &Channel) -> BackendResult<()>;
}

pub(crate) trait Backend: ContactSource + CallControl {}

impl<T: ContactSource + CallControl> Backend for T {}

/// The backends of an Asterisk. The first one carries the calls between nodes.
pub(crate) fn backends(client: &AriClient) -> Vec<Arc<dyn Backend>> {
    let ari = client.has_ari().then(|| Arc::new(client.clone()) as Arc<dyn Backend>);
    let classic = client.classic().cloned().map(|classic| classic as Arc<dyn Backend>);
    ari.into_iter().chain(classic).collect()
}

/// The registrar that holds a contact.
pub(crate) fn source_of<'a>(client: &'a AriClient, uri: &str) -> &'a dyn ContactSource {
    match client.classic() {
        Some(classic) if Driver::of_contact(uri).is_some() || !client.has_ari() => &**classic,
        _ => client,
    }
}

/// The contacts of these devices at all registrars.
pub(crate) async fn list_contacts(
    client: &AriClient,
    port: &dyn MapPort,
    devices: &BTreeSet<String>,
) -> BackendResult<Listing> {
    let mut all = Listing::default();
    for backend in backends(client) {
        let listing = backend.list(port, devices).await?;
        all.contacts.extend(listing.contacts);
        all.unread.extend(listing.unread);
    }
    Ok(all)
}

#[async_trait]
impl Server for AriClient {
    type Error = AriError;

    async fn ping(&self) -> Result<(), AriError> {
        AriClient::ping(self).await
    }

    async fn get_global(&self, name: &str) -> Result<String, AriError> {
        AriClient::get_global(self, name).await
    }

    async fn set_global(&self, name: &str, value: &str) -> Result<(), AriError> {
        AriClient::set_global(self, name, value).await
    }
}

#[async_trait]
impl Server for Ami {
    type Error = AmiError;

    async fn ping(&self) -> Result<(), AmiError> {
        self.send(Action::new("Ping")).await.map(drop)
    }

    async fn get_global(&self, name: &str) -> Result<String, AmiError> {
        self.variable("", name).await
    }

    async fn set_global(&self, name: &str, value: &str) -> Result<(), AmiError> {
        let action = Action::new("Setvar").with("Variable", name).with("Value", value);
        self.send(action).await.map(drop)
    }
}
