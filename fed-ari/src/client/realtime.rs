//! What the client does differently for an Asterisk that reads the [realtime database](crate::realtime).

use std::{collections::HashSet, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, mpsc};

use super::{AriClient, AriError, AriEvent, ContactStatus, Fields, ObjectType, event::endpoint_of};
use crate::realtime::{CANARY, DatabaseError, Row, Store, tables};

/// The event that Asterisk raises, among other occasions, when it first loads an endpoint.
pub(crate) const ENDPOINT_EVENT: &str = "EndpointStateChange";

/// How the URI of a scratch contact begins.
const SCRATCH_URI: &str = "sip:fed-realtime@";

/// Receives the events that concern the tracking of devices.
pub(crate) struct Listener {
    /// Called with the endpoint of each [`ENDPOINT_EVENT`].
    pub(crate) endpoint: Box<dyn Fn(String) + Send>,
    /// The aors that have confirmed [`AriClient::touch_aor`].
    pub(crate) touched: mpsc::UnboundedSender<String>,
}

pub(super) struct Realtime {
    store: Arc<Store>,
    listener: Mutex<Option<Listener>>,
    /// See [`AriClient::loaded_endpoints`].
    loads: Mutex<Option<mpsc::UnboundedSender<String>>>,
    /// See [`AriClient::lock_listing`].
    listing: Arc<tokio::sync::Mutex<()>>,
}

impl AriClient {
    /// Enables realtime provisioning through `store`, for whenever its file exists and Asterisk reads it.
    #[must_use]
    pub fn with_realtime(mut self, store: Arc<Store>) -> Self {
        let (listener, loads, listing) = Default::default();
        self.realtime = Some(Arc::new(Realtime {
            store,
            listener,
            loads,
            listing,
        }));
        self
    }

    /// Whether the running Asterisk loads devices from the store of [`AriClient::with_realtime`].
    ///
    /// # Errors
    /// As every call.
    pub async fn is_realtime(&self) -> Result<bool, AriError> {
        Ok(self.store().is_some_and(|store| store.exists())
            && self.get_object(ObjectType::Aor, CANARY).await?.is_some())
    }

    pub(crate) fn without_realtime(self) -> Self {
        Self { realtime: None, ..self }
    }

    pub(crate) fn store(&self) -> Option<&Arc<Store>> {
        self.realtime.as_ref().map(|realtime| &realtime.store)
    }

    /// The tracker holds this lock while Asterisk's listing of endpoints is incomplete. A module that is reloaded
    /// meanwhile would forget the others.
    pub(crate) async fn lock_listing(&self) -> Option<OwnedMutexGuard<()>> {
        Some(Arc::clone(&self.realtime.as_ref()?.listing).lock_owned().await)
    }

    pub(crate) fn listen(&self, listener: Option<Listener>) {
        if let Some(realtime) = &self.realtime {
            *realtime.listener.lock() = listener;
        }
    }

    /// The endpoints that Asterisk has loaded; `None` in push mode. Those that it loads later are sent to `loads`,
    /// possibly more than once, until the next call.
    pub(crate) async fn loaded_endpoints(
        &self,
        loads: mpsc::UnboundedSender<String>,
    ) -> Result<Option<HashSet<String>>, AriError> {
        let (Some(realtime), true) = (&self.realtime, self.is_realtime().await?) else {
            return Ok(None);
        };
        *realtime.loads.lock() = Some(loads);
        let listed = self.endpoints("PJSIP").await?.into_iter();
        Ok(Some(listed.map(|endpoint| endpoint.resource).collect()))
    }

    /// Makes Asterisk track an aor, or reread a tracked one, by adding and deleting a contact with another qualify
    /// frequency. With `@@` in its id, the contact is invisible to the registrar and to `Dial`.
    pub(crate) async fn touch_aor(&self, aor: &str, address: &str) -> Result<(), AriError> {
        let id = format!("{aor}@@fed");
        let expiry = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() + 60;
        let fields = [
            ("uri", format!("{SCRATCH_URI}{address}")),
            ("qualify_frequency", "86399".to_owned()),
            ("expiration_time", expiry.to_string()),
        ];
        self.put_object(ObjectType::Contact, &id, &fields).await?;
        self.delete_object(ObjectType::Contact, &id).await.map(drop)
    }

    /// Passes an event to the [`Listener`]. Returns true if it concerns nobody else.
    pub(super) fn intercept(&self, event: &AriEvent, text: &str) -> bool {
        let Some(realtime) = &self.realtime else { return false };
        match (event, &*realtime.listener.lock()) {
            (AriEvent::ContactStatusChange { aor, uri, status, .. }, listener) if uri.starts_with(SCRATCH_URI) => {
                if let (ContactStatus::Removed, Some(listener)) = (status, listener) {
                    // The receiver ends with the link.
                    let _ = listener.touched.send(aor.clone());
                }
                true
            }
            (AriEvent::Other { type_ }, Some(listener)) if type_ == ENDPOINT_EVENT => {
                if let Some(id) = endpoint_of(text) {
                    realtime.loads.lock().take_if(|loads| loads.send(id.clone()).is_err());
                    (listener.endpoint)(id);
                }
                true
            }
            _ => false,
        }
    }

    /// The store, if objects of this type must go there. Asterisk tries to insert each pushed object into the file and
    /// logs the failed statement, which for an auth would include the secret.
    pub(super) async fn store_for(&self, kind: ObjectType) -> Result<Option<&Arc<Store>>, AriError> {
        let diverted = kind == ObjectType::Auth && self.is_realtime().await?;
        Ok(self.store().filter(|_| diverted))
    }

    pub(super) async fn store_auth(&self, store: &Arc<Store>, id: &str, fields: Fields) -> Result<Fields, AriError> {
        let owner = tables::process_owner(&self.info().await?.started);
        let row = Row::new("auth", id, fields.0);
        let written = store.run(move |db| tables::put(db, &owner, &row)).await;
        written.map_err(|error| unwritable(id, &error))?;
        let stored = self.get_object(ObjectType::Auth, id).await?;
        stored.ok_or_else(|| refused(id, 400, "it cannot be loaded from the realtime database".into()))
    }
}

pub(super) async fn delete_auth(store: &Arc<Store>, id: &str) -> Result<bool, AriError> {
    let key = id.to_owned();
    let deleted = store.run(move |db| tables::delete(db, "auth", &key)).await;
    deleted.map_err(|error| unwritable(id, &error))
}

fn unwritable(id: &str, error: &DatabaseError) -> AriError {
    refused(id, 500, format!("the realtime database cannot be written: {error}"))
}

fn refused(id: &str, status: u16, body: String) -> AriError {
    AriError::Refused {
        object: format!("PJSIP auth {id:?}"),
        status,
        body,
        remedy: "see `fed-node doctor`",
    }
}
