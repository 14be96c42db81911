//! Who reaches whom: a leader that does not reach a member gives its place to a voter that does.
//!
//! One broken link takes no majority from the leader, so Raft would keep it for as long as the link is broken. To the member at the other end that is as if
//! there were no leader: it hears of no change, and its session ends, although everybody else could speak with it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fed_machine::machine::Machine;
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::Members;
use crate::consensus::members::{Member, Role};
use crate::protocol::proto;
use crate::transport::Lane;

/// A member that is asked whether it is there answers within this time, or is not reached.
const ANSWER: Duration = Duration::from_millis(400);
/// Voters that try to reach others have their answer by then.
const TRIED: Duration = Duration::from_millis(800);
/// Between two rounds of questions: a member that nobody reaches may be dead for days.
const AGAIN: Duration = Duration::from_secs(5);
/// A transfer that takes longer has failed; the next round tries another one.
pub(crate) const TRANSFER: Duration = Duration::from_millis(1500);

/// The voter that reaches whom this leader reaches and others beside. Never one that reaches others instead: two such leaders would take turns.
fn better_placed(leader: &BTreeSet<u64>, voters: &BTreeMap<u64, BTreeSet<u64>>) -> Option<u64> {
    let better = voters
        .iter()
        .filter(|(_, reached)| reached.is_superset(leader) && reached.len() > leader.len());
    better
        .max_by_key(|(id, reached)| (reached.len(), **id))
        .map(|(id, _)| *id)
}

impl<M: Machine> Members<M> {
    /// The leader's part. `asked` holds when the voters were last asked, and how many members there were. It waits
    /// after an election or a join, because a distant member needs several round trips for its first answer.
    pub(crate) async fn lead_from_the_best_place(&self, asked: &mut Option<(Instant, usize)>) {
        let me = self.engine.identity.node;
        let members = self.engine.members();
        // Twice as long as what counts as silent: one that has too much to do is no reason to change leaders.
        let lost = |member: &Member| {
            member.id != me
                && member
                    .silent
                    .is_none_or(|silent| silent > 2 * self.engine.silence_limit(member))
        };
        let now = (Instant::now(), members.len());
        asked.take_if(|(_, count)| *count != members.len());
        let (asked_at, _) = *asked.get_or_insert(now);
        if asked_at.elapsed() < AGAIN || !members.iter().any(lost) {
            return;
        }
        *asked = Some(now);
        let reached = members.iter().filter(|member| !lost(member)).map(|member| member.id.0);
        let reached: BTreeSet<u64> = reached.collect();
        let voters = members
            .iter()
            .filter(|member| member.id != me && member.role == Role::Voter && self.engine.is_alive(member));
        let all: Vec<u64> = members.iter().map(|member| member.id.0).collect();
        let tried = voters.map(|voter| self.reached_by(voter, &all));
        let tried: BTreeMap<u64, BTreeSet<u64>> = join_all(tried).await.into_iter().flatten().collect();
        if let Some(next) = better_placed(&reached, &tried) {
            // A member that has just returned may have answered the voter before its first answer arrives here.
            let missing: Vec<u64> = tried[&next].difference(&reached).copied().collect();
            let answered = self.try_to_reach(&missing).await;
            let is_missing = |member: &Member| missing.contains(&member.id.0) && !answered.contains(&member.id.0);
            if !self
                .engine
                .members()
                .iter()
                .any(|member| is_missing(member) && lost(member))
            {
                return;
            }
            tracing::info!(to = next, ?reached, by_it = ?tried[&next], "handing the leadership to a node that reaches more members");
            // Late or refused: this node leads on, and asks again.
            drop(timeout(TRANSFER, self.engine.hand_over_to(|member| member.id.0 != next)).await);
        }
    }

    /// Whom a voter reaches, itself included; `None` where it does not say.
    pub(crate) async fn reached_by(&self, voter: &Member, all: &[u64]) -> Option<(u64, BTreeSet<u64>)> {
        let id = voter.id.0;
        let mut client = self.engine.channels.client(id, &voter.address, Lane::Client).ok()?;
        let reach = all.to_vec();
        let request = self.engine.channels.request(id, proto::DescribeRequest { reach });
        let within = TRIED + self.engine.distances.margin(id) + self.engine.distances.member_margin();
        let reply = timeout(within, client.describe(request)).await.ok()?.ok()?;
        let reached = reply.into_inner().reached.into_iter().chain([id]);
        Some((id, reached.collect()))
    }

    /// Tries to reach these members, for a leader that does not; those that answered.
    pub(crate) async fn try_to_reach(&self, wanted: &[u64]) -> Vec<u64> {
        let members = self.engine.members().into_iter();
        let others = members.filter(|member| member.id != self.engine.identity.node && wanted.contains(&member.id.0));
        let tried = others.map(|member| async move {
            let id = member.id.0;
            let mut client = self.engine.channels.client(id, &member.address, Lane::Client).ok()?;
            let request = self.engine.channels.request(id, proto::DescribeRequest::default());
            let within = ANSWER + self.engine.distances.margin(id);
            timeout(within, client.describe(request)).await.ok()?.ok()?;
            Some(id)
        });
        join_all(tried).await.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whom the leader reaches, whom each voter reaches, and who leads then.
    type Row = (&'static [u64], &'static [(u64, &'static [u64])], Option<u64>);

    #[test]
    fn who_reaches_more_leads_and_who_reaches_others_does_not() {
        const TABLE: &[Row] = &[
            (&[1, 3], &[(3, &[1, 2, 3])], Some(3)),
            (&[1, 3], &[(3, &[1, 3])], None),
            // Nobody knows whether two is there.
            (&[1, 3], &[], None),
            // One would lose four for two.
            (&[1, 3, 4], &[(3, &[1, 2, 3])], None),
            (&[1, 3, 4], &[(3, &[1, 2, 3]), (4, &[1, 2, 3, 4])], Some(4)),
            (&[1, 3, 4], &[(3, &[1, 2, 3, 4]), (4, &[1, 2, 3, 4, 5])], Some(4)),
        ];
        for (leader, voters, expected) in TABLE {
            let leader = leader.iter().copied().collect();
            let voters = voters
                .iter()
                .map(|(id, reached)| (*id, reached.iter().copied().collect()));
            let voters = voters.collect();
            assert_eq!(better_placed(&leader, &voters), *expected, "{leader:?} {voters:?}");
        }
    }
}
