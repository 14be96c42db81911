//! Stops a replica that differs from the others. The fingerprints travel with the round-trip probes.
//!
//! A node that a majority of the voters agrees with never stops. Without a majority on either side, the leader's
//! replica continues.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::Engine;
use crate::base::config::Config;
use crate::base::lifecycle::Life;
use crate::platform::tasks;
use crate::protocol::TypeConfig;
use crate::storage::offline::{self, DIVERGED};
use crate::storage::state::Verdict;
use crate::transport::{Conclusion, Report};

const EVERY: Duration = Duration::from_secs(1);
/// A verdict counts for this long. A difference must last as long, so that no majority rests on earlier verdicts.
const VALID: Duration = Duration::from_secs(3);

/// The last comparison with a peer.
#[derive(Debug, Clone, Copy)]
struct Comparison {
    verdict: Verdict,
    /// The latest index at which the replicas matched, or the first at which they differed.
    index: u64,
    /// A majority agrees with the peer.
    has_majority: bool,
    /// The peer has sent entries or a snapshot of another history.
    was_rejected: bool,
    since: Instant,
    at: Instant,
}

/// What is known about the peers' replicas.
#[derive(Default)]
pub(super) struct Comparisons(BTreeMap<u64, Comparison>);

/// Who votes and leads.
struct Roles {
    here: u64,
    voters: Vec<u64>,
    leader: Option<u64>,
}

impl Comparisons {
    fn current(&self, peer: u64, now: Instant) -> Option<&Comparison> {
        self.0.get(&peer).filter(|known| now - known.at < VALID)
    }

    /// Returns whether the verdict is new.
    fn record(&mut self, peer: u64, found: Conclusion, now: Instant) -> bool {
        let Conclusion {
            verdict,
            index,
            has_majority,
        } = found;
        let before = self.current(peer, now).copied();
        // A new leader's state can still match while its log already conflicts.
        if before.is_some_and(|known| known.was_rejected) && verdict != Verdict::OtherHistory {
            return false;
        }
        let before = before.filter(|known| known.verdict == verdict);
        let (since, was_rejected) = before.map_or((now, false), |known| (known.since, known.was_rejected));
        self.0.insert(
            peer,
            Comparison {
                verdict,
                index: before
                    .filter(|_| verdict != Verdict::Same)
                    .map_or(index, |known| known.index),
                has_majority,
                was_rejected,
                since,
                at: now,
            },
        );
        before.is_none()
    }

    fn reject(&mut self, peer: u64, now: Instant) -> bool {
        let found = Conclusion {
            verdict: Verdict::OtherHistory,
            index: 0,
            has_majority: self.current(peer, now).is_some_and(|known| known.has_majority),
        };
        let is_new = self.record(peer, found, now);
        self.0.entry(peer).and_modify(|known| known.was_rejected = true);
        is_new
    }

    /// The verdicts that count. A peer that matches only before a known difference has not taken a side.
    fn verdicts(&self, now: Instant) -> impl Fn(u64) -> Option<Verdict> {
        let current = self.0.keys().filter_map(|peer| self.current(*peer, now));
        let differences = current.filter(|known| known.verdict != Verdict::Same);
        let disputed = differences.map(|known| known.index).max().unwrap_or(0);
        move |peer| {
            let known = self.current(peer, now)?;
            (known.verdict != Verdict::Same || known.index >= disputed).then_some(known.verdict)
        }
    }

    fn has_majority(&self, roles: &Roles, now: Instant) -> bool {
        let verdict_of = self.verdicts(now);
        let agrees = |id: u64| id == roles.here || verdict_of(id) == Some(Verdict::Same);
        2 * roles.voters.iter().filter(|id| agrees(**id)).count() > roles.voters.len()
    }

    /// The voter whose replica prevails over this one.
    fn prevailing(&self, roles: &Roles, now: Instant) -> Option<(u64, Verdict)> {
        let verdict_of = self.verdicts(now);
        let compared = |id: &u64| *id == roles.here || verdict_of(*id).is_some();
        let is_tie = roles.voters.iter().all(compared);
        let prevails = |id: &u64| {
            let known = self.current(*id, now)?;
            let lasts = known.verdict != Verdict::Same && known.at - known.since >= VALID;
            let wins = known.has_majority || known.was_rejected || is_tie && roles.leader == Some(*id);
            (lasts && wins).then_some((*id, known.verdict))
        };
        roles
            .voters
            .iter()
            .find_map(prevails)
            .filter(|_| !self.has_majority(roles, now))
    }
}

impl<M: Machine> Engine<M> {
    fn roles(&self) -> Roles {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        Roles {
            here: self.id().0,
            voters: metrics.membership_config.voter_ids().collect(),
            leader: metrics.current_leader,
        }
    }

    pub(crate) fn answer_comparison(&self, request: &MetadataMap, reply: &mut MetadataMap) {
        let has_majority = || {
            let roles = self.roles();
            self.comparisons.lock().has_majority(&roles, Instant::now())
        };
        Report::answer(&self.state.history, has_majority, request, reply);
    }

    pub(super) fn conclude_comparison(&self, peer: u64, reply: &MetadataMap) {
        let Some(found @ Conclusion { verdict, .. }) = Report::conclude(&self.state.history, reply) else {
            return;
        };
        if self.comparisons.lock().record(peer, found, Instant::now()) && verdict != Verdict::Same {
            tracing::error!(peer, "this node and its peer {}", difference(verdict));
        }
    }

