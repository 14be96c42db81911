//! The Asterisk beside this node, as the client API shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fed_ari::bridge::{
    self, Bridge, BridgeConfig, BridgeFault, BridgeStatus, Comparing, Heard, ObjectDrift, Phase, check_drift,
    check_objects,
};
use fed_ari::client::{AriClient, Capabilities};
use fed_ari::port::{MapPort, Registration};
use fed_ari::router::Router;
use fed_ari::services::Services;
use fed_core::ids::{DeviceId, Revision, SessionId};
use fed_node_base::codes::Coded;
use fed_node_base::config::Config;
use fed_node_base::datadir;
use fed_proto::client as pb;
use fed_raft::security::NodeName;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::record::Told;
use super::session;
use super::trunk_encryption::{EncryptionStatus, TrunkEncryption};
use crate::service::{AsteriskSide, Drift};

/// How long after the first resync a node without an AMI connection concludes that it will get none.
const AMI_GRACE: Duration = Duration::from_secs(10);

/// The most faults that the status lists. A profile can cause one for each of its devices.
const FAULTS_SHOWN: usize = 20;

/// Starts the bridge, and the tasks that follow its status.
pub(super) fn start(
    config: &Config,
    name: NodeName,
    client: AriClient,
    (services, router): (&Arc<Services>, &Arc<Router>),
    redirect: String,
    told: watch::Sender<Told>,
    tasks: &mut JoinSet<()>,
) -> (Bridge, Arc<dyn AsteriskSide>) {
    let port = services.port.clone();
    let bridge = Bridge::start(
        client.clone(),
        port.clone(),
        router.clone(),
        bridge_config(config, name, &redirect),
    );
    let (encryption_status, encryption) = watch::channel(Default::default());
    let transport = TrunkEncryption {
        map: port.clone(),
        client: client.clone(),
        config_dir: config.asterisk.config_dir.clone(),
        retry_at: None,
    };
    tasks.spawn(transport.run(encryption_status));
    tasks.spawn(tell(bridge.watch_status(), encryption.clone(), services.clone(), told));
    tasks.spawn(log(bridge.watch_status()));
    let side = Bridged {
        services: Arc::downgrade(services),
        status: bridge.watch_status(),
        written: bridge.watch_written(),
        heard: bridge.heard(),
        comparing: bridge.comparing(),
        client,
        port,
        redirect,
        encryption,
    };
    (bridge, Arc::new(side))
}

/// How a node identifies itself to its Asterisk.
pub(super) fn owner(name: NodeName) -> String {
    format!("{}/{}", name.cluster, name.node)
}

fn bridge_config(config: &Config, name: NodeName, redirect: &str) -> BridgeConfig {
    let mut bridge = BridgeConfig::new(redirect, owner(name));
    bridge.settled_file = Some(datadir::settled(&config.data_dir));
    bridge.rhythm.keep_alive = session::rhythm(Duration::from_millis(config.raft.session_ttl_ms));
    bridge
}

/// An Asterisk with its bridge.
pub(super) struct Bridged {
    services: std::sync::Weak<Services>,
    pub(super) status: watch::Receiver<BridgeStatus>,
    /// Up to which revision everything is in Asterisk.
    pub(super) written: watch::Receiver<Option<Revision>>,
    pub(super) heard: Arc<Heard>,
    pub(super) comparing: Comparing,
    pub(super) client: AriClient,
    pub(super) port: Arc<dyn MapPort>,
    /// The redirect server as that Asterisk reaches it.
    pub(super) redirect: String,
    pub(super) encryption: watch::Receiver<EncryptionStatus>,
}

