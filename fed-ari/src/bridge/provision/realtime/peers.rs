//! Makes the classic drivers follow the file: they cache each peer that they load. On a server without ARI, this also
//! provisions what is otherwise pushed: the trunks to other nodes and the dialplan's variables.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Permissions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    net::lookup_host,
    sync::{
        broadcast::{self, error::TryRecvError},
        watch,
    },
    time::timeout,
};

use super::{Error, Progress, Writer};
use crate::{
    ami::{Action, Ami},
    bridge::registration::Registrations,
    classic::{Driver, Drivers, REALM_FILE, VARIABLES},
    client::ObjectType,
    limits::split_list,
    port::MapPort,
    realtime::{
        Row, Store,
        tables::{self, RowKey},
    },
    render::{Desired, NUMBERS_LOADED, Scope, Target, render_part, trunk},
};

/// The owner of the trunks' rows. No user has this id.
const NODES: &str = " nodes";

/// For more changed peers than this, dropping the whole cache is cheaper.
const SINGLE_PRUNES: usize = 32;

/// What fits into an AMI header.
const LONGEST_VALUE: usize = 990;

/// How often host names are resolved again, and peers are loaded that a reload has dropped from the cache.
const REFRESH: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_secs(1);
const DNS_TIMEOUT: Duration = Duration::from_secs(2);

/// Lives as long as one link.
pub(crate) struct Peers<'a> {
    ami: Ami,
    drivers: Drivers,
    target: Target,
    port: &'a dyn MapPort,
    registrations: &'a Registrations,
    store: Arc<Store>,
    progress: watch::Receiver<Progress>,
    changes: broadcast::Receiver<Arc<Vec<RowKey>>>,
    refreshed: Option<Instant>,
    realm: String,
    /// What belongs to no user, as it was last provisioned.
    common: Desired,
    addresses: BTreeMap<String, SocketAddr>,
    /// As Asterisk has them; `None` until they have been read.
    variables: Option<BTreeMap<String, String>>,
}

impl<'a> Peers<'a> {
    pub(crate) fn new(
        ami: Ami,
        drivers: Drivers,
        target: Target,
        port: &'a dyn MapPort,
        registrations: &'a Registrations,
        writer: &Writer,
    ) -> Self {
        Self {
            ami,
            drivers,
            target,
            port,
            registrations,
            store: Arc::clone(&writer.store),
            progress: writer.progress.clone(),
            changes: writer.changes.subscribe(),
            refreshed: None,
            realm: String::new(),
            common: Desired::default(),
            addresses: BTreeMap::new(),
            variables: None,
        }
    }

    /// Publishes the writer's progress as it takes effect in Asterisk, until something fails.
    pub(crate) async fn run(mut self, effective: &watch::Sender<Progress>) -> Error {
        loop {
            // A scan writes rows without reporting progress.
            if let Ok(Err(stopped)) = timeout(POLL, self.progress.changed()).await {
                return stopped.into();
            }
            match self.sync().await {
                Ok(progress) => drop(effective.send_replace(progress)),
                Err(error) => return error,
            }
        }
    }

    /// Returns the progress that is now in effect.
    pub(crate) async fn sync(&mut self) -> Result<Progress, Error> {
        let progress = self.progress.borrow_and_update().clone();
        let (mut changed, mut is_unknown) = (Vec::new(), self.refreshed.is_none());
        loop {
            match self.changes.try_recv() {
                Ok(rows) => changed.extend_from_slice(&rows),
                Err(TryRecvError::Lagged(_)) => is_unknown = true,
                Err(_) => break,
            }
        }
        let is_due = is_unknown || self.refreshed.is_some_and(|at| at.elapsed() >= REFRESH);
        if is_due {
            self.refreshed = Some(Instant::now());
        }
        if self.drivers.has(Driver::Sip) {
            self.set_realm().await?;
        }
        if !self.drivers.has_pjsip() {
            let common = render_part(&self.port.local().view(), &self.target, &Scope::All, false)?;
            let is_outdated = std::mem::replace(&mut self.common, common) != self.common || is_due;
            if is_outdated {
                changed.extend(self.write_trunks().await?);
            }
            if is_outdated || !changed.is_empty() {
                self.write_variables().await?;
            }
        }
        for driver in self.drivers.classic() {
            let peers: BTreeSet<String> = changed
                .iter()
                .filter(|(table, _)| *table == driver.table())
                .map(|(_, id)| id.clone())
                .collect();
            if is_due || !peers.is_empty() {
                self.reload(driver, &peers, is_unknown, is_due).await?;
            }
        }
        Ok(progress)
    }

