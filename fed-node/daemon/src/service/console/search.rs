//! Searches. The first one of a kind builds its index; each later one applies the changes since the previous search.

use std::collections::{BTreeSet, HashMap};

use fed_core::event::Change;
use fed_core::ids::{DeviceId, Revision, UserId};
use fed_core::kinds::{Body, Kind, Mailbox, RecordChange};
use fed_core::kv::StoreError;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::{Device, Record, User};
use fed_core::services::has_mailbox;
use fed_node_base::records::convert::{device_out, user_out};
use fed_node_base::records::shape::{self, DEVICE, Shape, USER};
use fed_proto::client as pb;
use fed_raft::{Cluster, WatchItem};
use futures::FutureExt;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use super::forms::{consistency, readable};
use super::index::Index;
use crate::service::records::blocklists;
use crate::service::records::lookup::page;
use crate::service::records::read::{PAGE, Reader};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

const MAX_QUERY: usize = 200;
/// With more changed objects than this, the index is rebuilt.
const MAX_UPDATES: usize = 10_000;

type Read<T> = Result<T, StoreError>;

/// The index of each kind, and the revision up to which it has every change.
#[derive(Default)]
pub(crate) struct Indexes(Mutex<HashMap<&'static str, (Index, Revision)>>);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Search {
    kind: String,
    query: String,
    /// A field or `id`; empty for the best matches first.
    sort: String,
    descending: bool,
    offset: usize,
    limit: u32,
    local: bool,
}

impl ApiService {
    pub(crate) async fn search_users(
        &self,
        caller: &Caller,
        request: pb::SearchUsersRequest,
    ) -> ServiceResult<pb::SearchUsersReply> {
        let run = async {
            check_length(&request.query)?;
            let reply = self.read_many(request.consistency, false, |reader| {
                self.with_index(Shape::of(USER), |index| users(index, reader, &request))
            });
            reply.await
        };
        self.call(caller, "SearchUsers", run).await
    }

    /// One page of a list, and the number of all its rows.
    pub(crate) async fn search(&self, caller: &Caller, search: Search) -> ServiceResult<Value> {
        let shape = readable(caller, &search.kind)?;
        check_length(&search.query)?;
        let end = search.offset.saturating_add(page(search.limit));
        let reply = self.read_many(consistency(search.local), false, |reader| {
            self.with_index(shape, |index| {
                let (total, ids) = index.sorted(&search.query, &search.sort, search.descending, end);
                // The index can be ahead of the reader's snapshot.
                let rows = ids
                    .into_iter()
                    .skip(search.offset)
                    .filter_map(|id| row(reader, shape, id).transpose());
                Ok(json!({"total": total, "rows": rows.collect::<Read<Vec<_>>>()?}))
            })
        });
        reply.await
    }

    fn with_index<T>(&self, shape: &'static Shape, read: impl FnOnce(&Index) -> Read<T>) -> Read<T> {
        let mut indexes = self.0.asked.indexes.0.lock();
        let current = refresh(shape, indexes.remove(shape.name), &self.0.cluster)?;
        read(&indexes.entry(shape.name).or_insert(current).0)
    }
}

fn check_length(query: &str) -> ServiceResult<()> {
    let too_long = || ServiceError::invalid_argument(format!("the search text is longer than {MAX_QUERY} bytes"));
    (query.len() <= MAX_QUERY).then_some(()).ok_or_else(too_long)
}

