//! Finds members that have changed their address, without a leader or a quorum.
//!
//! A node that is cut off asks who answers at every address it knows of, and names its own. An address is only a hint:
//! a member is dialled there once it has answered there under its identity, and no longer answers where it was.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request};

use super::change::COPIED;
use super::{Changed, Members};
use crate::consensus::members::Member;
use crate::protocol::proto;
use crate::security::Security;
use crate::storage::offline;
use crate::transport::{Badge, describe_failure};

/// The caller's own address, on a `Describe` request.
const ADDRESS_KEY: &str = "fed-address";
const ANYONE: u64 = 0;
const EVERY: Duration = Duration::from_secs(1);
/// Added to the pause for each address, so that a large cluster without a quorum does not flood itself.
const PER_ADDRESS: Duration = Duration::from_millis(50);
/// The distance is unknown and the connection is new: this allows for three long round trips.
const TIMEOUT: Duration = Duration::from_secs(2);
const WARN_EVERY: Duration = Duration::from_secs(30);
/// The addresses that are taken from all peers in one round.
const MOST_HINTS: usize = 256;

/// Who answered at each address.
type Replies = BTreeMap<String, proto::DescribeReply>;

/// Where to dial a member instead of its current address, if anywhere. The recorded address takes precedence.
fn new_address<'a>(member: &Member, recorded: &str, replies: &'a Replies) -> Option<&'a str> {
    let answered = replies.iter().filter(|(_, reply)| reply.id == member.id.0);
    let addresses = answered.map(|(address, _)| address.as_str());
    let best = addresses.min_by_key(|address| (*address != recorded, *address != member.address))?;
    (best != member.address).then_some(best)
}

impl<M: Machine> Members<M> {
    /// Notes the address that a member names in its request.
    pub(crate) fn note_address(&self, from: u64, request: &MetadataMap) {
        if let Some(Ok(address)) = request.get(ADDRESS_KEY).map(|value| value.to_str())
            && self.engine.recorded_address(from).is_some()
        {
            self.announced.lock().insert(from, address.to_owned());
        }
    }

    /// Dials a member at another address. It may be behind what was acknowledged at the old one: the original
    /// returns after a clone has run in its place.
    pub(super) async fn relocate(&self, id: u64, recorded: &str, address: &str) {
        let old = self.engine.channels.address_of(id, recorded);
        tracing::warn!(
            node = id,
            old,
            new = address,
            "a member answers at another address: it has moved, or a copy of it runs there"
        );
        // Fails unless this node leads, and only a leader tracks acknowledgements.
        drop(self.engine.raft.trigger().allow_next_revert(&id, true).await);
        self.engine.channels.confirmed.forget(id);
        self.engine.channels.redirect(id, recorded, address);
    }

    /// One round. `hints` holds the addresses that peers have passed on, and `given` those from the administrator.
    /// Returns the number of addresses tried. `given` is cleared once every member answers where it is recorded: servers
    /// that start late must still be found.
    async fn search(&self, hints: &mut BTreeSet<String>, given: &mut Vec<String>, is_cut_off: bool) -> usize {
        let announced = std::mem::take(&mut *self.announced.lock());
        let (here, seeds) = (self.engine.id(), &self.engine.identity.seeds);
        let (mut candidates, mut sought) = (std::mem::take(hints), Vec::new());
        for member in self.engine.members().into_iter().filter(|member| member.id != here) {
            let Some(recorded) = self.engine.recorded_address(member.id.0) else {
                continue;
            };
            let named = announced.get(&member.id.0).filter(|named| **named != member.address);
            if is_cut_off || !given.is_empty() || named.is_some() || recorded != member.address {
                candidates.extend([&recorded, &member.address].into_iter().chain(named).cloned());
                sought.push((member, recorded));
            }
        }
        candidates.extend(given.iter().cloned());
        if is_cut_off {
            candidates.extend(seeds.iter().chain([&self.advertise]).cloned());
            // Another member may have taken this node's former address.
            candidates.extend(self.engine.recorded_address(here.0));
        }
        let ask = async |address: &String| Some((address.clone(), self.identify(address).await?));
        let replies: Replies = join_all(candidates.iter().map(ask))
            .await
            .into_iter()
            .flatten()
            .collect();
        let at_own_address = replies.get(&self.advertise);
        if at_own_address.is_some_and(|reply| reply.id == here.0 && ![0, self.process].contains(&reply.process)) {
            let why = format!("node {here} runs at {} {COPIED}", self.advertise);
            self.engine.life.fail_for_good(&why, self.engine.config.on_failure);
        }
        for (member, recorded) in &sought {
            let Some(address) = new_address(member, recorded, &replies) else {
                continue;
            };
            if address != recorded
                && !given.iter().any(|given| given == address)
                && let Err(why) = self.may_move(member.id).await
            {
                tracing::warn!(node = %member.id, address, why, "a member's new address is refused");
                continue;
            }
            self.relocate(member.id.0, recorded, address).await;
        }
        let is_in_place =
            |(member, recorded): &(Member, String)| replies.get(recorded).is_some_and(|reply| reply.id == member.id.0);
        if !is_cut_off
            && !given.is_empty()
            && sought.iter().all(is_in_place)
            && offline::forget_peer_addresses(&self.engine.config.data_dir).is_ok()
        {
            given.clear();
        }
        let dialled = BTreeSet::from_iter(sought.iter().map(|(member, _)| &member.address));
        for reply in replies.values().filter(|reply| is_cut_off && reply.id != here.0) {
            let (own, others): (Vec<_>, Vec<_>) = reply.members.iter().partition(|known| known.id == here.0);
            if own.iter().any(|known| known.address != self.advertise) {
                self.is_displaced.store(true, Ordering::Relaxed);
            }
            let new = others.iter().filter(|known| !dialled.contains(&known.address));
            let share = MOST_HINTS.div_ceil(replies.len());
            hints.extend(new.take(share).map(|known| known.address.clone()));
        }
        candidates.len()
    }

