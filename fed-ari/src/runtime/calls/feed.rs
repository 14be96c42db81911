//! Passes the facts of calls on: to this node's call records, and to the nodes that ask for them.
//!
//! A node with a subscriber keeps one request open at each node. Nothing is sent without one.

use std::{sync::Arc, time::Duration};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use super::{
    journal::{Cursor, Journal},
    now_ms,
};
use crate::{
    digest::random_hex,
    live::{Fact, Kind, Wait},
    runtime::{
        Services,
        peers::{PeerError, PeerRequest, Senders},
    },
};

/// Earlier releases begin without a cursor, and get a snapshot.
const NEXT: PeerRequest<Option<Cursor>, Batch> = PeerRequest::new("call-facts", Senders::Members);
/// A position, and the number below which the page begins.
const PAST: PeerRequest<(Option<Cursor>, u64), Past> = PeerRequest::new("call-history", Senders::Members);
/// How long a request waits for a fact, and how much longer for its reply.
const HOLD: Duration = Duration::from_secs(2);
/// Facts in one reply, which stays far below the size limit.
const MOST_SENT: usize = 1_000;
/// Bytes of all pages. An edge is not trusted to end them.
const MOST_PAST: usize = 64 << 20;
/// Entries that wait in memory while the call records cannot be written.
const MOST_UNSAVED: usize = 50_000;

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

/// What a reader needs to continue at a position: the facts since, and those of the calls that were in progress there.
#[derive(Debug, Serialize, Deserialize)]
pub struct Past {
    /// Each with its number, newest first.
    pub facts: Vec<(u64, Fact)>,
    /// Otherwise the position was absent or lost, and [`Self::end`] has taken its place.
    pub is_resumed: bool,
    /// Where to continue.
    pub end: Cursor,
    /// The node's Unix time.
    pub now_ms: u64,
}

/// What the call records have to store.
#[derive(Debug)]
pub enum Unsaved {
    /// With whether it is a step of the call's story.
    Fact(Arc<Fact>, bool),
    /// A row of `queue_calls`.
    Wait(Box<Wait>),
    /// This node knows no call any more. Those that go on will be restated.
    Interrupted,
}

pub(super) struct Feed {
    journal: Mutex<Journal>,
    changed: watch::Sender<()>,
    unsaved: Mutex<Vec<Unsaved>>,
    has_unsaved: Notify,
}

impl Default for Feed {
    fn default() -> Self {
        let feed = Self {
            journal: Mutex::new(journal()),
            changed: watch::Sender::default(),
            unsaved: Mutex::default(),
            has_unsaved: Notify::new(),
        };
        feed.save(Unsaved::Interrupted);
        feed
    }
}

fn journal() -> Journal {
    // Short, because the id of each event has one for each node.
    Journal::new(random_hex().chars().take(8).collect())
}

impl Feed {
    pub(super) fn push(&self, fact: &Arc<Fact>, is_step: bool) {
        self.save(Unsaved::Fact(Arc::clone(fact), is_step));
        self.journal.lock().push(fact);
        self.changed.send_replace(());
    }

    pub(super) fn save(&self, entry: Unsaved) {
        let mut unsaved = self.unsaved.lock();
        if unsaved.len() < MOST_UNSAVED {
            unsaved.push(entry);
        } else if !matches!(unsaved.last(), Some(Unsaved::Interrupted)) {
            // A call whose end is dropped must not stay in progress.
            unsaved.push(Unsaved::Interrupted);
        }
        self.has_unsaved.notify_one();
    }

    /// Invalidates all cursors.
    pub(super) fn interrupt(&self) {
        self.save(Unsaved::Interrupted);
        *self.journal.lock() = journal();
        self.changed.send_replace(());
    }

