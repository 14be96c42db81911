//! What replicas compare, and the comparison.
//!
//! Two checks, both from memory or one row:
//!
//! - **History.** A replica that is further in the log must know the other's last request, and their log ids must be in
//!   order. Log ids alone do not suffice, because rolled-back voters can use a term again.
//! - **State.** The digests at one log index must be equal. The digest is the state hash without the remembered
//!   replies, whose wording may differ between versions of a program.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use fed_machine::ids::ClientId;
use fed_machine::kv::{ReadStore, StoreError};
use fed_machine::machine::{self, LastRequest};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::View;
use crate::protocol::LogId;
use crate::protocol::stored::StoredLogId;

/// A peer's state can be compared if it is at most this many entries behind.
const RECENT: usize = 4096;

/// A replica at one log index. It is sent between versions, so its fields are frozen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    applied: StoredLogId,
    last_request: Option<LastRequest>,
    digest: Option<u128>,
}

/// The result of a comparison. Frozen like [`Fingerprint`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verdict {
    Same,
    /// They have committed different entries.
    OtherHistory,
    /// They hold different rows after the same index.
    OtherState,
}

impl Fingerprint {
    pub(crate) fn index(&self) -> u64 {
        LogId::from(self.applied).index
    }

    /// Whether `store`, which ends at `applied`, cannot share this history. Of a shorter one only the log id is checked.
    pub(crate) fn conflicts_with(&self, applied: LogId, store: &dyn ReadStore) -> Result<bool, StoreError> {
        let own = LogId::from(self.applied);
        match (own.index.cmp(&applied.index), own.leader_id.cmp(&applied.leader_id)) {
            (Ordering::Greater, leaders) => Ok(leaders.is_lt()),
            (Ordering::Equal, Ordering::Less) | (_, Ordering::Greater) => Ok(true),
            _ => self.last_request.map_or(Ok(false), |last| last.is_missing_in(store)),
        }
    }
}

/// This replica's side of the comparison.
pub(crate) struct History(Mutex<Inner>);

struct Inner {
    view: Arc<View>,
    last_request: Option<(ClientId, u64)>,
    origin: Origin,
    /// Log indexes, with the change of the digest from the origin up to each.
    recent: VecDeque<(u64, u128)>,
}

/// The state that was opened or installed.
enum Origin {
    /// Its digest takes a scan of the replies, which must not delay the start.
    Pending(Arc<View>),
    Digest(u128),
}

impl Inner {
    fn new(view: Arc<View>) -> Self {
        Self {
            recent: VecDeque::from([(view.index(), 0)]),
            origin: Origin::Pending(view.clone()),
            last_request: None,
            view,
        }
    }

    fn digest_at(&self, index: u64) -> Option<u128> {
        let Origin::Digest(origin) = self.origin else {
            return None;
        };
        let known = self.recent.partition_point(|(at, _)| *at <= index).checked_sub(1)?;
        (index <= self.view.index()).then(|| origin.wrapping_add(self.recent[known].1))
    }
}

impl History {
    pub(super) fn new(view: Arc<View>) -> Self {
        Self(Mutex::new(Inner::new(view)))
    }

    /// A snapshot has replaced the state.
    pub(super) fn reset(&self, view: Arc<View>) {
        let _old = std::mem::replace(&mut *self.0.lock(), Inner::new(view));
    }

    /// Entries were applied, each with its index and its change of the digest.
    pub(super) fn advance(&self, view: Arc<View>, changes: &[(u64, u128)], last_request: Option<(ClientId, u64)>) {
        let mut inner = self.0.lock();
        for (index, change) in changes {
            let before = inner.recent.back().map_or(0, |(_, sum)| *sum);
            if inner.recent.len() == RECENT {
                inner.recent.pop_front();
            }
            inner.recent.push_back((*index, before.wrapping_add(*change)));
        }
        inner.last_request = last_request.or(inner.last_request);
        inner.view = view;
    }

    /// Sets the last request of the state that was opened, which only the log knows.
    pub(crate) fn set_last_request(&self, id: Option<(ClientId, u64)>) {
        self.0.lock().last_request = id;
    }

    pub(crate) fn index(&self) -> u64 {
        self.0.lock().view.index()
    }

    pub(crate) fn lacks_digest(&self) -> bool {
        matches!(self.0.lock().origin, Origin::Pending(_))
    }

    /// Computes the digest of the state that was opened or installed. Blocks.
    pub(crate) fn compute_digest(&self, cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
        let view = match &self.0.lock().origin {
            Origin::Pending(view) => view.clone(),
            Origin::Digest(_) => return Ok(()),
        };
        if let Some(replies) = machine::replies_hash(&*view, cancelled)? {
            let digest = machine::state_hash(&*view)?.wrapping_sub(replies);
            let mut inner = self.0.lock();
            if matches!(&inner.origin, Origin::Pending(pending) if Arc::ptr_eq(pending, &view)) {
                inner.origin = Origin::Digest(digest);
            }
        }
        Ok(())
    }

    /// `None` before the first entry.
    pub(crate) fn fingerprint(&self) -> Option<Fingerprint> {
        let inner = self.0.lock();
        let (view, id, digest) = (
            inner.view.clone(),
            inner.last_request,
            inner.digest_at(inner.view.index()),
        );
        drop(inner);
        Some(Fingerprint {
            applied: view.applied()?.into(),
            last_request: id.and_then(|(client, sequence)| LastRequest::of(&*view, client, sequence).ok()?),
            digest,
        })
    }

    /// `None` if this replica cannot tell, mostly because it is behind. The peer then can.
    pub(crate) fn compare(&self, peer: &Fingerprint) -> Option<Verdict> {
        let inner = self.0.lock();
        let (view, digest) = (inner.view.clone(), inner.digest_at(peer.index()));
        drop(inner);
        if peer.conflicts_with(view.applied()?, &*view).ok()? {
            return Some(Verdict::OtherHistory);
        }
        Some(if digest? == peer.digest? {
            Verdict::Same
        } else {
            Verdict::OtherState
        })
    }
}
