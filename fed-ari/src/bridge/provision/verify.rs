//! Periodic verification of provisioned objects. Asterisk sends no event when one is changed or deleted over ARI.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, MissedTickBehavior, interval_at},
};

use super::{
    apply::Known,
    dns::Names,
    drift::{ObjectDrift, check_objects},
};
use crate::{bridge::BridgeStatus, client::AriClient, port::MapPort, render::Scope};

/// Objects named in the log at once.
const NAMED: usize = 10;

/// Has the dialplan's variables written again each time that Asterisk has lost them.
pub(crate) async fn write_again(cleared: Arc<Notify>, known: Arc<Mutex<Known>>, scopes: mpsc::UnboundedSender<Scope>) {
    loop {
        cleared.notified().await;
        known.lock().forget_variables();
        // The applier ends only with the link, and this with it.
        let _ = scopes.send(Scope::All);
    }
}

/// Compares all objects with the map once per `every`. Those that differ, and trunks whose host names resolve to new
/// addresses, are marked unknown, and a reconciliation is requested through `scopes`.
pub(crate) async fn verify_periodically(
    client: AriClient,
    port: Arc<dyn MapPort>,
    redirect: String,
    every: Duration,
    known: Arc<Mutex<Known>>,
    status: watch::Sender<BridgeStatus>,
    scopes: mpsc::UnboundedSender<Scope>,
) {
    let mut rounds = interval_at(Instant::now() + every, every);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut names = Names::default();
    loop {
        rounds.tick().await;
        match names.renew(&*port, &client, &redirect).await {
            Ok(renewed) if renewed.is_empty() => {}
            Ok(renewed) => {
                let missing: Vec<_> = renewed.into_iter().map(ObjectDrift::Missing).collect();
                known.lock().forget(&missing);
                // As below.
                let _ = scopes.send(Scope::All);
            }
            Err(error) => tracing::debug!(%error, "failed to re-resolve trunk host names"),
        }
        let compared = match check_objects(&*port, &client, &redirect, || status.borrow().postponed.clone()).await {
            Ok(compared) => compared,
            Err(error) => {
                tracing::debug!(%error, "periodic verification failed");
                continue;
            }
        };
        // Objects that are not written yet, and reported deviations, are not changes made in Asterisk. Features
        // repair their own.
        let is_expected = |drift: &ObjectDrift| match drift {
            ObjectDrift::Differs { key, attribute } if known.lock().deviates(key, attribute) => true,
            ObjectDrift::Missing(key) | ObjectDrift::Differs { key, .. } => !known.lock().has(key),
            ObjectDrift::Unknown(_) | ObjectDrift::Global(_) => false,
        };
        let mut changed = compared.drift;
        changed.retain(|drift| !is_expected(drift));
        if changed.is_empty() {
            continue;
        }
        for drift in changed.iter().take(NAMED) {
            tracing::warn!("reverting a change made directly in Asterisk: {drift}");
        }
        if changed.len() > NAMED {
            tracing::warn!("and {} more objects", changed.len() - NAMED);
        }
        known.lock().forget(&changed);
        // The applier ends only with the link, and this with it.
        let _ = scopes.send(Scope::All);
    }
}
