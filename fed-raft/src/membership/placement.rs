//! Spreads the voters over zones, and moves leadership to the voter closest to a majority.

use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::kv::ReadStore;
use fed_machine::machine::Machine;
use tokio::time::{Instant, timeout};

use super::Members;
use crate::consensus::members::{Member, Role};
use crate::membership::reach::TRANSFER;

/// Reads a member's zone (its site or failure domain) from the state.
pub type ZoneOf = fn(&dyn ReadStore, NodeId) -> Option<String>;

/// How long an improvement must hold before it is made. Longer than the round-trip estimates take to adapt.
const STABLE: Duration = Duration::from_secs(10);
/// A transfer pauses writes, so it must save this much per commit, and at least a fifth.
const LEAST_GAIN: Duration = Duration::from_millis(20);
/// A member that lacks fewer entries than this has caught up.
const CAUGHT_UP: u64 = 1000;

/// A member and its zone.
type Zoned = (u64, Option<String>);

fn voters_in(voters: &[Zoned], zone: &Option<String>) -> usize {
    voters.iter().filter(|(_, other)| other == zone).count()
}

/// The learner whose zone has the fewest voters. Learners without a zone come last.
fn best_learner<'a>(voters: &[Zoned], learners: &'a [Zoned]) -> Option<&'a Zoned> {
    learners
        .iter()
        .min_by_key(|(id, zone)| (zone.is_none(), voters_in(voters, zone), *id))
}

/// A follower and a learner whose exchange evens out the zones. Members without a zone keep their roles.
fn exchange(voters: &[Zoned], learners: &[Zoned], leader: u64) -> Option<(u64, u64)> {
    let (learner, sparse) = best_learner(voters, learners).filter(|(_, zone)| zone.is_some())?;
    let followers = voters.iter().filter(|(id, zone)| *id != leader && zone.is_some());
    let (voter, crowded) = followers.max_by_key(|(id, zone)| (voters_in(voters, zone), *id))?;
    (voters_in(voters, crowded) > voters_in(voters, sparse) + 1).then_some((*voter, *learner))
}

/// The voter with the shortest round trip to a majority, if that is clearly shorter than the leader's.
fn closer(leader: Duration, offers: impl Iterator<Item = (Duration, u64)>) -> Option<u64> {
    let (time, id) = offers.min()?;
    (time + LEAST_GAIN.max(leader / 5) <= leader).then_some(id)
}

/// Passes an improvement on once there has been one for [`STABLE`].
fn lasting<T>(since: &mut Option<Instant>, improvement: Option<T>) -> Option<T> {
    if improvement.is_some() && since.get_or_insert_with(Instant::now).elapsed() < STABLE {
        return None;
    }
    *since = None;
    improvement
}

impl<M: Machine> Members<M> {
    fn is_ready(&self, member: &Member) -> bool {
        member.lag.is_some_and(|lag| lag < CAUGHT_UP) && self.engine.is_alive(member)
    }

    fn zoned(&self, members: &[Member], wanted: impl Fn(&Member) -> bool) -> Vec<Zoned> {
        let view = self.engine.state.view();
        let zone_of = self.zone_of.get();
        let zone = |id| zone_of.and_then(|zone_of| zone_of(&*view, id));
        members
            .iter()
            .filter(|m| wanted(m))
            .map(|m| (m.id.0, zone(m.id)))
            .collect()
    }

    fn ready_learners(&self, members: &[Member]) -> Vec<Zoned> {
        self.zoned(members, |m| m.role == Role::Learner && self.is_ready(m))
    }

    /// The learner to promote, in addition to the voters or in place of one.
    pub(crate) fn next_voter(&self, members: &[Member], replaced: Option<u64>) -> Option<NodeId> {
        let voters = self.zoned(members, |m| m.role != Role::Learner && Some(m.id.0) != replaced);
        best_learner(&voters, &self.ready_learners(members)).map(|(id, _)| NodeId(*id))
    }

    /// Makes one exchange towards even zones, and only while every voter is up.
    pub(crate) async fn spread_voters(&self, since: &mut Option<Instant>) {
        let members = self.engine.members();
        let learners = self.ready_learners(&members);
        let healthy = members.iter().all(|m| m.role != Role::Voter || self.is_ready(m));
        let voters = (healthy && !learners.is_empty()).then(|| self.zoned(&members, |m| m.role != Role::Learner));
        let wanted = voters.and_then(|voters| exchange(&voters, &learners, self.engine.id().0));
        if let Some((voter, learner)) = lasting(since, wanted) {
            let result = self
                .replace_here(voter, learner, "to spread the voters over zones")
                .await;
            tracing::info!(
                voter,
                learner,
                ?result,
                "exchanging roles to spread the voters over zones"
            );
        }
    }

    /// Transfers leadership to a voter that commits faster.
    pub(crate) async fn lead_near_a_majority(&self, since: &mut Option<Instant>) {
        let members = self.engine.members();
        let voters = members.iter().filter(|m| m.role == Role::Voter && self.is_ready(m));
        let offers = voters.filter_map(|m| Some((self.engine.distances.offer(m.id.0)?, m.id.0)));
        let next = lasting(
            since,
            self.engine
                .distances
                .steady_majority()
                .and_then(|own| closer(own, offers)),
        );
        let Some(next) = members.iter().find(|m| Some(m.id.0) == next) else {
            return;
        };
        // A leader that reaches fewer members would hand the leadership back.
        let alive: Vec<u64> = members
            .iter()
            .filter(|m| self.engine.is_alive(m))
            .map(|m| m.id.0)
            .collect();
        let reached = self.reached_by(next, &alive).await;
        if reached.is_some_and(|(_, reached)| alive.iter().all(|id| reached.contains(id))) {
            tracing::info!(to = %next.id, "transferring leadership to a voter closer to a majority");
            drop(timeout(TRANSFER, self.engine.hand_over_to(|member| member.id != next.id)).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One member per letter, which is its zone; `-` is none.
    fn zoned(first: u64, zones: &str) -> Vec<Zoned> {
        (first..)
            .zip(zones.chars().map(|zone| (zone != '-').then(|| zone.to_string())))
            .collect()
    }

    #[test]
    fn roles_are_exchanged_only_if_that_evens_out_the_zones() {
        for (voters, learners, expected) in [
            ("aaa", "a-b", Some((2, 12))),
            ("aba", "bc", Some((1, 11))),
            ("aab", "b", None),
            ("abc", "d", None),
            ("aaabc", "c", Some((2, 10))),
            ("---", "a", None),
            ("aaa", "-", None),
        ] {
            assert_eq!(
                exchange(&zoned(1, voters), &zoned(10, learners), 3),
                expected,
                "{voters} {learners}"
            );
        }
    }

    #[test]
    fn leadership_moves_only_for_a_clear_gain() {
        for (own, offers, expected) in [
            (160, [90, 80], Some(2)),
            (80, [80, 160], None),
            (15, [1, 1], None),
            (300, [270, 280], None),
        ] {
            let offers = offers.map(Duration::from_millis).into_iter().zip(1..);
            assert_eq!(closer(Duration::from_millis(own), offers), expected, "{own}");
        }
    }
}