    /// Drops changed peers from the cache, and loads the registered ones again so that they expire.
    async fn reload(
        &self,
        driver: Driver,
        changed: &BTreeSet<String>,
        is_unknown: bool,
        is_due: bool,
    ) -> Result<(), Error> {
        let most = if driver == Driver::Sip { SINGLE_PRUNES } else { 0 };
        let is_all = is_unknown || changed.len() > most;
        let is_pruned =
            |peer: &str| (is_all || changed.contains(peer)) && self.drivers.has_peer(self.port, driver, peer);
        let connected = Arc::new(driver.connected(&self.ami, is_pruned).await?);
        let set_transports = async |is_set| {
            let peers = Arc::clone(&connected);
            match peers.is_empty() {
                true => Ok(()),
                false => {
                    self.store
                        .run(move |db| tables::set_transports(db, &peers, is_set))
                        .await
                }
            }
        };
        set_transports(true).await?;
        if is_all {
            driver.prune(&self.ami, None).await?;
        } else {
            for peer in changed {
                driver.prune(&self.ami, Some(peer)).await?;
            }
        }
        for peer in driver.registered(&self.ami).await? {
            let is_affected =
                changed.contains(&peer) || ((is_all || is_due) && self.drivers.has_peer(self.port, driver, &peer));
            if is_affected && !driver.load(&self.ami, &peer).await? {
                driver.unregister(&self.ami, &peer).await?;
                if let Ok(device) = peer.parse() {
                    self.registrations.check_now(&device);
                }
            }
        }
        Ok(set_transports(false).await?)
    }

    /// `chan_sip` has one realm, and reads it only from its file.
    async fn set_realm(&mut self) -> Result<(), Error> {
        let realm = self.port.local().view().realm()?;
        if realm == self.realm {
            return Ok(());
        }
        let (path, text) = (
            self.store.path().with_file_name(REALM_FILE),
            format!("[general](+)\nrealm={realm}\n"),
        );
        if fs::read_to_string(&path).ok().as_ref() != Some(&text) {
            fs::write(&path, text)?;
            fs::set_permissions(&path, Permissions::from_mode(0o640))?;
        }
        let settings = self.ami.command("sip show settings").await?;
        if !settings
            .lines()
            .any(|line| line.strip_prefix("Our auth realm").map(str::trim) == Some(&realm))
        {
            self.ami.command("sip reload").await?;
        }
        self.realm = realm;
        Ok(())
    }

    /// `chan_sip` finds a realtime peer only by a numeric address.
    async fn write_trunks(&mut self) -> Result<Vec<RowKey>, Error> {
        let nodes = self.port.local().view().nodes()?;
        let mut rows: Vec<Row> = Vec::new();
        for node in nodes {
            let (key, name) = ((ObjectType::Endpoint, trunk(node.value.id)), node.value.sip_address);
            let found = timeout(DNS_TIMEOUT, lookup_host(name.clone())).await;
            match found.ok().and_then(|found| found.ok()?.min()) {
                Some(address) => drop(self.addresses.insert(name.clone(), address)),
                None => tracing::warn!(name, "failed to resolve the SIP address of a node"),
            }
            if let (Some(endpoint), Some(address)) = (self.common.objects.get(&key), self.addresses.get(&name)) {
                rows.push(super::classic::of_trunk(endpoint, *address));
            }
        }
        Ok(self.store.run(move |db| tables::replace(db, NODES, &rows)).await?)
    }

    /// Copies the variables into Asterisk's database, which a dialplan switch can read without PJSIP.
    async fn write_variables(&mut self) -> Result<(), Error> {
        let mut wanted = self.store.run(tables::variables).await?;
        wanted.extend(
            self.common
                .globals
                .iter()
                .map(|(name, global)| (name.clone(), global.value().to_owned())),
        );
        wanted.insert(NUMBERS_LOADED.to_owned(), "1".to_owned());
        let mut present = match self.variables.take() {
            Some(present) => present,
            None => self.ami.database(VARIABLES).await?,
        };
        let action = |action, name: &str| Action::new(action).with("Family", VARIABLES).with("Key", name);
        for (name, value) in &wanted {
            if present.remove(name).as_ref() != Some(value) {
                self.ami
                    .send(action("DBPut", name).with("Val", split_list(value, LONGEST_VALUE).0))
                    .await?;
            }
        }
        for name in present.keys() {
            self.ami.send(action("DBDel", name)).await?;
        }
        self.variables = Some(wanted);
        Ok(())
    }
}