#[async_trait]
impl AsteriskSide for Bridged {
    fn status(&self) -> pb::AsteriskStatus {
        let status = self.status.borrow().clone();
        let mut trouble: Vec<String> = status.faults.iter().take(FAULTS_SHOWN).map(coded).collect();
        if status.faults.len() > FAULTS_SHOWN {
            trouble.push(format!(
                "{} more faults are in the log",
                status.faults.len() - FAULTS_SHOWN
            ));
        }
        match status.phase {
            Phase::Down if trouble.is_empty() => trouble.push(format!(
                "not connected to {} yet; is Asterisk running?",
                self.client.config().base_url
            )),
            Phase::Reconciling if trouble.is_empty() => trouble.push(match (status.verified, status.desired) {
                (done, all) if done < all => format!("resyncing with the map: {done} of {all} objects"),
                // The objects are not counted yet, or only registrations are left.
                _ => "resyncing with the map".to_owned(),
            }),
            _ => {}
        }
        trouble.extend(
            self.services
                .upgrade()
                .iter()
                .flat_map(|services| services.spool_faults()),
        );
        trouble.extend(self.encryption.borrow().fault.clone());
        trouble.extend(waiting(
            &status.postponed.iter().map(|(_, id)| id.as_str()).collect::<Vec<_>>(),
        ));
        pb::AsteriskStatus {
            connected: matches!(status.phase, Phase::Reconciling | Phase::Up),
            version: status.version.map(|version| version.to_string()).unwrap_or_default(),
            trouble: trouble.join("; "),
            session: status.session.map_or(0, |SessionId(session)| session),
            since: None,
        }
    }

    async fn ready(&self, revision: Revision) -> Result<(), String> {
        let mut written = self.written.clone();
        let there = written
            .wait_for(|written| written.is_none_or(|written| written >= revision))
            .await;
        match there.map(|written| *written) {
            Ok(Some(_)) => Ok(()),
            Ok(None) | Err(_) => Err("its Asterisk is not connected".to_owned()),
        }
    }

    fn refused(&self, changed: &BTreeSet<&str>) -> Vec<String> {
        let snapshot = self.port.local();
        let view = snapshot.view();
        let is_changed = |id: &str| {
            let device = DeviceId::new(id).ok();
            let device = device.and_then(|device| view.device(&device).ok().flatten());
            device.is_some_and(|device| changed.contains(id) || changed.contains(device.value.user.as_str()))
        };
        let mut profiles: BTreeSet<String> = changed.iter().map(ToString::to_string).collect();
        let devices = changed.iter().filter_map(|id| DeviceId::new(*id).ok());
        profiles.extend(
            devices
                .filter(|id| is_changed(id.as_str()))
                .filter_map(|id| Some(view.device_options(&id).ok()?.profile_name().to_owned())),
        );
        let status = self.status.borrow();
        let of_profiles = status
            .faults
            .iter()
            .filter(|fault| fault.profile().is_some_and(|name| profiles.contains(name)));
        of_profiles.map(coded).chain(refused(&status, is_changed)).collect()
    }

    async fn drift(&self) -> Result<Drift, String> {
        let found = check_drift(&*self.port, &self.client)
            .await
            .map_err(|error| error.to_string())?;
        // Such as a registration that somebody deleted in Asterisk's database: nobody told of that.
        self.comparing
            .ask(found.iter().filter_map(bridge::Drift::device).collect());
        let objects = check_objects(&*self.port, &self.client, &self.redirect, || {
            self.status.borrow().postponed.clone()
        })
        .await
        .map_err(|error| error.to_string())?;
        let bindings = self
            .port
            .local()
            .view()
            .bindings_at(self.port.here())
            .map_err(|error| error.to_string())?;
        let mut differences: Vec<pb::Difference> = found.iter().map(difference).collect();
        differences.extend(objects.drift.iter().map(object_difference));
        Ok(Drift {
            compared: (bindings.len() + objects.wanted) as u64,
            differences,
        })
    }

    fn heard(&self, registrations: &[Registration]) -> Vec<Option<Duration>> {
        self.heard.ago(registrations)
    }
}

/// What Asterisk does not take of changed devices: one sentence for each that has a fault, and one for those that wait.
fn refused(status: &BridgeStatus, is_changed: impl Fn(&str) -> bool) -> Vec<String> {
    // A name that is taken is so for each of the device's objects.
    let faults = status
        .faults
        .iter()
        .filter(|fault| fault.profile().is_none())
        .filter_map(|fault| Some((fault.object()?.1, fault)));
    let faults: BTreeMap<&str, &BridgeFault> = faults.filter(|(id, _)| is_changed(id)).collect();
    let postponed = status.postponed.iter().map(|(_, id)| id.as_str());
    let postponed: BTreeSet<&str> = postponed
        .filter(|id| is_changed(id) && !faults.contains_key(id))
        .collect();
    let waiting = waiting(&postponed.into_iter().collect::<Vec<_>>());
    faults.into_values().map(coded).chain(waiting).collect()
}

