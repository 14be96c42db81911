//! Measures the round trip to each member. Timeouts and the choice of leader derive from it; safety never does.
//!
//! Only the leader probes every member in every round. The probes that another member sends and receives do not grow
//! with the cluster.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use fed_machine::machine::Machine;
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, timeout};
use tonic::metadata::MetadataMap;

use crate::consensus::members::{Member, Role};
use crate::consensus::{Engine, Leader};
use crate::protocol::proto;
use crate::transport::{Lane, Report};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// In one of this many rounds, a node probes one of the members that it does not probe regularly.
const ROTATION_ROUNDS: usize = 3;
/// For this many rounds after a membership change, members without an estimate are probed in each.
const DISCOVERY_ROUNDS: usize = 10;
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The estimate is the minimum of this many samples, so that load and packet loss do not look like distance.
const SAMPLES: usize = 8;
/// The configured timeouts already allow for round trips up to this.
const LAN: Duration = Duration::from_millis(5);
/// How long a node that gave up leading does not ask to lead again.
const ABSTENTION: Duration = Duration::from_secs(600);
/// Marks a probe. In the reply, it holds the sender's round trip to a majority in microseconds, if it offers to lead.
const PROBE_KEY: &str = "fed-probe";

/// What a timeout needs on top of its LAN value: the round trip itself and a TCP retransmission.
fn margin(round_trip: Option<Duration>) -> Duration {
    round_trip.filter(|time| *time > LAN).unwrap_or_default() * 3
}

struct Link {
    samples: VecDeque<Duration>,
    /// When the first probe since the last reply was sent.
    unanswered: Option<Instant>,
    /// See [`PROBE_KEY`].
    offer: Option<Duration>,
}

impl Link {
    fn round_trip(&self) -> Option<Duration> {
        self.samples.iter().min().copied()
    }

    /// The part of the round trip that load does not explain. Distance is steady, while waiting for a CPU varies by
    /// about as much as it takes.
    fn steady_round_trip(&self) -> Option<Duration> {
        let mut samples = Vec::from(self.samples.clone());
        samples.sort_unstable();
        let least = *samples.first()?;
        Some(least.saturating_sub(2 * (samples[samples.len() / 2] - least)))
    }

    fn is_up(&self) -> bool {
        self.unanswered
            .is_none_or(|since| since.elapsed() < PROBE_TIMEOUT - PROBE_INTERVAL)
    }
}

#[derive(Default)]
struct Table {
    links: BTreeMap<u64, Link>,
    voters: BTreeSet<u64>,
    abstained: Option<Instant>,
}

/// The round trips from this node.
pub(crate) struct Distances {
    here: u64,
    table: Mutex<Table>,
}

impl Distances {
    pub(crate) fn new(here: u64) -> Self {
        Self {
            here,
            table: Mutex::default(),
        }
    }

    fn set_members(&self, members: &[Member]) {
        let voters = members.iter().filter(|member| member.role != Role::Learner);
        let mut table = self.table.lock();
        table.voters = voters.map(|member| member.id.0).collect();
        table
            .links
            .retain(|id, _| members.iter().any(|member| member.id.0 == *id));
    }

    fn probing(&self, id: u64) {
        if let Some(link) = self.table.lock().links.get_mut(&id) {
            link.unanswered.get_or_insert_with(Instant::now);
        }
    }

    fn record(&self, id: u64, sample: Duration, offer: Option<Duration>) {
        let mut table = self.table.lock();
        let mut samples = table.links.remove(&id).map(|link| link.samples).unwrap_or_default();
        samples.truncate(SAMPLES - 1);
        samples.push_front(sample);
        table.links.insert(
            id,
            Link {
                samples,
                unanswered: None,
                offer,
            },
        );
    }

    /// The last estimate, even if the member has stopped replying.
    pub(crate) fn round_trip(&self, id: u64) -> Option<Duration> {
        self.table.lock().links.get(&id)?.round_trip()
    }

    /// Whether the member answers its probes.
    pub(crate) fn is_up(&self, id: u64) -> bool {
        self.table.lock().links.get(&id).is_some_and(Link::is_up)
    }

    /// The round trip to the nearest majority of voters that reply.
    pub(crate) fn majority(&self) -> Option<Duration> {
        self.majority_by(Link::round_trip)
    }

