//! Request coalescing. Requests that arrive during one round share the next, so no reply predates its request.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;

type Round<T> = BoxFuture<'static, T>;

/// Who asks, and who waits for the next round.
pub(crate) struct Coalescer<T>(Arc<Rounds<T>>);

struct Rounds<T> {
    /// The round that has not begun; it lives as long as somebody waits for it.
    next: Mutex<Option<WeakShared<Round<T>>>>,
    /// Held by the round under way.
    turn: tokio::sync::Mutex<()>,
}

impl<T> Default for Coalescer<T> {
    fn default() -> Self {
        Self(Arc::new(Rounds {
            next: Mutex::new(None),
            turn: tokio::sync::Mutex::new(()),
        }))
    }
}

impl<T: Clone + Send + Sync + 'static> Coalescer<T> {
    /// The answer of a round that began after this call. `ask` is polled by one of those who wait, and is dropped when all have gone.
    pub(crate) async fn ask(&self, ask: impl Future<Output = T> + Send + 'static) -> T {
        self.round(ask).await
    }

    fn round(&self, ask: impl Future<Output = T> + Send + 'static) -> Shared<Round<T>> {
        let mut next = self.0.next.lock();
        if let Some(round) = next.as_ref().and_then(WeakShared::upgrade) {
            return round;
        }
        let rounds = self.0.clone();
        let round = async move {
            let _turn = rounds.turn.lock().await;
            // Whoever comes from now on asks later than this round.
            rounds.next.lock().take();
            ask.await
        };
        let round = round.boxed().shared();
        *next = round.downgrade();
        round
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    /// Counts the rounds, each of which takes a moment.
    async fn count(rounds: Arc<AtomicUsize>) -> usize {
        let round = rounds.fetch_add(1, Ordering::SeqCst) + 1;
        tokio::time::sleep(Duration::from_millis(10)).await;
        round
    }

    #[tokio::test]
    async fn a_thousand_who_ask_at_once_cost_two_rounds_and_nobody_hears_an_earlier_answer() {
        let (together, rounds) = (Coalescer::default(), Arc::new(AtomicUsize::new(0)));
        let first = together.ask(count(rounds.clone()));
        let later = async {
            // In the middle of the first round.
            tokio::time::sleep(Duration::from_millis(5)).await;
            join_all((0..1_000).map(|_| together.ask(count(rounds.clone())))).await
        };
        let (first, later) = tokio::join!(first, later);
        assert_eq!(first, 1);
        assert_eq!(later, vec![2; 1_000]);
        assert_eq!(
            together.ask(count(rounds.clone())).await,
            3,
            "what is over is not told again"
        );
    }

    #[tokio::test]
    async fn who_goes_away_takes_nobody_along_and_leaves_no_round_behind() {
        let (together, rounds) = (Coalescer::default(), Arc::new(AtomicUsize::new(0)));
        let (impatient, patient) = (
            together.round(count(rounds.clone())),
            together.round(count(rounds.clone())),
        );
        // It has begun the round that both wait for, and goes.
        assert_eq!(impatient.now_or_never(), None);
        assert_eq!(patient.await, 1);
        // Asked for by nobody any more before it began.
        let forgotten = together.round(count(rounds.clone()));
        drop(forgotten);
        assert_eq!(together.ask(count(rounds.clone())).await, 2);
    }
}
