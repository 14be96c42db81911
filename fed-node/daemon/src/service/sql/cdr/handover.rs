//! Moves the call records of a node that leaves to another member. [`super::transfer`] makes each batch safe to repeat.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fed_ari::services::{DiskUse, PeerRequest, Senders, Services};
use fed_core::ids::NodeId;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::store::StoreResult;
use super::transfer::{Batch, Transfer};
use super::{COLLECT_AFTER, ENTRY_BYTES, LazyStore, path};

/// Replies when the batch is on disk, or with the reason why it is not.
const SERVICE: PeerRequest<Batch, Result<(), String>> = PeerRequest::new("cdr-handover", Senders::Members);
const TIMEOUT: Duration = Duration::from_secs(30);
const RESUME_EVERY: Duration = Duration::from_secs(1);
/// By then the copy that Asterisk keeps of a record has been collected. The store recognizes it only while it has the
/// record.
const COLLECTED_AFTER: Duration = COLLECT_AFTER.saturating_add(Duration::from_secs(1));

/// Held while a batch is open, since a store notes only one.
static SENDING: Mutex<()> = Mutex::const_new(());

/// Accepts the records of other nodes, and finishes a batch of this node that a crash has left open.
pub(super) async fn serve(services: &Arc<Services>, store: &LazyStore) {
    let shared = (services.clone(), store.clone());
    services.peers.handle(SERVICE, move |_, batch| {
        let (services, store) = shared.clone();
        async move { accept(services, &store, batch).await.map_err(|why| why.to_string()) }
    });
    resume(services).await;
}

async fn accept(services: Arc<Services>, store: &LazyStore, batch: Batch) -> StoreResult<Result<(), String>> {
    // Creates the store, or adds this version's tables.
    store.with(|_| Ok(())).await.ok_or("it cannot open its cdr.db")?;
    let file = store.path.clone();
    on_disk(&store.path, move |store| {
        store.receive(&batch, || {
            // Its own handover may have missed the batch.
            if services.is_leaving() {
                return Err("it is leaving".into());
            }
            Ok(services
                .disk
                .take(DiskUse::CallRecords, &file, ENTRY_BYTES * batch.rows() as u64)?)
        })
    })
    .await
}

/// Repeats an open batch until its receiver replies. Until then, queries may find its rows at both nodes.
async fn resume(services: &Services) {
    let file = path(&services.data_dir);
    while file.exists() {
        let turn = SENDING.lock().await;
        let Ok(Some(batch)) = on_disk(&file, |store| store.noted()).await else {
            return;
        };
        if let Err(error) = send(services, batch).await {
            tracing::debug!(%error, "failed to finish a batch of call records");
        }
        drop(turn);
        sleep(RESUME_EVERY).await;
    }
}

/// Moves the rows that the store has now. `is_last` is true just before the node leaves, when nothing is waited for.
pub(crate) async fn hand_over(services: &Arc<Services>, is_last: bool) -> StoreResult<()> {
    let moved = move_all(services, is_last).await;
    if moved.is_err() {
        let services = services.clone();
        tokio::spawn(async move { resume(&services).await });
    }
    moved
}

async fn move_all(services: &Services, is_last: bool) -> StoreResult<()> {
    let (file, _turn) = (path(&services.data_dir), SENDING.lock().await);
    if !file.try_exists()? {
        return Ok(());
    }
    if let Some(batch) = on_disk(&file, |store| store.noted()).await? {
        // Refused rows are among those that follow.
        let _ = send(services, batch).await?;
    }
    let marks = Arc::new(on_disk(&file, Transfer::marks).await?);
    if marks.is_empty() {
        return Ok(());
    }
    if !is_last && services.ami().is_some() {
        sleep(COLLECTED_AFTER).await;
    }
    let mut why = "no other node is up".to_owned();
    for member in services
        .members()
        .into_iter()
        .filter(|member| *member != services.port.here())
    {
        // A batch can go to no other node until its receiver has replied, so an empty one tries that first.
        let tried = services.peers.ask(member, SERVICE, &Batch::default(), TIMEOUT).await;
        let mut reply = tried.unwrap_or_else(|error| Err(error.to_string()));
        while reply.is_ok() {
            let marks = marks.clone();
            let next = move |store: &mut Transfer| store.begin(&marks, member).and_then(|_| store.noted());
            let Some(batch) = on_disk(&file, next).await? else {
                return Ok(());
            };
            reply = send(services, batch).await?;
        }
        why = format!("node {member}: {}", reply.err().unwrap_or_default());
    }
    Err(why.into())
}

/// Sends the open batch, and closes it unless that fails. The inner error is a refusal: the rows stay here.
async fn send(services: &Services, (to, batch): (NodeId, Batch)) -> StoreResult<Result<(), String>> {
    let is_removed = services.port.local().view().node(to)?.is_none()
        && services.port.linearizable(TIMEOUT).await?.view().node(to)?.is_none();
    let reply = match is_removed {
        true => Err("it was removed".to_owned()),
        false => {
            let reply = services.peers.ask(to, SERVICE, &batch, TIMEOUT).await;
            reply.map_err(|error| format!("node {to}: {error}"))?
        }
    };
    let is_received = reply.is_ok();
    on_disk(&path(&services.data_dir), move |store| store.end(is_received)).await?;
    Ok(reply)
}

/// Runs `work` off the async workers.
async fn on_disk<T: Send + 'static>(
    file: &Path,
    work: impl FnOnce(&mut Transfer) -> StoreResult<T> + Send + 'static,
) -> StoreResult<T> {
    let file = file.to_owned();
    tokio::task::spawn_blocking(move || work(&mut Transfer::open(&file)?)).await?
}