    /// The same without the delay that load explains, which would follow the leadership to another node.
    pub(crate) fn steady_majority(&self) -> Option<Duration> {
        self.majority_by(Link::steady_round_trip)
    }

    fn majority_by(&self, estimate: fn(&Link) -> Option<Duration>) -> Option<Duration> {
        let table = self.table.lock();
        let round_trip = |id: &u64| {
            if *id == self.here {
                return Some(Duration::ZERO);
            }
            estimate(table.links.get(id).filter(|link| link.is_up())?)
        };
        let mut times: Vec<Duration> = table.voters.iter().filter_map(round_trip).collect();
        times.sort_unstable();
        times.get(table.voters.len() / 2).copied()
    }

    /// The time to add to a timeout for a request to this member.
    pub(crate) fn margin(&self, id: u64) -> Duration {
        margin(self.round_trip(id))
    }

    /// The margin of the farthest voter.
    pub(crate) fn voter_margin(&self) -> Duration {
        let table = self.table.lock();
        margin(
            table
                .voters
                .iter()
                .filter_map(|id| table.links.get(id)?.round_trip())
                .max(),
        )
    }

    /// The margin of the farthest member.
    pub(crate) fn member_margin(&self) -> Duration {
        margin(self.table.lock().links.values().filter_map(Link::round_trip).max())
    }

    /// The member's own round trip to a majority, if it offers to lead.
    pub(crate) fn offer(&self, id: u64) -> Option<Duration> {
        self.table.lock().links.get(&id).filter(|link| link.is_up())?.offer
    }

    /// Stops offering to lead for a while, so that leadership does not return to a node with a bad disk.
    pub(crate) fn abstain(&self) {
        self.table.lock().abstained = Some(Instant::now());
    }
}

impl<M: Machine> Engine<M> {
    /// Adds this node's offer to the reply, if the request is a probe.
    pub(crate) fn answer_probe(&self, request: &MetadataMap, reply: &mut MetadataMap) {
        if !request.contains_key(PROBE_KEY) || self.disk.is_low() || self.life.is_closing() {
            return;
        }
        let abstained = self.distances.table.lock().abstained;
        if abstained.is_none_or(|at| at.elapsed() > ABSTENTION)
            && let Some(time) = self.distances.majority()
        {
            reply.insert(PROBE_KEY, u32::try_from(time.as_micros()).unwrap_or(u32::MAX).into());
        }
    }

    /// Times a `Newest` request, which every version answers from memory.
    async fn sample(&self, member: &Member, lane: Lane) -> Option<(Duration, Option<Duration>)> {
        let mut client = self.channels.client(member.id.0, &member.address, lane).ok()?;
        let mut request = self.channels.request(member.id.0, proto::NewestRequest {});
        request.metadata_mut().insert(PROBE_KEY, 0_u32.into());
        Report::ask(&self.state.history, request.metadata_mut());
        let sent = Instant::now();
        let reply = timeout(PROBE_TIMEOUT, client.newest(request)).await.ok()?.ok()?;
        let time = sent.elapsed();
        self.conclude_comparison(member.id.0, reply.metadata());
        let offer = reply.metadata().get(PROBE_KEY);
        let micros = offer.and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
        Some((time, micros.map(|micros| Duration::from_micros(micros.into()))))
    }

    /// An `occasional` probe replaces the whole estimate, and may need a new connection.
    async fn probe(&self, member: Member, lane: Lane, occasional: bool) -> Option<()> {
        self.distances.probing(member.id.0);
        let is_new = occasional || self.distances.round_trip(member.id.0).is_none();
        if is_new {
            // The first request includes the handshakes.
            self.sample(&member, lane).await?;
        }
        // A starting node is busy: take all samples at once, so that a slow one is not the estimate for a second.
        for _ in 0..if is_new { SAMPLES } else { 1 } {
            let (time, offer) = self.sample(&member, lane).await?;
            self.distances.record(member.id.0, time, offer);
            if time <= LAN {
                break;
            }
        }
        Some(())
    }
}