    /// The number of peers whose replica is known to differ.
    pub(crate) fn differing_peers(&self) -> usize {
        let (comparisons, now) = (self.comparisons.lock(), Instant::now());
        let current = comparisons.0.keys().filter_map(|peer| comparisons.current(*peer, now));
        current.filter(|known| known.verdict != Verdict::Same).count()
    }

    /// The error for a leader with another history.
    pub(super) fn reject(&self, leader: u64) -> Status {
        let why = difference(Verdict::OtherHistory);
        if self.comparisons.lock().reject(leader, Instant::now()) {
            tracing::error!(leader, "this node and the leader {why}");
        }
        Status::failed_precondition(format!("node {} and the leader {why}", self.id()))
    }

    /// Refuses entries that contradict what this node has committed. This also works under a leader of an older release.
    pub(crate) async fn check_append(&self, append: &AppendEntriesRequest<TypeConfig>) -> Result<(), Status> {
        let leader = append.vote.leader_id().node_id;
        let known = self.comparisons.lock().current(leader, Instant::now()).copied();
        let differs = known.is_some_and(|known| known.verdict == Verdict::OtherHistory);
        if !differs && self.log.first_conflict(append.prev_log_id, &append.entries)?.is_none() {
            return Ok(());
        }
        // A deposed leader may send anything. The vote is read last, so it covers all that was committed above.
        let own = self.raft.with_raft_state(|raft| *raft.vote_ref()).await;
        match own.is_ok_and(|own| append.vote >= own) {
            true => Err(self.reject(leader)),
            false => Ok(()),
        }
    }
}

fn difference(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::OtherHistory => "have committed different entries, as after the rollback of a disk or a VM",
        _ => "hold different data after the same entries: a disk is damaged, or the state machine is not deterministic",
    }
}

/// Stops the node, and marks its folder so that it does not start again.
pub(super) fn stop(life: &Life, config: &Config, why: &str) {
    let why = format!("{why}. Its data is kept: save what only it has before you empty its folder");
    if let Err(error) = offline::mark_diverged(&config.data_dir, &why) {
        tracing::error!(%error, "failed to mark the folder as diverged");
    }
    life.fail_for_good(&why, config.on_failure);
}

/// Runs until the node stops.
pub(super) async fn run<M: Machine>(engine: Arc<Engine<M>>) {
    let judge = async {
        loop {
            sleep(EVERY).await;
            let (roles, now) = (engine.roles(), Instant::now());
            let mut comparisons = engine.comparisons.lock();
            comparisons.0.retain(|_, known| now - known.at < VALID);
            if let Some(found) = comparisons.prevailing(&roles, now) {
                return found;
            }
        }
    };
    let compute_digests = async {
        loop {
            if engine.state.history.lacks_digest() {
                let (history, closing) = (engine.state.history.clone(), engine.life.closing.clone());
                let compute = move || {
                    history
                        .compute_digest(&|| closing.is_cancelled())
                        .map_err(io::Error::other)
                };
                if let Err(error) = tasks::blocking(compute).await {
                    tracing::warn!(%error, "failed to compute the state's digest");
                }
            }
            if engine.life.closing.run_until_cancelled(sleep(EVERY)).await.is_none() {
                return;
            }
        }
    };
    tokio::select! {
        (peer, verdict) = judge => {
            stop(&engine.life, &engine.config, &format!("{DIVERGED}: it and node {peer} {}", difference(verdict)));
        }
        () = compute_digests => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(index: u64, verdict: Verdict, has_majority: bool) -> Conclusion {
        Conclusion {
            verdict,
            index,
            has_majority,
        }
    }
    const SAME: Conclusion = at(9, Verdict::Same, true);
    const LAGS: Conclusion = at(8, Verdict::Same, true);
    const OUTVOTES: Conclusion = at(9, Verdict::OtherState, true);
    const DIFFERS: Conclusion = at(9, Verdict::OtherState, false);

    /// The second in which node 1 stops, if the nodes from 2 on keep giving these results.
    fn stops_in(voters: &[u64], leader: u64, results: &[Conclusion]) -> Option<u64> {
        let roles = Roles {
            here: 1,
            voters: voters.to_vec(),
            leader: Some(leader),
        };
        let (mut comparisons, start) = (Comparisons::default(), Instant::now());
        (0..10).find(|second| {
            let now = start + Duration::from_secs(*second);
            for (peer, result) in (2..).zip(results) {
                comparisons.record(peer, *result, now);
            }
            comparisons.prevailing(&roles, now).is_some()
        })
    }

    #[test]
    fn only_the_minority_stops_and_in_a_tie_the_follower() {
        assert_eq!(stops_in(&[1, 2, 3], 1, &[OUTVOTES, OUTVOTES]), Some(3));
        assert_eq!(stops_in(&[1, 2, 3], 2, &[OUTVOTES, SAME]), None, "a false claim");
        assert_eq!(
            stops_in(&[1, 2, 3], 2, &[DIFFERS]),
            None,
            "the absent voter will decide"
        );
        assert_eq!(stops_in(&[1, 2, 3], 2, &[DIFFERS, LAGS]), None, "no tie yet");
        assert_eq!(stops_in(&[1, 2, 3], 1, &[OUTVOTES, LAGS]), Some(3), "no majority");
        assert_eq!(stops_in(&[1, 2], 2, &[DIFFERS]), Some(3));
        assert_eq!(stops_in(&[1, 2], 1, &[DIFFERS]), None);
        assert_eq!(stops_in(&[2], 2, &[OUTVOTES]), Some(3), "a learner");
        assert_eq!(stops_in(&[1, 3], 1, &[OUTVOTES]), None, "a learner stops no voter");
    }
}
