//! Trunks to providers: their objects in Asterisk, their health and their channel limits.

mod handover;
mod health;
mod iax;
mod iax_names;
mod limit;
mod line;
mod sip;

use std::{
    collections::BTreeMap,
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

use self::{iax::IaxFile, sip::Objects};
use crate::{
    ami::{Action, Ami, AmiError},
    call::{Feature, Router},
    client::AriClient,
    runtime::{Fault, Follower, Services, link},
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
    let (mut objects, mut file) = (Objects::open(ari).await?, IaxFile::default());
    let (realtime, mut is_first) = (ari.is_realtime().await?, true);
    while services.is_claimed() {
        let lines = Line::all_here(&*services.port)?
            .into_iter()
            .filter(|line| !line.trunk.disabled);
        let (iax, sip): (Vec<_>, Vec<_>) = lines.partition(|line| line.provider.is_iax2());
        if services.state::<State>().is_iax_stale.swap(false, Ordering::Relaxed) {
            file = IaxFile::default();
        }
        let mut faults = file.sync(&ami, &iax).await?;
        let leaving = sip
            .iter()
            .filter(|line| line.trunk.overlap && !line.registers && objects.registers(&line.id));
        let taken_over = handover::overlap(services, leaving).await;
        let before = objects.endpoints();
        let mut unregistered = objects.sync(ari, Some(&ami), &sip, &router.relay_key()?).await?;
        let after = objects.endpoints();
        let changed = before.iter().filter(|old| !after.contains(old));
        changed.for_each(|(trunk, _)| services.forget_trunk(trunk));
        unregistered.retain(|trunk| !taken_over.contains(trunk));
        faults.extend(objects.faults());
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
    Objects::open(ari).await?.sync(ari, None, &[], "").await?;
    Ok(())
}

pub(super) async fn withdraw_iax(ami: &Ami) -> Result<(), Fault> {
    IaxFile::default().sync(ami, &[]).await?;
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
