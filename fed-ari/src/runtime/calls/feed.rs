//! Passes the facts of calls on: to this node's call records, and to the nodes that ask for them.
//!
//! A node with a subscriber keeps one request open at each node. Nothing is sent or buffered without one.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use crate::{
    digest::random_hex,
    live::Fact,
    runtime::{
        Services,
        peers::{PeerError, PeerRequest, Senders},
    },
};

const REQUEST: PeerRequest<Option<Cursor>, Batch> = PeerRequest::new("call-facts", Senders::Members);
/// How long a request waits for a fact, and how much longer for its reply.
const HOLD: Duration = Duration::from_secs(2);
/// Facts are buffered for this long after the last request.
const KEPT: Duration = Duration::from_secs(6);
const MOST_BUFFERED: usize = 20_000;
/// Facts in one reply, which stays far below the size limit.
const MOST_SENT: usize = 1_000;
/// Facts that wait in memory while the call records cannot be written.
const MOST_UNSAVED: usize = 50_000;

/// A position in one node's facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Changes whenever facts were missed.
    series: String,
    next: u64,
}

/// The facts after a cursor.
#[derive(Debug, Serialize, Deserialize)]
pub struct Batch {
    /// Oldest first.
    pub facts: Vec<Fact>,
    /// The cursor was absent or lost, so the facts describe all calls at the node instead.
    pub is_snapshot: bool,
    /// Where to continue.
    pub cursor: Cursor,
}

#[derive(Default)]
pub(super) struct Feed {
    buffer: Mutex<Option<Buffer>>,
    changed: watch::Sender<()>,
    unsaved: Mutex<Vec<Arc<Fact>>>,
    has_unsaved: Notify,
}

struct Buffer {
    /// The position after the last fact.
    end: Cursor,
    facts: VecDeque<(Instant, Arc<Fact>)>,
    asked: Instant,
}

impl Feed {
    pub(super) fn push(&self, fact: &Arc<Fact>, is_stored: bool) {
        let mut unsaved = self.unsaved.lock();
        if is_stored && unsaved.len() < MOST_UNSAVED {
            unsaved.push(Arc::clone(fact));
            self.has_unsaved.notify_one();
        }
        let mut buffer = self.buffer.lock();
        buffer.take_if(|buffer| buffer.asked.elapsed() > KEPT);
        let Some(Buffer { end, facts, .. }) = &mut *buffer else {
            return;
        };
        while facts.len() >= MOST_BUFFERED || facts.front().is_some_and(|(at, _)| at.elapsed() > KEPT) {
            facts.pop_front();
        }
        facts.push_back((Instant::now(), Arc::clone(fact)));
        end.next += 1;
        self.changed.send_replace(());
    }

    /// Invalidates all cursors.
    pub(super) fn interrupt(&self) {
        *self.buffer.lock() = None;
        self.changed.send_replace(());
    }

    /// `None` if the cursor is lost.
    fn after(&self, cursor: &Cursor) -> Option<Batch> {
        let mut buffer = self.buffer.lock();
        let buffer = buffer.as_mut().filter(|buffer| buffer.end.series == cursor.series)?;
        buffer.asked = Instant::now();
        let behind = usize::try_from(buffer.end.next.checked_sub(cursor.next)?).ok()?;
        let newer = buffer.facts.range(buffer.facts.len().checked_sub(behind)?..);
        let facts = Vec::from_iter(newer.take(MOST_SENT).map(|(_, fact)| Fact::clone(fact)));
        let next = cursor.next + facts.len() as u64;
        Some(Batch {
            facts,
            is_snapshot: false,
            cursor: Cursor { next, ..cursor.clone() },
        })
    }

    fn end(&self) -> Cursor {
        let (mut buffer, asked) = (self.buffer.lock(), Instant::now());
        let buffer = buffer.get_or_insert_with(|| Buffer {
            end: Cursor {
                series: random_hex(),
                next: 0,
            },
            facts: VecDeque::new(),
            asked,
        });
        buffer.asked = asked;
        buffer.end.clone()
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(REQUEST, move |_, cursor: Option<Cursor>| {
        let services = Arc::clone(&shared);
        async move { answer(&services, cursor).await }
    });
}

async fn answer(services: &Services, cursor: Option<Cursor>) -> Result<Batch, String> {
    let feed = &services.calls.feed;
    if let Some(cursor) = cursor {
        let mut changed = feed.changed.subscribe();
        if feed.after(&cursor).is_some_and(|batch| batch.facts.is_empty()) {
            let _ = timeout(HOLD, changed.changed()).await;
        }
        if let Some(batch) = feed.after(&cursor) {
            return Ok(batch);
        }
    }
    // Holding the model keeps the cursor at the snapshot.
    services.update_calls(|model| {
        if services.asterisk.is_some() && !services.knows_calls() {
            return Err("it has no AMI connection to its Asterisk; run `fed-node doctor` there".to_owned());
        }
        Ok(Batch {
            facts: model.restate(),
            is_snapshot: true,
            cursor: feed.end(),
        })
    })
}

#[doc(hidden)]
impl Services {
    /// Waits briefly for the next facts of a node, which may be this one.
    ///
    /// # Errors
    /// If the node does not answer, or does not know its calls.
    pub async fn call_facts_of(&self, node: NodeId, cursor: Option<Cursor>) -> Result<Batch, PeerError> {
        let limit = if cursor.is_some() { 2 * HOLD } else { HOLD };
        let mut batch = self.peers.ask(node, REQUEST, &cursor, limit).await?;
        if !batch.is_snapshot && batch.facts.len() > MOST_SENT {
            return Err(PeerError::Failed("it has sent too many events at once".to_owned()));
        }
        batch.facts.retain(Fact::is_plausible);
        Ok(batch)
    }

    /// Waits until there are facts to store, and takes them.
    pub async fn take_call_facts(&self) -> Vec<Arc<Fact>> {
        let feed = &self.calls.feed;
        feed.has_unsaved.notified().await;
        std::mem::take(&mut feed.unsaved.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{call::testing::Office, live::Kind};

    #[tokio::test(start_paused = true)]
    async fn facts_are_buffered_only_for_a_reader_and_one_that_was_away_gets_a_snapshot() {
        let office = Office::new();
        let kinds = |batch: &Batch| Vec::from_iter(batch.facts.iter().map(|fact| fact.kind));
        office.event("Newchannel", "PJSIP/ann-01", "Ring", "");
        assert!(office.services.calls.feed.buffer.lock().is_none());

        let first = answer(&office.services, None).await.expect("answers");
        assert!(first.is_snapshot && kinds(&first).contains(&Kind::Started));
        office.event("Hold", "PJSIP/ann-01", "Up", "");
        let second = answer(&office.services, Some(first.cursor)).await.expect("answers");
        assert_eq!((second.is_snapshot, kinds(&second)), (false, vec![Kind::Held]));

        tokio::time::sleep(2 * KEPT).await;
        office.event("Hangup", "PJSIP/ann-01", "Up", "");
        assert!(office.services.calls.feed.buffer.lock().is_none());
        let third = answer(&office.services, Some(second.cursor)).await.expect("answers");
        assert_eq!((third.is_snapshot, kinds(&third)), (true, vec![]));
    }
}