/// Probes the members until the node stops.
pub(crate) async fn run<M: Machine>(node: Arc<Engine<M>>) {
    let mut ticks = tokio::time::interval(PROBE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut probes = FuturesUnordered::new();
    let (mut round, mut changed_in) = (0_usize, 0);
    let (mut version, mut members) = (None, Vec::new());
    loop {
        tokio::select! {
            biased;
            () = node.life.stop.cancelled() => return,
            Some(_) = probes.next() => continue,
            _ = ticks.tick() => {}
        }
        let current = Some(node.members_version());
        if version != current {
            (version, members, changed_in) = (current, node.members(), round);
            node.distances.set_members(&members);
        }
        let own = members.iter().position(|member| member.id == node.id());
        let votes = own.is_some_and(|own| members[own].role != Role::Learner);
        // Counted from each node's start, the turns of nodes that joined one by one could fall on the same member.
        let turn = own.and_then(|own| in_turn(own, members.len(), round - changed_in));
        let (leader, cut_off) = (node.leader(), node.is_cut_off());
        for (index, member) in members.iter().enumerate().filter(|(index, _)| Some(*index) != own) {
            let (id, is_voter) = (member.id.0, member.role != Role::Learner);
            let regular = leader == Leader::Here
                || matches!(leader, Leader::There { id: leader, .. } if leader == id)
                || is_voter && (votes || cut_off || !node.distances.is_up(id))
                || round < changed_in + DISCOVERY_ROUNDS && node.distances.round_trip(id).is_none();
            let lane = match votes && is_voter {
                // Keeps these connections open, so that a failover does not begin with handshakes.
                true => [Lane::Control, Lane::Client, Lane::Append][round % 3],
                false => Lane::Client,
            };
            if regular || turn == Some(index) {
                probes.push(node.probe(member.clone(), lane, !regular));
            }
        }
        node.channels.close_idle(leader == Leader::Here);
        round += 1;
    }
}

/// The index of the member whose turn it is. The members of a cluster start at different ones.
fn in_turn(own: usize, count: usize, round: usize) -> Option<usize> {
    let step = (round / ROTATION_ROUNDS).checked_rem(count.checked_sub(1)?)?;
    round
        .is_multiple_of(ROTATION_ROUNDS)
        .then_some((own + 1 + step) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn each_member_receives_one_occasional_probe_per_turn_and_probes_all_others() {
        for count in [2, 5, 50] {
            let targets: BTreeSet<_> = (0..count).filter_map(|own| in_turn(own, count, 0)).collect();
            assert_eq!(targets.len(), count);
            let cycle = (0..(count - 1) * ROTATION_ROUNDS).filter_map(|round| in_turn(0, count, round));
            assert!(cycle.eq(1..count));
        }
        assert_eq!((in_turn(0, 0, 0), in_turn(0, 1, 0)), (None, None));
    }

    #[test]
    fn only_a_lasting_delay_extends_timeouts() {
        let distances = Distances::new(1);
        distances.record(2, MS, None);
        for _ in 0..SAMPLES {
            assert_eq!(distances.margin(2), Duration::ZERO);
            distances.record(2, 300 * MS, None);
        }
        assert_eq!(distances.margin(2), 900 * MS);
    }

    #[test]
    fn a_delay_that_varies_is_not_distance() {
        for (samples, steady) in [
            ([160, 162, 300, 161, 165, 160, 170, 163], 154),
            ([45, 90, 140, 60, 75, 210, 110, 52], 0),
        ] {
            let distances = Distances::new(1);
            distances.table.lock().voters = [1, 2].into();
            samples
                .into_iter()
                .for_each(|millis| distances.record(2, millis * MS, None));
            assert_eq!(distances.majority(), Some(samples[0] * MS));
            assert_eq!(distances.steady_majority(), Some(steady * MS));
        }
    }

    #[test]
    fn the_nearest_majority_consists_of_voters_that_reply() {
        let distances = Distances::new(1);
        distances.table.lock().voters = [1, 2, 3].into();
        for (id, millis) in [(2, 80), (3, 250), (4, 1)] {
            distances.record(id, millis * MS, None);
        }
        assert_eq!(distances.majority(), Some(80 * MS));
        for (lost, left) in [(2, Some(250 * MS)), (3, None)] {
            distances.table.lock().links.get_mut(&lost).expect("probed").unanswered =
                Some(Instant::now() - PROBE_TIMEOUT);
            assert_eq!(distances.majority(), left);
        }
    }
}
