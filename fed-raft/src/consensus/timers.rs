//! Triggers heartbeats and elections, in place of openraft's timers.
//!
//! openraft's timers are fixed at startup and double as RPC timeouts. With the timers here, its settings are only the
//! RPC timeouts, the leader lease and the timeout of a leadership transfer, and the election timeout can follow the
//! measured round trips. Raft is safe whenever these timers fire.

use std::sync::Arc;
use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Instant as _, ServerState};
use tokio::time::{Instant, sleep};

use crate::base::config::Config;
use crate::consensus::Engine;
use crate::platform::chance;
use crate::protocol::TypeConfig;

/// The timeouts on a LAN.
pub(crate) struct Timeouts {
    /// How much longer a follower waits for a leader than a candidate waits for votes.
    grace: Duration,
    /// The shortest election round. The longest is `grace`.
    round: Duration,
}

impl Timeouts {
    pub(crate) fn of(config: &Config) -> Self {
        let grace = config.election_max / 2;
        let round = config.election_min.saturating_sub(grace).max(grace * 3 / 5);
        Self { grace, round }
    }

    /// How long after a heartbeat a follower refuses to vote and the leader accepts writes. It ends shortly before the
    /// earliest election.
    pub(crate) fn lease(&self) -> Duration {
        (self.grace + self.round) * 15 / 16
    }

    /// How long a heartbeat waits for its reply. The next one follows it, and must arrive within the lease.
    pub(crate) fn heartbeat_reply(&self) -> Duration {
        self.lease() * 4 / 5
    }

    fn random_round(&self) -> Duration {
        self.round + self.grace.saturating_sub(self.round) * (chance::draw_u64() % 1024) as u32 / 1024
    }
}

struct Timers {
    timeouts: Timeouts,
    /// When this node last began an election.
    campaigned: Instant,
    round: Duration,
    /// When this process ran again after its first stall in the current silence. Later ones must not prevent an election.
    resumed: Option<Instant>,
}

impl Timers {
    /// Triggers what is due, and returns the time until the next check.
    async fn tick<M: Machine>(&mut self, node: &Engine<M>) -> Result<Duration, Fatal<TypeConfig>> {
        let (state, sole_voter) = {
            let metrics = node.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let sole_voter = metrics.membership_config.membership().voter_ids().eq([node.id().0]);
            (metrics.state, sole_voter)
        };
        // A leader ignores a triggered election. Only openraft's election timer ends a failed leadership transfer, and
        // at a leader it fires for nothing else.
        let engine = node.raft.runtime_config();
        if engine.is_elect_enabled() != state.is_leader() {
            engine.elect(state.is_leader());
        }
        if state.is_leader() {
            node.raft.trigger().heartbeat().await?;
            return Ok(node.config.heartbeat);
        }
        let current = node
            .raft
            .with_raft_state(|raft| (raft.server_state, *raft.vote_ref(), raft.vote_last_modified()));
        let (state, vote, touched) = current.await?;
        if sole_voter && state == ServerState::Follower {
            node.raft.trigger().elect(false).await?;
            return Ok(node.config.heartbeat);
        }
        let silence = touched.map_or(Duration::MAX, |at| at.elapsed());
        let round = self.round + node.distances.voter_margin();
        let limit = if vote.committed {
            self.timeouts.grace + self.round + node.distances.margin(vote.leader_id().node_id)
        } else {
            round
        };
        self.resumed.take_if(|at| silence < at.elapsed());
        let left = until_election(
            (limit, silence),
            round,
            [Some(self.campaigned), self.resumed].map(|at| Some(at?.elapsed())),
        );
        if !left.is_zero() {
            return Ok(left);
        }
        // Begins with a pre-vote. openraft ignores it on a learner or leader, and if a heartbeat has just arrived.
        node.raft.trigger().elect(true).await?;
        (self.campaigned, self.resumed) = (Instant::now(), None);
        self.round = self.timeouts.random_round();
        Ok(self.round)
    }
}

/// The leader may be silent up to `limit`, and a whole round must pass after each of the `events`.
fn until_election((limit, silence): (Duration, Duration), round: Duration, events: [Option<Duration>; 2]) -> Duration {
    let rests = events.into_iter().flatten().map(|age| round.saturating_sub(age));
    rests.fold(limit.saturating_sub(silence), Duration::max)
}

/// Runs until the engine stops.
pub(crate) async fn run<M: Machine>(node: Arc<Engine<M>>) {
    let timeouts = Timeouts::of(&node.config);
    let mut timers = Timers {
        campaigned: Instant::now(),
        resumed: None,
        round: timeouts.random_round(),
        timeouts,
    };
    let mut changes = node.changes.clone();
    let ticking = async {
        while let Ok(wait) = timers.tick(&node).await {
            let slept = Instant::now();
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {}
                () = sleep(wait) => {}
            }
            // After a stall of this process, the leader's heartbeats are still unread, or the leader has stalled too.
            if slept.elapsed() > wait + node.config.heartbeat {
                timers.resumed.get_or_insert_with(Instant::now);
            }
        }
    };
    node.life.stop.run_until_cancelled(ticking).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_has_stalled_listens_for_a_round_before_it_campaigns() {
        let [limit, silence, round, long_ago] = [800, 1_100, 300, 9_000].map(Duration::from_millis);
        let left = |resumed| until_election((limit, silence), round, [Some(long_ago), resumed]);
        assert_eq!(left(None), Duration::ZERO);
        assert_eq!(left(Some(Duration::ZERO)), round);
        assert_eq!(left(Some(round)), Duration::ZERO);
    }

    #[test]
    fn an_election_begins_within_the_configured_silence_and_after_the_lease() {
        for (heartbeat, min, max) in [(150, 600, 1_000), (5, 15, 16), (50, 150, 2_000), (20, 1_999, 2_000)] {
            let mut config = Config::new("data", "127.0.0.1:0");
            config.heartbeat = Duration::from_millis(heartbeat);
            config.election_min = Duration::from_millis(min);
            config.election_max = Duration::from_millis(max);
            config.check().expect("a configuration");
            let timeouts = Timeouts::of(&config);
            assert!(2 * config.heartbeat < timeouts.heartbeat_reply());
            assert!(
                timeouts.heartbeat_reply().as_millis() + 1 < timeouts.lease().as_millis(),
                "openraft refuses it"
            );
            for _ in 0..100 {
                let silence = timeouts.grace + timeouts.random_round();
                assert!(
                    (config.election_min..=config.election_max).contains(&silence),
                    "{silence:?}"
                );
                assert!(timeouts.lease() < silence);
            }
        }
    }
}
