//! Streams changes of the map until the client disconnects or the node stops.

use std::sync::Arc;

use fed_core::event::Change;
use fed_core::ids::Revision;
use fed_core::kinds::RecordChange;
use fed_proto::client as pb;
use fed_raft::WatchItem;
use pb::watch_item::What;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::events;
use crate::service::ServiceError;
use crate::service::auth::caller::Caller;
use crate::service::auth::rules;
use crate::service::node::NodeView;

/// What a watching client reads.
pub(crate) type Stream = ReceiverStream<Result<pb::WatchItem, ServiceError>>;

/// Revisions that may wait for a slow client; the cluster's watch holds the rest.
const WAITING: usize = 64;

/// What a caller is told of one revision: changes of tokens are for those who may list them. Where nothing is left, the
/// revision is told all the same.
fn seen_by(caller: &Caller, revision: Revision, mut changes: Vec<Change>) -> What {
    if !caller.role.holds(rules::TOKENS) {
        changes.retain(|change| !matches!(change, Change::TokenPut { .. } | Change::TokenDeleted { .. }));
    }
    changes.retain(|change| RecordChange::of(change).is_none_or(|change| caller.role.holds(change.schema.access.read)));
    if changes.is_empty() {
        return What::Progress(revision.0);
    }
    What::Events(events::events(revision, changes))
}

/// Changes after `after`, or from now on.
pub(crate) fn start(node: &Arc<NodeView>, after: Option<u64>, caller: Caller) -> Stream {
    let (sender, receiver) = mpsc::channel(WAITING);
    let from = after.map_or_else(|| node.cluster.revision(), Revision);
    let mut watch = node.cluster.watch(from);
    let stop = node.stop.clone();
    tokio::spawn(async move {
        loop {
            let item = tokio::select! {
                item = watch.next() => item,
                () = stop.cancelled() => Some(WatchItem::Stopped { at: watch.position() }),
                () = sender.closed() => return,
            };
            let (what, last) = match item {
                Some(WatchItem::Events { revision, events }) => (seen_by(&caller, revision, events), false),
                Some(WatchItem::Progress(revision)) => (What::Progress(revision.0), false),
                Some(WatchItem::Compacted { oldest }) => (What::Compacted(oldest.0), true),
                // From there it goes on at another node, also where nothing had happened yet.
                Some(WatchItem::Stopped { at }) => (What::Progress(at.0), true),
                None => return,
            };
            if sender.send(Ok(pb::WatchItem { what: Some(what) })).await.is_err() || last {
                return;
            }
        }
    });
    ReceiverStream::new(receiver)
}