fn users(index: &Index, reader: &Reader<'_>, request: &pb::SearchUsersRequest) -> Read<pb::SearchUsersReply> {
    let limit = page(request.limit);
    let ids = index.after(&request.query, &request.after, limit + 1);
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

/// An object as lists show it. Users and devices have the servers at which they are online.
fn row(reader: &Reader<'_>, shape: &Shape, id: &str) -> Read<Option<Value>> {
    let Some(Object { body, revision, .. }) = object(&reader.view, shape, id)? else {
        return Ok(None);
    };
    let mut row = json!({"id": id, "body": body, "stamp": {"modified": revision.0}});
    let devices = match (shape.name, id.parse::<UserId>(), id.parse::<DeviceId>()) {
        (USER, Ok(user), _) => {
            let stored = reader.view.user(&user)?;
            row["has_mailbox"] = stored
                .map_or(Ok(false), |user| has_mailbox(&reader.view, &user.value))?
                .into();
            reader.devices_of(&user)?.devices
        }
        (DEVICE, _, Ok(device)) => Vec::from_iter(reader.device(&device)?),
        _ => return Ok(Some(row)),
    };
    let live = devices
        .iter()
        .flat_map(|device| &device.bindings)
        .filter(|binding| binding.live);
    row["online_at"] = json!(BTreeSet::from_iter(live.map(|binding| &binding.node_name)));
    Ok(Some(row))
}

/// A user, device or record with every field, and with its secrets redacted. Preferred nodes are given by id.
pub(super) struct Object {
    id: String,
    pub(super) body: Body,
    revision: Revision,
}

impl Object {
    /// The mailbox that a user has without a record of its options. Its revision is zero.
    fn default_mailbox(view: &MapView<'_>, user: &User) -> Read<Option<Self>> {
        Ok(has_mailbox(view, user)?.then(|| Self {
            id: user.id.to_string(),
            body: Shape::of(Mailbox::NAME).defaults.clone(),
            revision: Revision(0),
        }))
    }

    pub(super) fn is_stored(&self) -> bool {
        self.revision != Revision(0)
    }

    fn user(record: Record<User>) -> Self {
        let user = user_out(record.value);
        Self {
            body: shape::user_body(&user, |node| node.to_string()),
            id: user.id,
            revision: record.modified,
        }
    }

    fn device(record: Record<Device>) -> Self {
        let device = device_out(record.value, None);
        Self {
            body: shape::device_body(&device),
            id: device.id,
            revision: record.modified,
        }
    }

    fn record(view: &MapView<'_>, shape: &Shape, id: String, record: Record<Body>) -> Read<Self> {
        let mut body = shape.complete(record.value);
        blocklists::join(view, shape.name, &id, &mut body)?;
        shape.schema.iter().for_each(|schema| schema.redact(&mut body));
        Ok(Self {
            id,
            body,
            revision: record.modified,
        })
    }
}

pub(super) fn object(view: &MapView<'_>, shape: &Shape, id: &str) -> Read<Option<Object>> {
    Ok(match (shape.schema, shape.name, id.parse(), id.parse()) {
        (Some(schema), Mailbox::NAME, Ok(user), _) if view.record_body(schema, id)?.is_none() => {
            let user = view.user(&user)?;
            user.map_or(Ok(None), |user| Object::default_mailbox(view, &user.value))?
        }
        (Some(schema), ..) => view
            .record_body(schema, id)?
            .map(|record| Object::record(view, shape, id.to_owned(), record))
            .transpose()?,
        (None, USER, Ok(id), _) => view.user(&id)?.map(Object::user),
        (None, DEVICE, _, Ok(id)) => view.device(&id)?.map(Object::device),
        _ => None,
    })
}

fn objects(view: &MapView<'_>, shape: &Shape, after: &str) -> Read<Vec<Object>> {
    Ok(match (shape.schema, shape.name) {
        (_, Mailbox::NAME) => mailboxes(view, shape, after.parse().ok())?,
        (Some(schema), _) => {
            let records = view.record_bodies(schema, after, PAGE)?.into_iter();
            records
                .map(|(id, record)| Object::record(view, shape, id, record))
                .collect::<Read<_>>()?
        }
        (None, USER) => view
            .users(after.parse().ok().as_ref(), PAGE)?
            .into_iter()
            .map(Object::user)
            .collect(),
        (None, _) => view
            .devices(after.parse().ok().as_ref(), PAGE)?
            .into_iter()
            .map(Object::device)
            .collect(),
    })
}

/// Those of the next page of users that has any.
fn mailboxes(view: &MapView<'_>, shape: &Shape, mut after: Option<UserId>) -> Read<Vec<Object>> {
    loop {
        let mut users = view.users(after.as_ref(), PAGE)?;
        let found = (users.iter()).filter_map(|user| object(view, shape, user.value.id.as_str()).transpose());
        let found = found.collect::<Read<Vec<_>>>()?;
        after = users.pop().map(|last| last.value.id);
        if after.is_none() || !found.is_empty() {
            return Ok(found);
        }
    }
}

fn refresh(
    shape: &Shape,
    cached: Option<(Index, Revision)>,
    cluster: &Cluster<FederationMap>,
) -> Read<(Index, Revision)> {
    let snapshot = cluster.local();
    let view = MapView::new(&snapshot);
    if let Some((mut index, revision)) = cached
        && let Some((changed, reached)) = changed(cluster, shape.name, revision, snapshot.revision())
    {
        for id in changed {
            index.replace(&id, object(&view, shape, &id)?.as_ref().map(|object| &object.body));
        }
        return Ok((index, reached));
    }
    let (mut index, mut after) = (Index::new(shape), String::new());
    loop {
        let mut objects = objects(&view, shape, &after)?;
        objects
            .iter()
            .for_each(|object| index.replace(&object.id, Some(&object.body)));
        match objects.pop().filter(|last| last.id > after) {
            Some(last) => after = last.id,
            None => return Ok((index, snapshot.revision())),
        }
    }
}

/// The ids changed between two revisions, and the last revision read. `None` if the index must be rebuilt.
fn changed(
    cluster: &Cluster<FederationMap>,
    kind: &str,
    after: Revision,
    until: Revision,
) -> Option<(BTreeSet<String>, Revision)> {
    let mut watch = cluster.watch(after);
    let (mut changed, mut reached) = (BTreeSet::new(), after);
    while changed.len() <= MAX_UPDATES {
        match watch.next().now_or_never().flatten() {
            Some(WatchItem::Events { revision, events }) if revision <= until => {
                reached = revision;
                changed.extend(events.into_iter().filter_map(|change| match change {
                    Change::UserPut { id } | Change::UserDeleted { id } if [USER, Mailbox::NAME].contains(&kind) => {
                        Some(id.into())
                    }
                    Change::DevicePut { id } | Change::DeviceDeleted { id } if kind == DEVICE => Some(id.into()),
                    _ => RecordChange::of(&change).and_then(|change| blocklists::shown_as(kind, change.record)),
                }));
            }
            Some(WatchItem::Compacted { .. }) => break,
            _ => return Some((changed, reached)),
        }
    }
    None
}