    /// `None` if the cursor is lost.
    fn after(&self, cursor: &Cursor) -> Option<Batch> {
        let journal = self.journal.lock();
        let facts = Vec::from_iter(journal.from(cursor.next).take(MOST_SENT).cloned());
        journal.has(cursor).then(|| Batch {
            cursor: Cursor {
                next: cursor.next + facts.len() as u64,
                ..cursor.clone()
            },
            facts,
            is_snapshot: false,
        })
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(NEXT, move |_, cursor: Option<Cursor>| {
        let services = Arc::clone(&shared);
        async move { next(&services, cursor).await }
    });
    let shared = Arc::clone(services);
    (services.peers).handle(PAST, move |_, (position, before)| {
        std::future::ready(past(&shared, position, before))
    });
}

fn require_calls(services: &Services) -> Result<(), String> {
    match services.asterisk.is_some() && !services.knows_calls() {
        true => Err("it has no AMI connection to its Asterisk; run `fed-node doctor` there".to_owned()),
        false => Ok(()),
    }
}

async fn next(services: &Services, cursor: Option<Cursor>) -> Result<Batch, String> {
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
    require_calls(services)?;
    let journal = feed.journal.lock();
    let restate = |fact: &Fact| Fact {
        is_restated: true,
        ..fact.clone()
    };
    let is_state = |fact: &&Fact| fact.kind.is_step() && fact.kind != Kind::Routed;
    Ok(Batch {
        facts: journal.open().filter(is_state).map(restate).collect(),
        is_snapshot: true,
        cursor: journal.end.clone(),
    })
}

fn past(services: &Services, position: Option<Cursor>, before: u64) -> Result<Past, String> {
    require_calls(services)?;
    let journal = services.calls.feed.journal.lock();
    let position = position.filter(|position| journal.has(position));
    let facts = journal.back_to(position.as_ref().unwrap_or(&journal.end).next, before);
    Ok(Past {
        facts: (facts.take(MOST_SENT).map(|(number, fact)| (number, fact.clone()))).collect(),
        is_resumed: position.is_some(),
        end: journal.end.clone(),
        now_ms: now_ms(),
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
        let batch = self.peers.ask(node, NEXT, &cursor, limit).await?;
        let is_plausible = (batch.is_snapshot || batch.facts.len() <= MOST_SENT) && is_plausible(&batch.cursor);
        match is_plausible && batch.facts.iter().all(Fact::is_plausible) {
            true => Ok(batch),
            false => Err(implausible()),
        }
    }

    /// All pages of a node's past. An earlier release has none, and gives a snapshot instead.
    ///
    /// # Errors
    /// As [`Self::call_facts_of`].
    pub async fn call_past_of(&self, node: NodeId, position: Option<Cursor>) -> Result<Past, PeerError> {
        let mut all = match self.peers.ask(node, PAST, &(position.clone(), u64::MAX), HOLD).await {
            Err(PeerError::Unsupported) => {
                let Batch { facts, cursor, .. } = self.call_facts_of(node, None).await?;
                return Ok(Past {
                    now_ms: facts.first().map_or(0, |fact| fact.at_ms),
                    facts: facts.into_iter().rev().map(|fact| (0, fact)).collect(),
                    is_resumed: false,
                    end: cursor,
                });
            }
            first => first?,
        };
        let position = position.filter(|_| all.is_resumed).or(Some(all.end.clone()));
        let size = |past: &Past| past.facts.iter().map(|(_, fact)| fact.size()).sum::<usize>();
        let (mut has_more, mut bytes) = (all.facts.len() == MOST_SENT, size(&all));
        while let Some((before, _)) = all.facts.last().filter(|_| has_more && bytes <= MOST_PAST) {
            let page = self.peers.ask(node, PAST, &(position.clone(), *before), HOLD).await?;
            if !page.is_resumed {
                return Err(PeerError::Failed("it has lost its events meanwhile".to_owned()));
            }
            (has_more, bytes) = (page.facts.len() == MOST_SENT, bytes + size(&page));
            all.facts.extend(page.facts);
        }
        match !has_more && is_plausible(&all.end) && all.facts.iter().all(|(_, fact)| fact.is_plausible()) {
            true => Ok(all),
            false => Err(implausible()),
        }
    }

    /// Waits until there is something to store, and takes it.
    pub async fn take_unsaved_calls(&self) -> Vec<Unsaved> {
        let feed = &self.calls.feed;
        feed.has_unsaved.notified().await;
        std::mem::take(&mut feed.unsaved.lock())
    }
}

fn is_plausible(cursor: &Cursor) -> bool {
    cursor.series.len() <= 64 && cursor.series.bytes().all(|c| c.is_ascii_alphanumeric())
}

fn implausible() -> PeerError {
    PeerError::Failed("it has sent invalid events, or too many at once".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[tokio::test(start_paused = true)]
    async fn a_reader_continues_at_its_cursor_and_one_whose_cursor_is_lost_gets_a_snapshot() {
        let office = Office::new();
        let kinds = |batch: &Batch| Vec::from_iter(batch.facts.iter().map(|fact| fact.kind));
        office.event("Newchannel", "PJSIP/ann-01", "Ring", "");
        let first = next(&office.services, None).await.expect("answers");
        assert_eq!((first.is_snapshot, kinds(&first)), (true, vec![Kind::Started]));
        office.event("Hold", "PJSIP/ann-01", "Up", "");
        let second = next(&office.services, Some(first.cursor.clone()))
            .await
            .expect("answers");
        assert_eq!((second.is_snapshot, kinds(&second)), (false, vec![Kind::Held]));
        let before = past(&office.services, Some(first.cursor), u64::MAX).expect("answers");
        assert_eq!((before.is_resumed, before.facts.len()), (true, 2));

        office.services.calls.feed.interrupt();
        let third = next(&office.services, Some(second.cursor.clone()))
            .await
            .expect("answers");
        assert_eq!((third.is_snapshot, kinds(&third)), (true, vec![]));
        assert!(past(&office.services, Some(second.cursor), u64::MAX).is_ok_and(|past| !past.is_resumed));
    }
}
