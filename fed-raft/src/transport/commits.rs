//! Lets the commit index travel with the next entry while entries follow each other closely.
//!
//! openraft announces each commit in a request without entries, which doubles the messages of a write. Always holding
//! that request back would delay every move at the followers.

use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, timeout};

use crate::protocol::TypeConfig;

/// How long a commit waits for the next entry.
const HOLD: Duration = Duration::from_millis(1);
/// Commits are held after this many in a row were followed by an entry within [`HOLD`].
const STREAK: u32 = 4;

type Request = AppendEntriesRequest<TypeConfig>;

/// Predicts whether an entry will follow a commit in time.
#[derive(Default)]
struct Pace {
    streak: u32,
    announced: Option<Instant>,
}

impl Pace {
    fn sent(&mut self, has_entries: bool, now: Instant) {
        if !has_entries {
            self.announced = Some(now);
        } else if let Some(announced) = self.announced.take() {
            self.streak = if now <= announced + HOLD { self.streak + 1 } else { 0 };
        }
    }
}

/// Omits the requests that only announce a commit, if a later one follows at once. That one carries at least the same
/// commit index, and openraft matches replies by log id.
pub(super) fn piggyback(
    requests: impl Stream<Item = Request> + Send + Unpin,
    sent: Counter,
) -> impl Stream<Item = Request> + Send {
    paced(requests, Pace::default()).inspect(move |_| _ = sent.inc())
}

fn paced(requests: impl Stream<Item = Request> + Unpin, pace: Pace) -> impl Stream<Item = Request> {
    stream::unfold((requests.fuse(), pace), |(mut requests, mut pace)| async move {
        let mut request = requests.next().await?;
        while request.entries.is_empty() && pace.streak >= STREAK {
            match timeout(HOLD, requests.next()).await {
                Ok(Some(next)) => request = next,
                Ok(None) | Err(_) => pace.streak = 0,
            }
        }
        pace.sent(!request.entries.is_empty(), Instant::now());
        Some((request, (requests, pace)))
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::protocol::{Entry, Payload, Vote, log_id};

    /// Each request as its commit index and its number of entries.
    fn sent(requests: &[(u64, u64)], streak: u32) -> impl Stream<Item = (u64, usize)> {
        let request = |&(commit, entries): &(u64, u64)| Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, 1, commit)),
            leader_commit: Some(log_id(1, 1, commit)),
            entries: Vec::from_iter((1..=entries).map(|n| Entry {
                log_id: log_id(1, 1, commit + n),
                payload: Payload::Blank,
            })),
        };
        let open = stream::iter(requests.iter().map(request)).chain(stream::pending());
        paced(
            open,
            Pace {
                streak,
                announced: None,
            },
        )
        .map(|sent| (sent.leader_commit.map_or(0, |id| id.index), sent.entries.len()))
    }

    #[tokio::test]
    async fn a_series_of_writes_sends_only_its_last_commit_alone() {
        let sent = sent(&[(1, 1), (2, 0), (2, 1), (3, 0)], STREAK).take(3);
        assert_eq!(sent.collect::<Vec<_>>().await, [(1, 1), (2, 1), (3, 0)]);
    }

    #[tokio::test]
    async fn the_commit_of_a_lone_write_does_not_wait() {
        let sent = sent(&[(1, 1), (2, 0)], 0).take(2).collect();
        assert_eq!(sent.now_or_never(), Some(vec![(1, 1), (2, 0)]));
    }

    #[test]
    fn one_pause_ends_a_streak() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let streaks = [HOLD, HOLD, 2 * HOLD, HOLD].map(|gap| {
            pace.sent(false, now);
            pace.sent(true, now + gap);
            pace.streak
        });
        assert_eq!(streaks, [1, 2, 0, 1]);
    }
}
