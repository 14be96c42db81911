//! The AMI link of the classic drivers. It encloses the ARI link, or replaces it on a server without PJSIP.

use std::{fmt::Display, sync::Arc, time::Duration};

use fed_core::ids::{DeviceId, Revision};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

use super::follow::Supervisor;
use crate::bridge::provision::owner::Before;
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    bridge::{
        BridgeFault,
        provision::realtime::{self, Peers},
        registration::{Registrations, resync},
    },
    classic::{AMI_USER, Classic, Driver, VARIABLES},
    client::{AriClient, AsteriskVersion, Capabilities, ContactStatus},
    port::MapPort,
    render::Target,
};

const INSTALL: &str = "run `fed-node asterisk-config --write`, and restart Asterisk and fed-node";

fn fault(error: impl Display) -> BridgeFault {
    BridgeFault::NoAri(error.to_string())
}

async fn login(client: &AriClient, classic: &Classic) -> Result<Ami, BridgeFault> {
    let login = client.ami_login(classic.address, AMI_USER).await;
    login.map_err(|error| fault(format!("{error}; if Asterisk is running, {INSTALL}")))
}

/// Verifies that each driver is loaded and reads the realtime database.
async fn check(ami: &Ami, classic: &Classic) -> Result<AsteriskVersion, BridgeFault> {
    ami.command("core waitfullybooted").await.map_err(fault)?;
    let mappings = ami.command("core show config mappings").await.map_err(fault)?;
    for driver in classic.drivers.classic() {
        let module = driver.module();
        let listed = ami
            .command(&format!("module show like {module}"))
            .await
            .map_err(fault)?;
        if !listed.contains(module) || listed.contains("Not Running") {
            let remedy = "load it in modules.conf, or omit it from `fed-node asterisk-config --drivers`";
            return Err(fault(format!("Asterisk does not run {module}; {remedy}")));
        }
        if !mappings.contains(driver.table()) {
            return Err(fault(format!(
                "{module} does not read the realtime database; {INSTALL}"
            )));
        }
    }
    let settings = ami.send(Action::new("CoreSettings")).await.map_err(fault)?;
    settings.get("AsteriskVersion").parse().map_err(fault)
}

impl Supervisor {
    /// Runs one link and returns why it ended, or why it could not start.
    pub(super) async fn serve_classic(
        &self,
        classic: &Classic,
        retry_delay: &mut Duration,
    ) -> Result<BridgeFault, BridgeFault> {
        let writer = self.writer.as_ref().filter(|writer| writer.store.exists());
        let writer = writer.ok_or_else(|| fault(format!("the realtime database is missing; {INSTALL}")))?;
        let ami = login(&self.client, classic).await?;
        let version = check(&ami, classic).await?;
        let before = match self.client.has_ari() {
            true => None,
            false => Some(self.owner.claim(&ami).await.map_err(fault)??),
        };
        let events = ami.events(&["PeerStatus"]);
        classic.reported.lock().clear();
        *classic.connection.lock() = Some(ami.clone());
        let target = Target {
            here: self.port.here(),
            capabilities: Capabilities::of_version(version),
            redirect: self.config.redirect.clone(),
        };
        let mut peers = Peers::new(
            ami.clone(),
            classic.drivers,
            target,
            &*self.port,
            &self.registrations,
            writer,
        );
        self.peers.send_replace(peers.sync().await.map_err(fault)?);
        let link = async {
            match before {
                None => self.serve_ari(retry_delay).await,
                Some(before) => self.serve_ami(&ami, (version, before), retry_delay).await,
            }
        };
        Ok(tokio::select! {
            biased;
            _ = follow_peers(classic, &*self.port, &self.registrations, events) => fault("the AMI connection was lost"),
            error = peers.run(&self.peers) => fault(format!("failed to provision peers: {error}")),
            ended = link => ended,
        })
    }

    async fn serve_ami(&self, ami: &Ami, found: (AsteriskVersion, Before), retry_delay: &mut Duration) -> BridgeFault {
        let (mut tasks, (fatal, mut faults)) = (JoinSet::new(), mpsc::channel(4));
        self.registrations.connected(Vec::new());
        self.linked(ami, found, retry_delay, &mut tasks, fatal);
        // Nothing is pushed, and no PJSIP endpoint is loaded.
        let (pushed, unusable) = (watch::Sender::new(Some(Revision(u64::MAX))), watch::Sender::default());
        let (scopes, _) = mpsc::unbounded_channel();
        let (known, loaded, from) = (Arc::default(), Mutex::default(), self.port.applied());
        let (followed, progress) = (watch::Sender::new(from), self.peers.subscribe());
        let report = realtime::report(
            progress,
            unusable.subscribe(),
            pushed.subscribe(),
            &known,
            &self.status,
            &self.written,
        );
        tokio::select! {
            Some(fault) = faults.recv() => fault,
            fault = report => fault,
            fault = resync::run(&self.registrations, &self.watermark, &self.status) => fault,
            fault = self.watch_map(from, &followed, &scopes, Some(&loaded)) => fault,
        }
    }
}

/// Makes Asterisk forget the peers and variables of a node that has left, once the file is empty.
pub(crate) async fn withdraw(client: &AriClient) -> Result<(), BridgeFault> {
    let Some(classic) = client.classic() else {
        return Ok(());
    };
    let ami = login(client, classic).await?;
    for driver in classic.drivers.classic() {
        driver.prune(&ami, None).await.map_err(fault)?;
    }
    for family in [VARIABLES, crate::classic::ROUTES] {
        ami.command(&format!("database deltree {family}"))
            .await
            .map_err(fault)?;
    }
    Ok(())
}

/// Turns `PeerStatus` events into contact events until the connection ends.
async fn follow_peers(
    classic: &Classic,
    port: &dyn MapPort,
    registrations: &Arc<Registrations>,
    mut events: mpsc::UnboundedReceiver<Packet>,
) -> Result<(), AmiError> {
    while let Some(event) = events.recv().await {
        let Some((driver, device)) = Driver::split(event.get("Peer")) else {
            continue;
        };
        if !classic.drivers.has_peer(port, driver, device) {
            continue;
        }
        let key = (driver, device.to_owned());
        let ended = match event.get("PeerStatus") {
            "Registered" => {
                // The event of IAX2 lacks the port.
                let Some(uri) = driver.contact(&classic.ami()?, device).await? else {
                    continue;
                };
                let previous = classic.reported.lock().insert(key, uri.clone());
                registrations.contact_changed(device, &uri, ContactStatus::Created, None);
                previous.filter(|previous| *previous != uri)
            }
            "Unregistered" => {
                // A listing may have been under way.
                if let Ok(device) = DeviceId::new(device) {
                    registrations.check_later(&device);
                }
                classic.reported.lock().remove(&key)
            }
            _ => None,
        };
        if let Some(uri) = ended {
            registrations.contact_changed(device, &uri, ContactStatus::Removed, None);
        }
    }
    Ok(())
}
