//! Makes Asterisk track the devices that it loads from the file.
//!
//! Asterisk raises contact events, qualifies and keeps a device state only for an aor that it tracks, and only if it
//! found the endpoint in a listing when the tracking began. It does report each endpoint that it loads. The tracker
//! then lists the device, touches its aors, and passes on the registration that happened meanwhile.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::ids::DeviceId;
use futures::{
    StreamExt, TryStreamExt,
    future::{join_all, try_join_all},
    stream,
};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedMutexGuard, broadcast, mpsc, watch},
    time::{sleep, timeout},
};

use super::{Error, Writer, abandon_batch, database_fault};
use crate::{
    bridge::{
        BridgeFault, blocking,
        provision::{apply::endpoint_of, read},
        registration::{Registrations, list_all},
    },
    client::{AriClient, AriError, IN_BULK, Listener, ObjectType},
    port::MapPort,
    realtime::{
        CANARY, Store,
        tables::{self, RowKey},
    },
    render::{is_ours, redirect_aor},
    runtime::reload::reload_module,
};

/// Devices that are tracked at once. Asterisk loads all their endpoints for each of their aors.
const BATCH: usize = 4;

/// How long Asterisk may take to confirm a touch.
const TIMEOUT: Duration = Duration::from_secs(10);

const RETRY: Duration = Duration::from_secs(1);

/// Lives as long as one link.
pub(crate) struct Tracker {
    client: AriClient,
    port: Arc<dyn MapPort>,
    registrations: Arc<Registrations>,
    store: Arc<Store>,
    redirect: String,
    /// The endpoints that this Asterisk has loaded. It never forgets one.
    pub(crate) loaded: Arc<Mutex<HashSet<String>>>,
    /// The devices whose name is taken in Asterisk's own files.
    pub(crate) faults: watch::Sender<Vec<BridgeFault>>,
    arrivals: mpsc::UnboundedReceiver<String>,
    touched: mpsc::UnboundedReceiver<String>,
    changes: broadcast::Receiver<Arc<Vec<RowKey>>>,
    /// Endpoints to track when there are no arrivals.
    backlog: BTreeSet<String>,
    /// Held during a batch, and while there is a backlog.
    listing: Option<OwnedMutexGuard<()>>,
}

