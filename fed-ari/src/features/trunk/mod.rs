//! Trunks to providers: their objects in Asterisk, their health and their channel limits.

mod handover;
mod health;
mod iax;
mod iax_names;
mod limit;
mod line;
mod sip;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use fed_core::{
    event::Change,
    features::site::Site,
    kinds::{Kind, OutboundRoute, Provider, Trunk},
    services::{EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT},
};
use parking_lot::Mutex;

pub use health::TrunkHealth;
pub(super) use limit::{Counted, admit};
pub(super) use line::Line;

use self::iax::IaxFile;
use crate::{
    ami::{Action, Ami, AmiError},
    call::{Feature, Router},
    client::AriClient,
    runtime::{
        Fault, Follower, Services,
        declared::{self, Declaration, Reconciler},
        link,
    },
    standby::{Part, Requests, Standby},
};

pub(super) const FEATURE: Feature =
    Feature::new(&[])
        .with_metrics(Services::trunk_metrics)
        .with_task(|services, router| {
            limit::serve(&services);
            handover::serve(&services);
            Box::pin(async move {
                tokio::join!(
                    link::repeat("trunks", || keep(&services, &router)),
                    link::repeat("lookups of IAX2 providers", || iax_names::follow(&services)),
                    health::poll(&services)
                );
            })
        });

/// The longest time between two reconciliations.
pub(super) const RECHECK: Duration = Duration::from_secs(5);

/// What this node knows about its trunks.
#[derive(Default)]
struct State {
    /// Why Asterisk does not hold a trunk, by its id.
    faults: Mutex<BTreeMap<String, String>>,
    health: Mutex<Vec<TrunkHealth>>,
    is_iax_stale: AtomicBool,
}

/// Uses the AMI connection that opens before the devices are pushed, so that emergency calls work early.
async fn keep(services: &Services, router: &Router) -> Result<(), Fault> {
    let Some(ari) = &services.ari else {
        return std::future::pending().await;
    };
    let ami = services.connected_for_cdr().await;
    let mut follower = Follower::new(services, &ami);
    let (mut objects, mut file) = (Reconciler::open(ari, sip::OWNER).await?, IaxFile::default());
    let (realtime, mut is_first) = (ari.is_realtime().await?, true);
    while services.is_claimed() {
        let mut lines = Line::all_here(&*services.port)?;
        Line::mark_shared(&mut lines);
        let lines = lines.into_iter().filter(|line| !line.trunk.disabled);
        let (iax, sip): (Vec<_>, Vec<_>) = lines.partition(|line| line.provider.is_iax2());
        if services.state::<State>().is_iax_stale.swap(false, Ordering::Relaxed) {
            file = IaxFile::default();
        }
        let mut faults = file.sync(&ami, Some(ari), &iax).await?;
        let registered = objects
            .written()
            .iter()
            .filter(|item| item.0 == declared::Part::Registration);
        let registered = BTreeSet::from_iter(registered.map(|item| item.1.clone()));
        let leaving = sip
            .iter()
            .filter(|line| line.trunk.overlap && !line.registers && registered.contains(&line.id));
        let taken_over = handover::overlap(services, leaving).await;
        let changes = objects
            .reconcile(ari, &sip::declare(&sip, &router.relay_key()?))
            .await?;
        let line = |id: &str| sip.iter().find(|line| line.id == id);
        let mut unregistered = Vec::new();
        for (part, trunk, _) in changes.deleted {
            match part {
                declared::Part::Endpoint => services.forget_trunk(&trunk),
                declared::Part::Registration if !taken_over.contains(&trunk) => unregistered.push(trunk),
                _ => {}
            }
        }
        for ((_, trunk, _), fallback) in changes
            .created
            .iter()
            .filter(|(item, _)| item.0 == declared::Part::Endpoint)
        {
            if *fallback == sip::WITHOUT_OPTIONS {
                tracing::warn!(
                    trunk,
                    "Asterisk rejected an option of the trunk, so none applies; see Asterisk's log"
                );
            }
            if let Some(line) = line(trunk).filter(|line| line.provider.qualify > 0) {
                // Only brings the first probe forward.
                let _ = ami
                    .send(Action::new("PJSIPQualify").with("Endpoint", line.name()))
                    .await;
            }
        }
        // The fault of a trunk's first part comes last, and stays.
        faults.extend(
            objects.failures().rev().filter_map(|((part, trunk, _), error)| {
                Some((trunk.clone(), sip::explain(*part, line(trunk)?, error)))
            }),
        );
        *services.state::<State>().faults.lock() = faults;
        if std::mem::take(&mut is_first) {
            ari.set_global(Part::Trunks.marker(), "1").await?;
        }
        if let Some(standby) = Standby::of(ari) {
            let requests = sip::standby(Requests::new(ari), &sip, realtime);
            standby.save(Part::Trunks, requests).await;
        }
        handover::notify_owners(services, &unregistered).await;
        if !follower.next(Some(RECHECK), matters).await {
            break;
        }
    }
    Ok(())
}

/// Whether a change affects trunks or routes.
pub(super) fn matters(change: &Change) -> bool {
    // The change of a record is also one of a setting.
    let is_setting = matches!(change, Change::SettingPut { key } | Change::SettingDeleted { key }
        if [EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT].contains(&key.as_str()));
    is_setting
        || Follower::is_of(change, &[Provider::NAME, Trunk::NAME, OutboundRoute::NAME, Site::NAME])
        || Follower::moves_hosts(change)
}

pub(super) async fn withdraw_sip(ari: &AriClient) -> Result<(), Fault> {
    Reconciler::open(ari, sip::OWNER)
        .await?
        .require(ari, &Declaration::new())
        .await?;
    Ok(())
}

pub(super) async fn withdraw_iax(ami: &Ami) -> Result<(), Fault> {
    IaxFile::default().sync(ami, None, &[]).await?;
    Ok(())
}

/// Reads a global variable or a dialplan function.
pub(super) async fn read(ami: &Ami, name: &str) -> Result<String, AmiError> {
    Ok(ami
        .send(Action::new("Getvar").with("Variable", name))
        .await?
        .get("Value")
        .to_owned())
}
