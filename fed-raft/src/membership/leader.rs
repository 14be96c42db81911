//! What the leader does for the membership by itself.

use std::collections::HashMap;
use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::{Change, Changed, Members, Order};
use crate::consensus::members::Role;
use crate::protocol::LogId;

/// The requester of a change of voters has timed out by then.
const HALF_MADE: Duration = Duration::from_secs(6);
/// How often the leader asks whether everybody understands more.
const ASK_LEVELS: Duration = Duration::from_secs(5);

/// What a leader keeps in mind while it leads.
#[derive(Default)]
pub(crate) struct Led {
    /// Since when each voter does not answer.
    absent: HashMap<u64, Instant>,
    /// Since when the voters could be spread better.
    uneven_since: Option<Instant>,
    /// Since when another voter is closer to a majority.
    distant_since: Option<Instant>,
    asked_levels_at: Option<Instant>,
    /// When others were asked whom they reach, and the number of members then.
    asked_reach_at: Option<(Instant, usize)>,
    /// The change of voters that is half made, and since when.
    half_made: Option<(Option<LogId>, Instant)>,
}

impl Led {
    /// Takes note of who answers; a voter that has not for `at_most`, if there is one.
    fn long_dead(&mut self, voters: impl Iterator<Item = (u64, bool)>, now: Instant, at_most: Duration) -> Option<u64> {
        let mut absent = HashMap::new();
        for (id, alive) in voters {
            if !alive {
                absent.insert(id, self.absent.get(&id).copied().unwrap_or(now));
            }
        }
        self.absent = absent;
        let longest = self.absent.iter().min_by_key(|(id, since)| (**since, **id))?;
        (!at_most.is_zero() && now.duration_since(*longest.1) >= at_most).then_some(*longest.0)
    }
}

impl<M: Machine> Members<M> {
    pub(crate) async fn look_after_members(&self, led: &mut Led) {
        self.lead_from_the_best_place(&mut led.asked_reach_at).await;
        self.finish_change(led).await;
        self.fill_voters(led).await;
        if led.half_made.is_none() {
            self.spread_voters(&mut led.uneven_since).await;
            self.lead_near_a_majority(&mut led.distant_since).await;
        }
        if led.asked_levels_at.is_none_or(|at| at.elapsed() > ASK_LEVELS) {
            led.asked_levels_at = Some(Instant::now());
            self.raise_feature_level().await;
        }
    }

    /// A change of voters takes two steps. If the requester timed out or the leader failed after the first, the
    /// second is made here: members that no longer vote stay as learners.
    async fn finish_change(&self, led: &mut Led) {
        let (at, groups) = {
            let metrics = self.engine.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members = &metrics.membership_config;
            (*members.log_id(), members.membership().get_joint_config().len())
        };
        if groups < 2 {
            led.half_made = None;
            return;
        }
        match led.half_made {
            Some((known, since)) if known == at => {
                if since.elapsed() > HALF_MADE {
                    let made = self.finish_change_here().await;
                    tracing::info!(?made, "a change of voters is incomplete");
                    led.half_made = None;
                }
            }
            _ => led.half_made = Some((at, Instant::now())),
        }
    }

    /// Promotes one learner while voters are too few, or one of them is dead for long.
    async fn fill_voters(&self, led: &mut Led) {
        let members = self.engine.members();
        let voters: Vec<_> = members.iter().filter(|m| m.role != Role::Learner).collect();
        let answering = voters.iter().map(|m| (m.id.0, self.engine.is_alive(m)));
        let dead = led.long_dead(answering, Instant::now(), self.engine.config.replace_dead_after);
        let wanted = voters.len() < self.engine.config.target_voters;
        if !wanted && dead.is_none() {
            return;
        }
        if let Some(id) = self.next_voter(&members, dead) {
            let made = match dead {
                Some(dead) if !wanted => self.replace_here(dead, id.0, "which does not answer").await,
                _ => {
                    self.change_here(&Order::by(self.engine.id(), Change::Promote(id.0)))
                        .await
                }
            };
            match made {
                Changed::Done(_) => tracing::info!(node = %id, in_place_of = dead, "promoted to voter"),
                other => tracing::debug!(node = %id, ?other, "not promoted yet"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn a_voter_is_long_dead_only_after_an_unbroken_silence() {
        let (mut led, start) = (Led::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let silent = || [(1, true), (2, false), (3, true)].into_iter();
        let all = || [(1, true), (2, true), (3, true)].into_iter();
        assert_eq!(led.long_dead(silent(), at(0), LONG), None);
        assert_eq!(led.long_dead(silent(), at(59), LONG), None);
        assert_eq!(led.long_dead(all(), at(60), LONG), None, "it answered");
        assert_eq!(led.long_dead(silent(), at(61), LONG), None);
        assert_eq!(led.long_dead(silent(), at(121), LONG), Some(2));
        assert_eq!(led.long_dead(silent(), at(122), Duration::ZERO), None, "switched off");
    }
}
