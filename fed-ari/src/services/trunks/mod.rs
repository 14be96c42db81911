//! Trunks to providers: the I/O around [`fed_core::trunks`].

mod health;
mod iax;
mod inbound;
mod limit;
mod line;
mod outbound;
mod proxy;
mod sip;
mod variables;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fed_core::{
    event::Change,
    kinds::{Kind, OutboundRoute, Provider, RecordChange, Trunk},
    services::{EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT},
};
use parking_lot::Mutex;
use tokio::time::timeout;

pub use health::TrunkHealth;
pub use inbound::local_time;
pub use proxy::Gateway;

use self::{iax::IaxFile, line::Line, sip::Objects, variables::Variables};
use super::{Fault, Services, link};
use crate::{
    ami::{Action, Ami, AmiError},
    client::AriClient,
    port::{MapEvent, MapWatch},
    router::Router,
    standby::{Part, Requests, Standby},
};

/// The longest time between two reconciliations.
const RECHECK: Duration = Duration::from_secs(5);

/// What this node knows about its trunks.
#[derive(Default)]
pub(super) struct State {
    /// Why Asterisk does not hold a trunk, by its id.
    faults: Mutex<BTreeMap<String, String>>,
    health: Mutex<Vec<TrunkHealth>>,
}

/// Registers the handlers. The future keeps this node's Asterisk up to date until it is dropped.
pub(super) fn start(services: Arc<Services>, router: Arc<Router>) -> impl Future<Output = ()> + Send {
    router.register("outbound", Arc::new(outbound::NextAttempt));
    router.register("line", Arc::new(outbound::Seize(Arc::clone(&services))));
    router.register("inbound", Arc::new(inbound::Receive(Arc::clone(&services))));
    limit::serve(&services);
    sip::serve(&services);
    async move {
        // Separate loops, so that a slow DNS lookup for one provider never delays the emergency routes. They use
        // the AMI connection that opens before the devices are pushed, for the same reason.
        tokio::join!(
            link::repeat("outbound routes", || keep_variables(&services, &router)),
            link::repeat("trunks", || keep_trunks(&services, &router)),
            health::poll(&services),
        );
    }
}

async fn keep_variables(services: &Services, router: &Router) -> Result<(), Fault> {
    let ami = services.connected_for_cdr().await;
    let mut watch = services.port.watch(services.port.applied());
    let mut variables = Variables::default();
    while services.is_claimed() {
        let values = variables::render(&*services.port, router).await?;
        variables.sync(&ami, values.clone()).await?;
        match &services.ari {
            None => variables::store(&ami, &values).await?,
            Some(ari) => {
                if let Some(standby) = Standby::of(ari) {
                    let mut requests = Requests::new(ari);
                    values.iter().for_each(|(name, value)| requests.set_global(name, value));
                    standby.save(Part::Routes, requests).await;
                }
            }
        }
        if !next_round(&mut *watch, &ami).await {
            break;
        }
    }
    Ok(())
}

async fn keep_trunks(services: &Services, router: &Router) -> Result<(), Fault> {
    let Some(ari) = &services.ari else {
        return std::future::pending().await;
    };
    let ami = services.connected_for_cdr().await;
    let mut watch = services.port.watch(services.port.applied());
    let (mut objects, mut file) = (Objects::open(ari).await?, IaxFile::default());
    let realtime = ari.is_realtime().await?;
    while services.is_claimed() {
        let lines = Line::all_here(&*services.port)?;
        let (iax, sip): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.provider.is_iax2());
        let mut faults = file.sync(&ami, &iax).await?;
        let unregistered = objects.sync(ari, Some(&ami), &sip, &router.relay_key()?).await?;
        faults.extend(objects.faults());
        *services.trunks.faults.lock() = faults;
        if let Some(standby) = Standby::of(ari) {
            let requests = sip::standby(Requests::new(ari), &sip, realtime);
            standby.save(Part::Trunks, requests).await;
        }
        sip::notify_owners(services, &unregistered).await;
        if !next_round(&mut *watch, &ami).await {
            break;
        }
    }
    Ok(())
}

/// Waits for a reason to reconcile. Returns false if the watch or the connection has ended.
async fn next_round(watch: &mut dyn MapWatch, ami: &Ami) -> bool {
    let changed = async {
        while let MapEvent::Changes { changes, .. } = watch.next().await {
            if changes.iter().any(matters) {
                return true;
            }
        }
        false
    };
    tokio::select! {
        () = ami.closed() => false,
        changed = timeout(RECHECK, changed) => changed.unwrap_or(true),
    }
}

fn matters(change: &Change) -> bool {
    match (RecordChange::of(change), change) {
        (Some(change), _) => [Provider::NAME, Trunk::NAME, OutboundRoute::NAME].contains(&change.record.kind),
        (_, Change::SettingPut { key } | Change::SettingDeleted { key }) => {
            [EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT].contains(&key.as_str())
        }
        _ => matches!(
            change,
            Change::SessionOpened { .. } | Change::SessionEnded { .. } | Change::NodePut { .. }
        ),
    }
}

/// Removes the trunks from the Asterisk of a node that has left, which would otherwise stay registered.
pub(crate) async fn withdraw(ari: &AriClient) {
    let removed = async {
        Objects::open(ari).await?.sync(ari, None, &[], "").await?;
        if let Some(ami) = link::connect(ari).await? {
            IaxFile::default().sync(&ami, &[]).await?;
            Variables::default().sync(&ami, BTreeMap::new()).await?;
        }
        Ok::<_, Fault>(())
    };
    if let Err(error) = removed.await {
        tracing::warn!(%error, "failed to remove the trunks: delete fed-iax-trunks.conf and restart Asterisk");
    }
}

/// Reads a global variable or a dialplan function.
async fn read(ami: &Ami, name: &str) -> Result<String, AmiError> {
    Ok(ami
        .send(Action::new("Getvar").with("Variable", name))
        .await?
        .get("Value")
        .to_owned())
}