/// Devices whose aors cannot change yet, because a registration on them may be stale.
fn waiting(devices: &[&str]) -> Option<String> {
    const SHOWN: usize = 3;
    let more = match devices {
        [] => return None,
        [_, _, _, rest @ ..] if !rest.is_empty() => format!(" and {} more", rest.len()),
        _ => String::new(),
    };
    let shown = devices[..devices.len().min(SHOWN)].join(", ");
    Some(format!(
        "changes to {shown}{more} are deferred until the federation has confirmed where the phone is registered"
    ))
}

/// A fault with its code, for `fed-node explain`.
fn coded(fault: &BridgeFault) -> String {
    format!("{fault} [{}]", fault.code())
}

fn difference(drift: &bridge::Drift) -> pb::Difference {
    let (kind, device) = match drift {
        bridge::Drift::NotRegistered { device, .. } => ("binding_without_contact", device),
        bridge::Drift::NotBound { device, .. } => ("contact_without_binding", device),
        bridge::Drift::DeadBinding { device, .. } => ("dead_binding", device),
    };
    pb::Difference {
        kind: kind.to_owned(),
        object: device.clone(),
        detail: drift.to_string(),
    }
}

fn object_difference(drift: &ObjectDrift) -> pb::Difference {
    let kind = match drift {
        ObjectDrift::Missing(_) => "object_missing",
        ObjectDrift::Differs { .. } => "object_differs",
        ObjectDrift::Unknown(_) => "object_unknown",
        ObjectDrift::Global(_) => "variable_differs",
    };
    let object = match (drift, drift.key()) {
        (ObjectDrift::Global(name), _) => name.clone(),
        (_, Some((object, id))) => format!("{object}/{id}"),
        (_, None) => String::new(),
    };
    pb::Difference {
        kind: kind.to_owned(),
        object,
        detail: drift.to_string(),
    }
}

/// A node without an Asterisk.
pub(super) struct NoAsterisk;

#[async_trait]
impl AsteriskSide for NoAsterisk {
    fn status(&self) -> pb::AsteriskStatus {
        pb::AsteriskStatus {
            connected: false,
            version: "none".to_owned(),
            ..pb::AsteriskStatus::default()
        }
    }

    async fn ready(&self, _: Revision) -> Result<(), String> {
        Ok(())
    }

    fn refused(&self, _: &BTreeSet<&str>) -> Vec<String> {
        Vec::new()
    }

    async fn drift(&self) -> Result<Drift, String> {
        Ok(Drift::default())
    }

    fn heard(&self, registrations: &[Registration]) -> Vec<Option<Duration>> {
        vec![None; registrations.len()]
    }
}

