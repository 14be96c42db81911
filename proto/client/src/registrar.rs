//! For a registrar that runs beside a node without an Asterisk.

use crate::pb::registrar_client::RegistrarClient;
use crate::{Client, Error, Result, pb};

impl Client {
    /// Bindings belong to one node, so these requests must not fail over.
    fn check_one_node(&self) -> Result<()> {
        match self.has_one_node() {
            true => Ok(()),
            false => Err(Error::Invalid(
                "a registrar's client must list only its own node".to_owned(),
            )),
        }
    }

    /// Reports that a device has registered with this contact. Its bindings at other nodes end.
    ///
    /// # Errors
    /// As [`Client::read`], but it may have been applied after [`Error::Unavailable`]: repeating it is harmless.
    /// [`Error::Invalid`] if the client lists several nodes.
    pub async fn bind(&self, device: &str, contact: &str) -> Result<pb::BindReply> {
        self.check_one_node()?;
        self.read(registration(device, contact), |node, request| async move {
            node.federation().bind(request).await
        })
        .await
    }

    /// Reports that a registration has ended, and returns the revision.
    ///
    /// # Errors
    /// As [`Client::bind`].
    pub async fn unbind(&self, device: &str, contact: &str) -> Result<u64> {
        self.check_one_node()?;
        let request = pb::UnbindRequest {
            device: device.to_owned(),
            contact: contact.to_owned(),
            node: 0,
        };
        let reply = self.read(request, |node, request| async move {
            node.federation().unbind(request).await
        });
        Ok(reply.await?.revision)
    }

    /// Reconciles the node's bindings with all of the registrar's devices and contacts, and returns the stale ones.
    /// Call it every few seconds, because bindings end with the node's session. `since` is the previous reply's
    /// revision, or 0.
    ///
    /// # Errors
    /// As [`Client::bind`].
    pub async fn sync_bindings<'a>(
        &self,
        registrations: impl IntoIterator<Item = (&'a str, &'a str)>,
        since: u64,
    ) -> Result<pb::SyncBindingsReply> {
        self.check_one_node()?;
        let registrations = registrations
            .into_iter()
            .map(|(device, contact)| registration(device, contact))
            .collect();
        let request = pb::SyncBindingsRequest { registrations, since };
        self.read(request, |node, request| async move {
            RegistrarClient::new(node.transport()).sync_bindings(request).await
        })
        .await
    }
}

fn registration(device: &str, contact: &str) -> pb::BindRequest {
    pb::BindRequest {
        device: device.to_owned(),
        contact: contact.to_owned(),
        ..Default::default()
    }
}
