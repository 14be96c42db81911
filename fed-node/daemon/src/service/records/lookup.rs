//! Helpers for reads: consistency, pagination and not-found errors.

use std::time::Duration;

use fed_core::audit::Actor;
use fed_core::ids::InvalidId;
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_node_base::codes::Code;
use fed_proto::client as pb;
use fed_raft::{Consistency, Snapshot};

use super::read::{PAGE, Reader};
use super::write;
use crate::service::auth::caller::Caller;
use crate::service::auth::rules;
use crate::service::error::{damaged, not_read};
use crate::service::{ApiService, ServiceError};

/// Longest wait for a read to be confirmed by a majority, or for a revision to arrive here.
pub(crate) const READ_WITHIN: Duration = Duration::from_secs(2);

impl ApiService {
    /// The state to answer from, and how fresh it is.
    pub(crate) async fn snapshot(&self, consistency: i32) -> Result<(Snapshot, pb::Freshness), ServiceError> {
        let consistency = if consistency == pb::Consistency::Local as i32 {
            Consistency::Local
        } else {
            Consistency::Linearizable
        };
        let read = self.0.cluster.read(consistency, READ_WITHIN).await;
        let snapshot = read.map_err(|error| not_read(&error))?;
        let freshness = freshness(&snapshot);
        Ok((snapshot, freshness))
    }

    /// Reads one snapshot.
    pub(crate) async fn read<T>(
        &self,
        consistency: i32,
        with_credentials: bool,
        read: impl FnOnce(&Reader<'_>) -> Result<T, StoreError>,
    ) -> Result<T, ServiceError> {
        let found = self.snapshot(consistency).await?;
        self.read_from(found, with_credentials, read)
    }

    /// As [`Self::read`], for what may be thousands of rows.
    pub(crate) async fn read_many<T>(
        &self,
        consistency: i32,
        with_credentials: bool,
        read: impl FnOnce(&Reader<'_>) -> Result<T, StoreError>,
    ) -> Result<T, ServiceError> {
        let found = self.snapshot(consistency).await?;
        let blocking = &self.0.asked.blocking;
        blocking.run(|| self.read_from(found, with_credentials, read)).await
    }

    fn read_from<T>(
        &self,
        (snapshot, freshness): (Snapshot, pb::Freshness),
        with_credentials: bool,
        read: impl FnOnce(&Reader<'_>) -> Result<T, StoreError>,
    ) -> Result<T, ServiceError> {
        let key = self.0.vault.key();
        let reader = Reader {
            view: MapView::new(&snapshot).with_key(key.as_deref()),
            freshness,
            with_credentials,
        };
        read(&reader).map_err(|error| damaged(&error))
    }

    /// Checks that the caller may see digests, where they were asked for; that they were is noted in the audit log.
    pub(crate) fn may_see(&self, caller: &Caller, with_credentials: bool) -> Result<(), ServiceError> {
        if with_credentials {
            caller.needs(rules::CREDENTIALS, "reading digests")?;
            self.must_hold_now(caller)?;
            self.0.door.read_digests(&caller.who);
        }
        Ok(())
    }

    /// Refuses a token here while there is no quorum: this node may not have heard that it was revoked. For what cannot be taken back once it was
    /// given away.
    pub(crate) fn must_hold_now(&self, caller: &Caller) -> Result<(), ServiceError> {
        if !matches!(caller.who, Actor::Token(_)) || self.0.cluster.status().quorum {
            return Ok(());
        }
        let text = "without a quorum this node cannot check whether your token was revoked, so digests and backups \
            require its local token: run this on the node itself, or use another node";
        Err(ServiceError::unavailable(text).coded(Code::NoLeader))
    }

    /// Refuses a revision that the map has not reached. One that this node has not reached may have been seen at another.
    pub(crate) async fn has_reached(&self, revision: u64) -> Result<(), ServiceError> {
        let here = self.0.cluster.revision().0;
        if revision <= here {
            return Ok(());
        }
        let fresh = self.snapshot(pb::Consistency::Linearizable as i32).await.map_err(|_| {
            ServiceError::unavailable(format!(
                "this node is at revision {here} and has no quorum to confirm revision {revision}: watch after \
                 {here}, or at another node"
            ))
        })?;
        let now = fresh.1.revision;
        if revision <= now {
            return Ok(());
        }
        Err(ServiceError::out_of_range(format!(
            "revision {revision} is in the future: the map is at revision {now}; watch after that one, or omit the \
             revision"
        )))
    }
}

/// How fresh a snapshot is.
pub(crate) fn freshness(snapshot: &Snapshot) -> pb::Freshness {
    pb::Freshness {
        revision: snapshot.revision().0,
        stale: snapshot.stale(),
        age_ms: u64::try_from(snapshot.age().as_millis()).unwrap_or(u64::MAX),
    }
}

/// There is no such object.
pub(crate) fn missing(what: &str, id: &str) -> ServiceError {
    ServiceError::not_found(format!(
        "{what} {} does not exist: check the spelling",
        id.escape_debug()
    ))
}

/// What was found, or that there is no such object.
pub(crate) fn found<T>(what: &str, id: &str, record: Option<T>) -> Result<T, ServiceError> {
    record.ok_or_else(|| missing(what, id))
}

/// How many records a page holds, when so many were asked for.
pub(crate) fn page(limit: u32) -> usize {
    if limit == 0 { PAGE } else { (limit as usize).min(PAGE) }
}

/// The id after which a page begins; none: at the first.
pub(crate) fn after<T: std::str::FromStr<Err = InvalidId>>(what: &str, after: &str) -> Result<Option<T>, ServiceError> {
    if after.is_empty() {
        Ok(None)
    } else {
        Ok(Some(write::parse(what, after)?))
    }
}
