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

/// Compares every object with the map in each round of `every`; what is not as it should be is forgotten, so that the next application,
/// which is asked for through `scopes`, looks at it and mends it. Trunks whose names lead elsewhere by now are written anew. What waits for a registration to end is left waiting.
pub(crate) async fn look_again(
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
            Err(error) => tracing::debug!(%error, "the names of trunks could not be looked up again"),
        }
        let compared = match check_objects(&*port, &client, &redirect, || status.borrow().postponed.clone()).await {
            Ok(compared) => compared,
            Err(error) => {
                tracing::debug!(%error, "the objects in Asterisk could not be looked at again");
                continue;
            }
        };
        // What is not written yet, nobody has changed.
        let is_to_come = |drift: &ObjectDrift| match drift {
            ObjectDrift::Missing(key) | ObjectDrift::Differs { key, .. } => !known.lock().has(key),
            ObjectDrift::Unknown(_) | ObjectDrift::Global(_) => false,
        };
        let mut changed = compared.drift;
        changed.retain(|drift| !is_to_come(drift));
        if changed.is_empty() {
            continue;
        }
        for drift in changed.iter().take(NAMED) {
            tracing::warn!("somebody changed an object of the federation in Asterisk: {drift}; it is put right");
        }
        if changed.len() > NAMED {
            tracing::warn!("and {} objects more", changed.len() - NAMED);
        }
        known.lock().forget(&changed);
        // The applier ends only with the link, and this with it.
        let _ = scopes.send(Scope::All);
    }
}