    async fn may_move(&self, member: NodeId) -> Result<(), String> {
        match (self.doorkeeper.get(), &self.engine.config.security) {
            (Some(policy), _) => policy.place(member, None).await,
            (None, Security::Plaintext) => Ok(()),
            (None, Security::Tls(_)) => Err("no join policy is installed".to_owned()),
        }
    }

    /// Asks who is at an address, and has it prove that with its certificate.
    async fn identify(&self, address: &str) -> Option<proto::DescribeReply> {
        let claimed = self.describe_at(ANYONE, address).await.ok()?;
        if matches!(self.engine.config.security, Security::Plaintext) {
            return Some(claimed);
        }
        self.describe_at(claimed.id, address).await.ok().map(|_| claimed)
    }

    /// The leader according to the node at `seed`. Refused if that node rejects this one's certificate.
    pub(super) async fn leader_according_to(&self, seed: &str) -> Result<(u64, String), Changed> {
        let reply = self.describe_at(ANYONE, seed).await?;
        let leader = reply.members.into_iter().find(|m| m.id == reply.leader);
        leader.map(|m| (m.id, m.address)).ok_or(Changed::NotLeader)
    }

    /// Whether this member is the one at an address.
    pub(super) async fn answers_at(&self, id: u64, address: &str) -> bool {
        self.describe_at(id, address).await.is_ok_and(|reply| reply.id == id)
    }

    /// Whether two processes answer as this member at these addresses. One of them then has a copy of the folder.
    pub(super) async fn is_twice(&self, id: u64, addresses: [&str; 2]) -> bool {
        let mut found = Vec::new();
        for address in addresses {
            match self.describe_at(id, address).await {
                Ok(reply) if reply.id == id && reply.process != 0 => found.push(reply.process),
                _ => return false,
            }
        }
        found[0] != found[1]
    }

    /// Asks who is at an address. With TLS it must be the node `expected`, unless that is [`ANYONE`].
    async fn describe_at(&self, expected: u64, address: &str) -> Result<proto::DescribeReply, Changed> {
        let mut request = Request::new(proto::DescribeRequest::default());
        // Only `Describe` accepts the target 0.
        Badge::of(&self.engine.identity, 0).write(request.metadata_mut());
        if let Ok(own) = self.advertise.parse() {
            request.metadata_mut().insert(ADDRESS_KEY, own);
        }
        let mut client = self
            .engine
            .channels
            .member_at(expected, address)
            .map_err(|_| Changed::NotLeader)?;
        match timeout(TIMEOUT, client.describe(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unauthenticated => {
                Err(Changed::Refused(describe_failure(&status)))
            }
            _ => Err(Changed::NotLeader),
        }
    }

    fn warn_of_no_quorum(&self) {
        let others = self
            .engine
            .members()
            .into_iter()
            .filter(|member| member.id != self.engine.id());
        let silent = others.filter(|member| !self.engine.distances.is_up(member.id.0));
        let unreachable = Vec::from_iter(silent.map(|member| format!("node {} at {}", member.id, member.address)));
        tracing::warn!(unreachable = unreachable.join(", "), "this node has no quorum");
    }
}

/// Runs until the node stops.
pub(crate) async fn run<M: Machine>(members: Arc<Members<M>>) {
    let searching = async {
        let (mut hints, mut tried, mut warned) = (BTreeSet::new(), 0, None);
        let mut given = offline::peer_addresses(&members.engine.config.data_dir);
        loop {
            sleep(EVERY + PER_ADDRESS * tried as u32).await;
            let is_cut_off = members.engine.is_cut_off();
            // The first warning waits for longer than an election takes.
            warned = is_cut_off.then(|| warned.unwrap_or_else(|| Instant::now() + WARN_EVERY / 6));
            if let Some(due) = warned.as_mut().filter(|due| **due <= Instant::now()) {
                members.warn_of_no_quorum();
                *due = Instant::now() + WARN_EVERY;
            }
            tried = members.search(&mut hints, &mut given, is_cut_off).await;
        }
    };
    members.engine.life.closing.run_until_cancelled(searching).await;
}