/// Tells the node's record what the bridge learns of its Asterisk.
pub(super) async fn tell(
    mut status: watch::Receiver<BridgeStatus>,
    mut encryption: watch::Receiver<EncryptionStatus>,
    services: Arc<Services>,
    told: watch::Sender<Told>,
) {
    services.resumed().await;
    let mut has_services = services.ari.is_some() && services.ami().is_some();
    let (mut native, mut inabilities) = (services.takes_native_legs(), services.inabilities());
    let mut marks = services.reads_trunk_marks();
    // AMI connects only after the first provisioning. Withdrawing native legs until then would replace the trunks'
    // endpoints afterwards, and calls fail while they are missing.
    let (mut expects_ami, mut bridge) = (services.ari.is_some(), status.clone());
    let mut grace = std::pin::pin!(async {
        let _ = bridge.wait_for(|status| status.phase == Phase::Up).await;
        tokio::time::sleep(AMI_GRACE).await;
    });
    loop {
        let native_legs = native.borrow_and_update().clone().filter(|_| has_services);
        // Together with native legs, so that the endpoints are replaced once.
        let reads_marks = marks.borrow_and_update().clone().filter(|_| has_services);
        if let Some(version) = status.borrow_and_update().version {
            let capabilities = Capabilities::of_version(version)
                .names()
                .into_iter()
                .chain(
                    encryption
                        .borrow_and_update()
                        .ready
                        .then_some(fed_ari::trunk_encryption::SETTING),
                )
                .chain(has_services.then_some(fed_core::features::home::TAKES_MEMBERS))
                .chain(has_services.then_some(fed_core::services::CAPABILITY))
                .chain(native_legs.iter().flatten().copied())
                .chain(services.ari.is_none().then_some(fed_ari::classic::WITHOUT_PJSIP))
                .map(str::to_owned)
                .chain(reads_marks.iter().flatten().cloned())
                .chain(inabilities.borrow_and_update().clone())
                .collect();
            let now = Told {
                version: Some(version.to_string()),
                capabilities,
                undecided: [
                    (native_legs.is_none() && (expects_ami || has_services))
                        .then_some(fed_ari::trunk_media::CAPABILITY),
                    // Without a time limit: identifying by address would take the calls of the administrator's trunks.
                    reads_marks.is_none().then_some(fed_ari::trunk_marks::READS),
                ],
            };
            told.send_if_modified(|before| {
                let changed = *before != now;
                *before = now;
                changed
            });
        }
        let changed = tokio::select! {
            changed = status.changed() => changed,
            changed = encryption.changed() => changed,
            changed = native.changed() => changed,
            changed = marks.changed() => changed,
            changed = inabilities.changed() => changed,
            () = &mut grace, if expects_ami => {
                expects_ami = false;
                Ok(())
            }
            _ = services.connected(), if !has_services && services.ari.is_some() => {
                has_services = true;
                Ok(())
            }
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Says in the log what is wrong with the Asterisk, once each time it changes.
pub(super) async fn log(mut status: watch::Receiver<BridgeStatus>) {
    let mut before = BridgeStatus::default();
    loop {
        let now = status.borrow_and_update().clone();
        for fault in now.faults.iter().filter(|fault| !before.faults.contains(fault)) {
            tracing::warn!("{}", coded(fault));
        }
        if now.phase != before.phase {
            match now.phase {
                Phase::Up => {
                    let version = now.version.map(|version| version.to_string()).unwrap_or_default();
                    tracing::info!(version, objects = now.verified, "Asterisk and map agree");
                }
                Phase::Reconciling => tracing::info!("connected to Asterisk"),
                Phase::Down => tracing::warn!("not connected to Asterisk"),
                Phase::Stopped => {}
            }
        }
        before = now;
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Has the Asterisk of a node that left forget the federation: its phones would go on registering where nobody hears of it.
pub(super) async fn withdraw(withdrawal: impl Future<Output = Result<usize, BridgeFault>>) {
    tracing::info!("removing the federation's users and nodes from this Asterisk");
    match withdrawal.await {
        Ok(endpoints) => tracing::info!(endpoints, "removed all federation objects from this Asterisk"),
        Err(fault) => tracing::warn!(
            "the federation's users remain in this Asterisk until it or this node is restarted: {}",
            coded(&fault)
        ),
    }
}

/// Stops the bridge of a node that has one.
pub(super) async fn stop(bridge: Option<Bridge>) {
    if let Some(bridge) = bridge {
        bridge.stop().await;
    }
}

#[cfg(test)]
mod tests {
    use fed_ari::client::ObjectType;

    use super::*;

    #[test]
    fn changes_that_wait_for_phones_are_told_by_device() {
        assert_eq!(waiting(&[]), None);
        let told = |devices: &[&str]| waiting(devices).unwrap_or_default();
        assert!(told(&["alice"]).starts_with("changes to alice are deferred until"));
        assert!(told(&["a", "b", "c"]).contains("to a, b, c are"));
        assert!(told(&["a", "b", "c", "d", "e"]).contains("to a, b, c and 2 more are"));
    }

    #[test]
    fn of_what_asterisk_does_not_take_each_changed_device_is_told_once() {
        let taken = |object, id: &str| BridgeFault::NameTaken {
            object,
            id: id.to_owned(),
        };
        let aor = |id: &str| (ObjectType::Aor, id.to_owned());
        let status = BridgeStatus {
            faults: vec![
                taken("auth", "alice"),
                taken("endpoint", "alice"),
                taken("endpoint", "bob"),
                BridgeFault::Map("no quorum".to_owned()),
            ],
            postponed: vec![aor("carol"), aor("dave")],
            ..BridgeStatus::default()
        };
        let told = refused(&status, |id| id == "alice" || id == "carol");
        assert_eq!(told.len(), 2, "{told:?}");
        assert!(told[0].starts_with("PJSIP endpoint \"alice\" is defined in"));
        assert!(told[1].starts_with("changes to carol are deferred"));
        assert!(refused(&status, |_| false).is_empty());
    }
}
