//! Checks a leader's entries against those that this node has committed. openraft assumes that they match.

use std::io;

use fed_machine::ids::ClientId;

use super::LogStore;
use crate::protocol::{Entry, LogId, Payload, batch};

/// How many entries without requests are skipped in the search for the last request.
const SEARCHED: usize = 1000;

impl LogStore {
    /// The first index at which `previous` or `entries` contradict a committed entry.
    pub(crate) fn first_conflict(&self, previous: Option<LogId>, entries: &[Entry]) -> io::Result<Option<u64>> {
        let Some(settled) = self.inner.marks.lock().settled() else {
            return Ok(None);
        };
        let entries = entries.iter().map(|entry| (entry.log_id, Some(&entry.payload)));
        let sent = previous.map(|id| (id, None)).into_iter().chain(entries);
        for (id, payload) in sent.take_while(|(id, _)| id.index <= settled.index) {
            let in_order = if id.index == settled.index {
                id == settled
            } else {
                id < settled
            };
            // After a crash or a snapshot the log may hold stale entries below `settled`, which have other ids.
            let own = match payload {
                Some(_) => self.read(id.index..id.index + 1, usize::MAX)?.pop(),
                None => None,
            };
            if !in_order || own.is_some_and(|own| own.log_id == id && Some(&own.payload) != payload) {
                return Ok(Some(id.index));
            }
        }
        Ok(None)
    }

    /// The id of the last request up to `applied`, unless it is no longer in the log.
    pub(crate) fn last_request_id(&self, applied: LogId) -> io::Result<Option<(ClientId, u64)>> {
        for index in (0..=applied.index).rev().take(SEARCHED) {
            let entry = self.read(index..index + 1, usize::MAX)?.pop();
            // Only a log that contains `applied` certainly has the entries that were applied before it.
            let Some(entry) = entry.filter(|entry| index < applied.index || entry.log_id == applied) else {
                break;
            };
            if let Payload::Normal(batch) = &entry.payload
                && let Some(id) = batch::last_request_id(batch)
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }
}
