//! Keeps one edge's map up to date.

use fed_core::audit::Actor;
use fed_core::edge::{Projection, Subscription, Update};
use fed_core::event::Change;
use fed_core::ids::{DeviceId, Revision};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_raft::{Watch, WatchItem};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::attach::{Attached, Fault};
use super::wire::{Failure, HEARTBEAT, Response, ToEdge};

const BEHIND: &str = "the edge has fallen too far behind";

/// What the next update must include.
pub(super) enum Want {
    Changes,
    Subscription(Subscription),
    Names(Vec<String>),
    Device(DeviceId),
}

pub(super) struct Job {
    pub(super) want: Want,
    /// Sent after the update.
    pub(super) response: Option<(u64, Result<Response, Failure>)>,
}

pub(super) async fn run(edge: &Attached, mut jobs: mpsc::Receiver<Job>) -> Result<(), Fault> {
    let node = &edge.node;
    let mut watch = node.cluster.watch(node.cluster.revision());
    let mut projection = Projection::new(edge.id);
    let first = jobs
        .recv()
        .await
        .filter(|job| matches!(job.want, Want::Subscription(_)));
    let mut job = first.ok_or("the edge did not subscribe")?;
    loop {
        let Job { want, response } = job;
        let building = match &want {
            Want::Subscription(_) => Some(node.edges.building.lock().await),
            _ => None,
        };
        let (snapshot, key, own_before) = (node.cluster.local(), node.vault.key(), projection.own_users());
        let revision = snapshot.revision();
        if MapView::new(&snapshot).node(edge.id)?.is_none() {
            return Err("the edge was removed".into());
        }
        for change in watch.take_until(revision).await.ok_or(BEHIND)? {
            projection.changed(change);
        }
        let built = tokio::task::spawn_blocking(move || {
            let view = MapView::new(&snapshot).with_key(key.as_deref());
            (build(&mut projection, &view, revision, want), projection)
        });
        let update;
        (update, projection) = built.await?;
        drop(building);
        if projection.own_users() > own_before {
            node.door.read_digests(&Actor::Node(edge.id));
            tracing::info!(edge = %edge.id, users = projection.own_users(), "sent digests to an edge node");
        }
        edge.send(ToEdge::Update(update?)).await?;
        if let Some((id, response)) = response {
            edge.send(ToEdge::Response(id, response)).await?;
        }
        job = tokio::select! {
            Some(job) = jobs.recv() => job,
            due = next_due(&mut watch, &mut projection, revision) => {
                due.map(|()| Job { want: Want::Changes, response: None })?
            }
        };
    }
}

fn build(
    projection: &mut Projection,
    view: &MapView<'_>,
    revision: Revision,
    want: Want,
) -> Result<Update, StoreError> {
    match want {
        Want::Changes => {}
        Want::Subscription(subscription) => projection.subscribe(view, subscription)?,
        Want::Names(names) => projection.look_up(view, names)?,
        Want::Device(device) => projection.adopt(view, &device)?,
    }
    projection.update(view, revision)
}

/// Returns when the edge needs an update after the revision `sent`.
async fn next_due(watch: &mut Watch<Change>, projection: &mut Projection, sent: Revision) -> Result<(), Fault> {
    // Changes that are not known to concern the edge are batched for this long.
    let mut batched = std::pin::pin!(sleep(HEARTBEAT));
    while !projection.is_stale() {
        let is_ahead = watch.position() > sent;
        tokio::select! {
            () = &mut batched, if is_ahead => break,
            item = watch.next() => match item {
                Some(WatchItem::Events { events, .. }) => events.into_iter().for_each(|event| projection.changed(event)),
                Some(WatchItem::Progress(_)) => {}
                _ => return Err(BEHIND.into()),
            },
        }
    }
    Ok(())
}
