//! Keeps the file in line with the map, across reconnects and restarts of Asterisk.
//!
//! Changed users are written first. A scan compares all users page by page in the remaining time: at the start,
//! periodically, and after a change that concerns many.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{
    event::Change,
    features::home::Home,
    ids::{Revision, UserId},
    kinds::{Class, Kind, Profile, RecordChange},
};
use futures::FutureExt;
use tokio::{
    sync::{broadcast, watch},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{Error, abandon_batch, database_fault, rows};
use crate::{
    bridge::{BridgeConfig, BridgeFault, blocking, provision::apply::Probes},
    client::{AriClient, AsteriskVersion, Capabilities},
    port::{MapEvent, MapPort, MapWatch},
    realtime::{
        Row, Store,
        tables::{self, RowKey},
    },
    render::{Scope, Target},
};

/// Users in one transaction.
const PAGE: usize = 200;

/// The interval of retries, and of checks whether the file was created or replaced.
const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Progress {
    /// The revision up to which changes are in the file.
    pub(crate) written: Option<Revision>,
    pub(crate) faults: Vec<BridgeFault>,
}

/// A running writer. It stops when dropped.
pub(crate) struct Writer {
    pub(crate) store: Arc<Store>,
    pub(crate) progress: watch::Receiver<Progress>,
    /// The rows that each transaction wrote or deleted.
    pub(crate) changes: broadcast::Sender<Arc<Vec<RowKey>>>,
    _task: AbortOnDropHandle<()>,
}

impl Writer {
    pub(crate) fn start(store: Arc<Store>, port: Arc<dyn MapPort>, client: AriClient, config: &BridgeConfig) -> Self {
        abandon_batch(&store);
        let (sender, progress) = watch::channel(Progress::default());
        let changes = broadcast::Sender::new(64);
        let task = Task {
            target: Target {
                here: port.here(),
                // Asterisk skips the columns that its version lacks.
                capabilities: Capabilities::of_version(AsteriskVersion::new(u16::MAX, 0, 0)),
                redirect: config.redirect.clone(),
            },
            store: Arc::clone(&store),
            revision: port.applied(),
            port,
            client,
            probes: Probes::default(),
            progress: sender,
            changes: changes.clone(),
            generation: 0,
            dirty: BTreeSet::new(),
            scan: None,
            scanned: Instant::now(),
            scan_interval: config.rhythm.look_again,
            faults: BTreeMap::new(),
        };
        Self {
            store,
            progress,
            changes,
            _task: AbortOnDropHandle::new(tokio::spawn(task.run())),
        }
    }
}

#[derive(Default)]
struct Scan {
    after: Option<UserId>,
    /// The shared rows of all users that were written since the scan began.
    shared: BTreeMap<String, Row>,
    /// Whether a change counts as written only after this scan.
    awaited: bool,
}

struct Task {
    store: Arc<Store>,
    port: Arc<dyn MapPort>,
    client: AriClient,
    target: Target,
    probes: Probes,
    progress: watch::Sender<Progress>,
    changes: broadcast::Sender<Arc<Vec<RowKey>>>,
    generation: u64,
    /// Changes up to here are written, or in `dirty` or `scan`.
    revision: Revision,
    dirty: BTreeSet<Scope>,
    scan: Option<Scan>,
    scanned: Instant,
    scan_interval: Duration,
    /// By user.
    faults: BTreeMap<String, Vec<BridgeFault>>,
}

impl Task {
    async fn run(mut self) {
        while !self.store.exists() {
            // `asterisk-config` may create the file at any time.
            sleep(POLL).await;
        }
        self.revision = self.port.applied();
        self.publish(None);
        let mut events = self.port.watch(self.revision);
        loop {
            let failure = self.step().await.err().map(|error| database_fault(&self.store, error));
            let failed = failure.is_some();
            self.publish(failure);
            if failed {
                // Gives the disk, Asterisk or the cluster key time to become available.
                sleep(POLL).await;
            }
            let mut next = None;
            if self.dirty.is_empty() && self.scan.is_none() {
                next = timeout(POLL, events.next()).await.ok();
            }
            while let Some(event) = next.take().or_else(|| events.next().now_or_never()) {
                if !self.observe(event, &mut events) {
                    return;
                }
            }
        }
    }

    /// Returns false if the map has stopped.
    fn observe(&mut self, event: MapEvent, events: &mut Box<dyn MapWatch>) -> bool {
        match event {
            MapEvent::Changes { changes, revision } => {
                let concerned = |change| Scope::of_adoption(change, &*self.port).or_else(|| scope_of(change));
                self.dirty.extend(changes.iter().filter_map(concerned));
                self.revision = revision;
            }
            MapEvent::Compacted => {
                self.revision = self.port.applied();
                *events = self.port.watch(self.revision);
                self.dirty.insert(Scope::All);
            }
            MapEvent::Stopped => return false,
        }
        true
    }

    fn publish(&self, failure: Option<BridgeFault>) {
        let mut faults = Vec::from_iter(failure);
        for fault in self.faults.values().flatten() {
            if !faults.contains(fault) {
                faults.push(fault.clone());
            }
        }
        let is_current = self.dirty.is_empty() && !self.scan.as_ref().is_some_and(|scan| scan.awaited);
        self.progress.send_if_modified(|progress| {
            let written = is_current.then_some(self.revision).or(progress.written);
            std::mem::replace(progress, Progress { written, faults }) != *progress
        });
    }

    async fn step(&mut self) -> Result<(), Error> {
        if !self.store.exists() {
            (self.dirty, self.scan) = (BTreeSet::new(), None);
            return Ok(());
        }
        let store = Arc::clone(&self.store);
        let generation = blocking::run(move || store.generation()).await?;
        let is_new = std::mem::replace(&mut self.generation, generation) != generation;
        let awaited = self.dirty.remove(&Scope::All);
        if awaited || is_new || (self.scan.is_none() && self.scanned.elapsed() >= self.scan_interval) {
            self.scan = Some(Scan {
                awaited,
                ..Scan::default()
            });
        }
        match &self.scan {
            _ if !self.dirty.is_empty() => self.write_changed().await,
            Some(scan) => self.scan_page(scan.after.clone()).await,
            None => Ok(()),
        }
    }

    async fn write_changed(&mut self) -> Result<(), Error> {
        // Devices come first, so that a user who was added with a device is rendered once.
        let is_device = |scope: &&Scope| matches!(scope, Scope::Device(_));
        let scopes = self.dirty.iter().filter(is_device).chain(&self.dirty);
        let scopes: BTreeSet<Scope> = scopes.take(PAGE).cloned().collect();
        let (mut users, mut devices) = (BTreeSet::new(), Vec::new());
        let snapshot = self.port.local();
        for scope in &scopes {
            match scope {
                Scope::User(id) => users.extend([id.to_string()]),
                Scope::Device(id) => {
                    if let Some(device) = snapshot.view().device(id)?.map(|device| device.value) {
                        users.extend([snapshot.view().user_at(&device)?, device.user].map(String::from));
                    }
                    devices.push(id.to_string());
                }
                _ => {}
            }
        }
        let previous: Vec<_> = self
            .store
            .run(move |db| devices.iter().map(|id| tables::owners_of(db, id)).collect())
            .await?;
        users.extend(previous.into_iter().flatten());
        self.write(users.clone()).await?;
        let users = users.iter().filter_map(|id| UserId::new(id.as_str()).ok());
        for scope in users.map(Scope::User).chain(scopes) {
            self.dirty.remove(&scope);
        }
        Ok(())
    }

    async fn scan_page(&mut self, after: Option<UserId>) -> Result<(), Error> {
        let page = self.port.local().view().users(after.as_ref(), PAGE)?;
        let last = page.get(PAGE - 1).map(|user| user.value.id.clone());
        let [from, to] = [&after, &last].map(|id| id.as_ref().map(ToString::to_string));
        let mut users = self
            .store
            .run(move |db| tables::owners_between(db, from.as_deref(), to.as_deref()))
            .await?;
        users.extend(page.iter().map(|user| user.value.id.to_string()));
        self.write(users).await?;
        if let Some(scan) = self.scan.take_if(|_| last.is_none()) {
            self.scanned = Instant::now();
            let shared = Vec::from_iter(scan.shared.into_values());
            self.store
                .run(move |db| tables::replace(db, tables::SHARED, &shared))
                .await?;
        } else if let Some(scan) = &mut self.scan {
            scan.after = last;
        }
        Ok(())
    }

    async fn write(&mut self, users: BTreeSet<String>) -> Result<(), Error> {
        let (snapshot, target) = (self.port.local(), self.target.clone());
        let drivers = self.client.drivers();
        let render =
            move |user: String| rows::of_user(&snapshot.view(), &target, drivers, &user).map(|rows| (user, rows));
        let rendered = blocking::run(move || users.into_iter().map(render).collect::<Result<Vec<_>, _>>()).await?;
        let (mut owned, mut shared) = (Vec::new(), BTreeMap::new());
        for (user, mut rows) in rendered {
            rows.probe(&self.client, &self.probes).await?;
            match rows.faults.is_empty() {
                true => self.faults.remove(&user),
                false => self.faults.insert(user.clone(), rows.faults),
            };
            shared.extend(rows.shared.into_iter().map(|row| (row.id.clone(), row)));
            owned.push((user, rows.own));
        }
        if let Some(scan) = &mut self.scan {
            scan.shared.extend(shared.clone());
        }
        let write = self.store.run(move |db| {
            let mut changed = Vec::new();
            for (user, rows) in &owned {
                changed.extend(tables::replace(db, user, rows)?);
            }
            // Otherwise they exist, and a scan that finds no difference should write nothing.
            if !changed.is_empty() {
                shared
                    .values()
                    .try_for_each(|row| tables::put(db, tables::SHARED, row))?;
            }
            Ok(changed)
        });
        let changed = write.await?;
        if !changed.is_empty() {
            // Nobody listens while there is no link.
            let _ = self.changes.send(Arc::new(changed));
        }
        Ok(())
    }
}

/// The users that a change concerns. Records such as groups concern only pushed objects.
fn scope_of(change: &Change) -> Option<Scope> {
    Scope::of_change(change).filter(|scope| match scope {
        Scope::All => RecordChange::of(change)
            .is_none_or(|change| [Profile::NAME, Class::NAME, Home::NAME].contains(&change.record.kind)),
        scope => scope.is_of_user(),
    })
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread};

    use fed_core::ids::NodeId;

    use super::*;
    use crate::{client::AriConfig, port::memory::MemoryMap};

    /// The runtime has one thread, so the test continues only if the writer yields it.
    #[tokio::test]
    async fn waiting_for_a_busy_file_does_not_block_the_runtime() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = Store::new(folder.path().into());
        store.create().expect("a database");
        let client = AriClient::new(AriConfig::new("http://127.0.0.1:1", "user", "password", "app")).expect("a client");
        let (port, config) = (
            MemoryMap::new().port(NodeId(1)),
            BridgeConfig::new("127.0.0.1:302", "test"),
        );
        let mut writer = Writer::start(Arc::clone(&store), Arc::new(port), client, &config);
        let ((began, has_begun), (release, released)) = (mpsc::channel(), mpsc::channel());
        let hold = move |_: &_| Ok(began.send(()).is_ok() && released.recv_timeout(Duration::from_secs(10)).is_ok());
        let transaction = thread::spawn(move || store.transact(hold));
        has_begun.recv().expect("a transaction");
        writer.progress.changed().await.expect("a running writer");
        let _ = release.send(());
        let was_released = transaction.join().expect("no panic").expect("a commit");
        assert!(was_released, "the writer blocked the runtime");
    }
}
