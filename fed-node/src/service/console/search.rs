//! `SearchUsers`. The first search builds the index; each later one applies the changes since the previous search.

use std::collections::BTreeSet;

use fed_core::event::Change;
use fed_core::ids::{Revision, UserId};
use fed_core::kv::StoreError;
use fed_core::map::{FederationMap, MapView};
use fed_proto::client as pb;
use fed_raft::{Cluster, WatchItem};
use futures::FutureExt;
use parking_lot::Mutex;

use super::user_index::UserIndex;
use crate::service::records::convert::user_out;
use crate::service::records::lookup::page;
use crate::service::records::read::{PAGE, Reader};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

const MAX_QUERY: usize = 200;
/// With more changed users than this, rebuilding the index is cheaper than updating it.
const MAX_UPDATES: usize = 1_000;

/// The index, and the revision up to which it has every change.
#[derive(Default)]
pub(crate) struct UserSearch(Mutex<Option<(UserIndex, Revision)>>);

impl ApiService {
    pub(crate) async fn search_users(
        &self,
        caller: &Caller,
        request: pb::SearchUsersRequest,
    ) -> ServiceResult<pb::SearchUsersReply> {
        let run = async {
            if request.query.len() > MAX_QUERY {
                return Err(ServiceError::invalid_argument(format!(
                    "the search text is longer than {MAX_QUERY} bytes"
                )));
            }
            let reply = self.read_many(request.consistency, false, |reader| {
                let mut cached = self.0.asked.user_search.0.lock();
                let current = refresh(cached.take(), &self.0.cluster)?;
                search(&cached.insert(current).0, reader, &request)
            });
            reply.await
        };
        self.call(caller, "SearchUsers", run).await
    }
}

fn search(
    index: &UserIndex,
    reader: &Reader<'_>,
    request: &pb::SearchUsersRequest,
) -> Result<pb::SearchUsersReply, StoreError> {
    let limit = page(request.limit);
    let ids = index.search(&request.query, &request.after, limit + 1);
    let next = if ids.len() > limit { ids[limit - 1] } else { "" };
    let exact = reader.whereabouts(request.query.trim())?.map(|found| found.user);
    let first = exact.as_deref().filter(|_| request.after.is_empty());
    let others = ids.into_iter().take(limit).filter(|id| Some(*id) != exact.as_deref());
    let mut users = Vec::new();
    for id in first.into_iter().chain(others).flat_map(str::parse::<UserId>) {
        // The index can be ahead of the reader's snapshot.
        if let Some(record) = reader.view.user(&id)? {
            users.push(pb::FoundUser {
                user: Some(user_out(record.value)),
                devices: reader.devices_of(&id)?.devices,
            });
        }
    }
    Ok(pb::SearchUsersReply {
        users,
        next: next.to_owned(),
        freshness: Some(reader.freshness),
    })
}

fn refresh(
    cached: Option<(UserIndex, Revision)>,
    cluster: &Cluster<FederationMap>,
) -> Result<(UserIndex, Revision), StoreError> {
    let snapshot = cluster.local();
    let view = MapView::new(&snapshot);
    if let Some((mut index, revision)) = cached
        && let Some((changed, reached)) = changed_users(cluster, revision, snapshot.revision())
    {
        for id in changed {
            index.replace(id.as_str(), view.user(&id)?.as_ref().map(|record| &record.value));
        }
        return Ok((index, reached));
    }
    let (mut index, mut after) = (UserIndex::default(), None);
    loop {
        let mut users = view.users(after.as_ref(), PAGE)?;
        users.iter().for_each(|record| index.push(&record.value));
        match users.pop() {
            Some(last) => after = Some(last.value.id),
            None => return Ok((index, snapshot.revision())),
        }
    }
}

/// The users changed between two revisions, and the last revision read. `None` if the index must be rebuilt.
fn changed_users(
    cluster: &Cluster<FederationMap>,
    after: Revision,
    until: Revision,
) -> Option<(BTreeSet<UserId>, Revision)> {
    let mut watch = cluster.watch(after);
    let (mut changed, mut reached) = (BTreeSet::new(), after);
    while changed.len() <= MAX_UPDATES {
        match watch.next().now_or_never().flatten() {
            Some(WatchItem::Events { revision, events }) if revision <= until => {
                reached = revision;
                changed.extend(events.into_iter().filter_map(|change| match change {
                    Change::UserPut { id } | Change::UserDeleted { id } => Some(id),
                    _ => None,
                }));
            }
            Some(WatchItem::Compacted { .. }) => break,
            _ => return Some((changed, reached)),
        }
    }
    None
}
