//! Realtime provisioning. `writer` keeps every user's objects in the SQLite file, and `tracker` makes Asterisk raise
//! contact events for the devices that it loads from there. All other objects are pushed as usual.

mod classic;
mod peers;
mod rows;
mod tracker;
mod writer;

use std::sync::Arc;

use fed_core::ids::Revision;
use parking_lot::Mutex;
use tokio::sync::watch;

pub(crate) use self::{
    peers::Peers,
    tracker::Tracker,
    writer::{Progress, Writer},
};
use super::apply::Known;
use crate::{
    bridge::{BridgeFault, BridgeStatus, blocking},
    client::AriClient,
    realtime::{Store, tables},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

fn database_fault(store: &Store, why: impl ToString) -> BridgeFault {
    BridgeFault::Object {
        object: "realtime database",
        id: store.path().display().to_string(),
        why: why.to_string(),
    }
}

/// Restores the full listing after an interrupted batch, before Asterisk starts again. No tracker may be running.
fn abandon_batch(store: &Store) {
    if store.exists()
        && let Err(error) = store.transact(tables::drop_fresh)
    {
        tracing::warn!(%error, "failed to reset the list of tracked devices");
    }
}

/// Deletes the file of a server that was switched to push. Asterisk must not be in realtime mode.
pub(crate) fn delete_retired(client: &AriClient) {
    if let Some(Err(error)) = client
        .store()
        .filter(|store| store.is_retired())
        .map(|store| store.delete())
    {
        tracing::warn!(%error, "failed to delete the unused realtime database");
    }
}

/// Erases the devices of a node that has left, and returns their number.
pub(crate) async fn withdraw(client: &AriClient) -> Result<usize, BridgeFault> {
    let Some(store) = client.store().filter(|store| store.exists()).cloned() else {
        return Ok(0);
    };
    blocking::run(move || store.withdraw().map_err(|error| database_fault(&store, error))).await
}

/// Publishes the faults of the writer and the tracker, and the revision that both the file and the pushed objects
/// have reached.
pub(crate) async fn report(
    mut progress: watch::Receiver<Progress>,
    mut unusable: watch::Receiver<Vec<BridgeFault>>,
    mut pushed: watch::Receiver<Option<Revision>>,
    known: &Arc<Mutex<Known>>,
    status: &watch::Sender<BridgeStatus>,
    written: &watch::Sender<Option<Revision>>,
) -> BridgeFault {
    loop {
        let mut file = progress.borrow_and_update().clone();
        file.faults.extend_from_slice(&unusable.borrow_and_update());
        let before = std::mem::replace(&mut known.lock().realtime_faults, file.faults.clone());
        if before != file.faults {
            status.send_modify(|status| {
                status.faults.retain(|fault| !before.contains(fault));
                file.faults.into_iter().for_each(|fault| status.add_fault(fault));
            });
        }
        written.send_replace(file.written.min(*pushed.borrow_and_update()));
        let changed = tokio::select! {
            changed = progress.changed() => changed,
            changed = unusable.changed() => changed,
            changed = pushed.changed() => changed,
        };
        if changed.is_err() {
            return BridgeFault::Map("realtime provisioning has stopped".into());
        }
    }
}