impl Tracker {
    /// Makes Asterisk load every device that has a contact, so that the resync that follows finds it.
    pub(crate) async fn start(
        client: &AriClient,
        port: &Arc<dyn MapPort>,
        registrations: &Arc<Registrations>,
        writer: &Writer,
        redirect: &str,
        started: String,
    ) -> Result<Self, BridgeFault> {
        let (store, changes) = (Arc::clone(&writer.store), writer.changes.subscribe());
        let tracked = store.run(move |db| tables::drop_outdated(db, &started).and_then(|()| tables::tracked(db)));
        let mut tracked = tracked.await.map_err(|error| database_fault(&store, error))?;
        let registered: HashSet<String> = contacts(client).await.into_iter().map(|(aor, _)| aor).collect();
        let fault = |error| BridgeFault::of_error(&error);
        let mut unloaded = BTreeSet::from_iter(registered.iter().cloned());
        let loaded = Arc::new(Mutex::new(registered));
        let ((arrive, arrivals), (touch, touched)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let (seen, observer) = (Arc::clone(&loaded), Arc::clone(registrations));
        let endpoint = Box::new(move |id: String| {
            if seen.lock().insert(id.clone()) {
                id.parse().into_iter().for_each(|device| observer.loaded(device));
                // The receiver ends with the link.
                let _ = arrive.send(id);
            }
        });
        client.listen(Some(Listener {
            endpoint,
            touched: touch,
        }));
        for endpoint in client.endpoints("PJSIP").await.map_err(fault)? {
            unloaded.remove(&endpoint.resource);
            loaded.lock().insert(endpoint.resource);
        }
        // Asterisk has not listed these, for example because it could not read the file at its start.
        tracked.retain(|id| !unloaded.contains(id));
        let load = |id: String| async move { read::object(client, ObjectType::Endpoint, &id).await.map(drop) };
        let loads = stream::iter(unloaded).map(load).buffer_unordered(IN_BULK);
        loads.try_collect::<()>().await.map_err(fault)?;
        let mut tracker = Self {
            client: client.clone(),
            port: Arc::clone(port),
            registrations: Arc::clone(registrations),
            store,
            redirect: redirect.to_owned(),
            loaded,
            faults: watch::Sender::default(),
            arrivals,
            touched,
            changes,
            backlog: BTreeSet::new(),
            listing: client.lock_listing().await,
        };
        let mut backlog: BTreeSet<String> = tracker.loaded.lock().iter().cloned().collect();
        backlog.retain(|id| !tracked.contains(id) || tracker.device(id).is_none());
        backlog
            .iter()
            .filter_map(|id| id.parse().ok())
            .for_each(|device| registrations.found_untracked(device));
        tracker.backlog = backlog;
        Ok(tracker)
    }

    pub(crate) async fn run(mut self) -> BridgeFault {
        loop {
            self.listing.take_if(|_| self.backlog.is_empty());
            let batch = self.next_batch().await;
            if self.listing.is_none() {
                self.listing = self.client.lock_listing().await;
            }
            while let Err(error) = self.track(&batch).await {
                tracing::warn!(%error, "failed to track realtime devices; retrying");
                // The link ends by itself if Asterisk is gone.
                sleep(RETRY).await;
            }
        }
    }

    async fn next_batch(&mut self) -> Vec<String> {
        let mut batch = Vec::new();
        while batch.is_empty() {
            tokio::select! {
                biased;
                1.. = self.arrivals.recv_many(&mut batch, BATCH) => {}
                changes = self.changes.recv() => {
                    let loaded = self.loaded.lock();
                    match changes {
                        Ok(rows) => {
                            let ids = rows.iter().filter(|(table, _)| *table != "auth").map(|(_, id)| endpoint_of(id));
                            self.backlog.extend(ids.filter_map(|id| loaded.get(id).cloned()));
                        }
                        Err(_) => self.backlog.extend(loaded.iter().cloned()),
                    }
                }
                () = std::future::ready(()), if !self.backlog.is_empty() => {
                    batch.extend(std::iter::from_fn(|| self.backlog.pop_first()).take(BATCH));
                }
            }
        }
        batch
    }

    fn device(&self, id: &str) -> Option<DeviceId> {
        let device = self.port.local().view().device(&DeviceId::new(id).ok()?).ok()??.value;
        Some(device.id)
    }

    async fn track(&mut self, batch: &[String]) -> Result<(), Error> {
        let (mut devices, mut aors, mut others) = (Vec::new(), Vec::new(), BTreeSet::new());
        for id in batch {
            self.faults
                .send_modify(|faults| faults.retain(|fault| fault.object() != Some(("endpoint", id.as_str()))));
            match self.device(id) {
                Some(device) if self.is_from_file(id).await? => {
                    aors.extend([id.clone(), redirect_aor(id)]);
                    devices.push(device);
                    continue;
                }
                Some(_) => {}
                None => others.extend([id.clone()]),
            }
            id.parse()
                .iter()
                .for_each(|device| self.registrations.stop_observing(device));
        }
        let fresh = aors.clone();
        self.store.run(move |db| tables::set_fresh(db, &fresh)).await?;
        let confirmed = self.touch(&aors).await;
        self.store.run(|db| tables::set_fresh(db, &[])).await?;
        let confirmed = confirmed?;
        join_all(devices.iter().map(|device| self.registrations.tracked(device))).await;
        // A start or reload that listed only fresh endpoints has disconnected all others, the canary among them.
        if !confirmed || !self.touch(&[CANARY.to_owned()]).await? {
            tracing::warn!("Asterisk raises no events for some realtime devices; reloading res_pjsip");
            // Retrying the batch would skip the resync if the events have returned meanwhile.
            while let Err(error) = reload_module(&self.client, "res_pjsip.so").await {
                tracing::warn!(%error, "failed to reload res_pjsip; retrying");
                sleep(RETRY).await;
            }
            self.registrations.request_resync();
        }
        self.remove(others).await
    }

    async fn is_from_file(&self, id: &str) -> Result<bool, AriError> {
        let Some(fields) = read::object(&self.client, ObjectType::Endpoint, id).await? else {
            return Ok(false);
        };
        let is_ours = fields.is_unreadable() || is_ours(id, &fields.joined("aors"));
        if !is_ours {
            self.registrations.name_taken(id);
            let (object, id) = ("endpoint", id.to_owned());
            self.faults
                .send_modify(|faults| faults.push(BridgeFault::NameTaken { object, id }));
        }
        Ok(is_ours)
    }

    /// Returns whether each aor raised an event, which shows that it is tracked and connected to its endpoint.
    async fn touch(&mut self, aors: &[String]) -> Result<bool, AriError> {
        while self.touched.try_recv().is_ok() {}
        try_join_all(aors.iter().map(|aor| self.client.touch_aor(aor, &self.redirect))).await?;
        let (mut silent, started) = (aors.to_vec(), Instant::now());
        while !silent.is_empty() && started.elapsed() < TIMEOUT {
            match timeout(RETRY, self.touched.recv()).await {
                Ok(Some(aor)) => silent.retain(|other| *other != aor),
                // A device that was deleted meanwhile never answers.
                _ => silent.retain(|aor| aor == CANARY || self.device(endpoint_of(aor)).is_some()),
            }
        }
        Ok(silent.is_empty())
    }

    /// Deletes the contacts of those of `ids` that were devices.
    async fn remove(&mut self, mut ids: BTreeSet<String>) -> Result<(), Error> {
        if ids.is_empty() {
            return Ok(());
        }
        // One listing of the contacts serves a mass deletion.
        ids.extend(self.backlog.iter().filter(|id| self.device(id).is_none()).cloned());
        let gone = &ids & &self.store.run(tables::tracked).await?;
        if gone.is_empty() {
            return Ok(());
        }
        for (aor, contact) in contacts(&self.client).await {
            if gone.contains(&aor) && self.device(&aor).is_none() {
                self.client.delete_object(ObjectType::Contact, &contact).await?;
            }
        }
        Ok(self.store.run(move |db| untrack(db, |id| gone.contains(id))).await?)
    }

    /// Stops listing the devices that are not registered here, so that a restarting Asterisk does not load them. If
    /// Asterisk keeps running, the next tracker lists them again. Blocks.
    fn prune(&self) {
        abandon_batch(&self.store);
        let bindings = self.port.local().view().bindings_at(self.port.here());
        if let (Some(_), Ok(bindings)) = (self.registrations.session(), bindings) {
            let bound: HashSet<&str> = bindings.iter().map(|binding| binding.value.device.as_str()).collect();
            if let Err(error) = self.store.transact(|db| untrack(db, |id| !bound.contains(id))) {
                tracing::warn!(%error, "failed to prune the list of tracked devices");
            }
        }
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.client.listen(None);
        blocking::in_place(|| self.prune());
    }
}

fn untrack(db: &rusqlite::Connection, is_unused: impl Fn(&str) -> bool) -> rusqlite::Result<()> {
    let mut unused = tables::tracked(db)?
        .into_iter()
        .filter(|aor| is_unused(endpoint_of(aor)));
    unused.try_for_each(|aor| tables::delete(db, "tracked", &aor).map(drop))
}

/// The aor and id of every registration. ARI cannot list them; without AMI, each is found at its next refresh.
async fn contacts(client: &AriClient) -> Vec<(String, String)> {
    let items = list_all(client).await.into_iter().flatten();
    items.map(|item| (item.aor, item.id)).collect()
}
