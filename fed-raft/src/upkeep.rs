//! What a node does by itself: snapshots and purging, getting itself into the cluster, promoting learners.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fed_core::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::error::StartError;
use crate::members::{COPIED, Change, Changed, Order};
use crate::node::{Leader, Node};
use crate::platform::tasks;
use crate::raft::{LogId, Peer};
use crate::status::Role;

const EVERY: Duration = Duration::from_millis(250);
/// Whoever makes a change of voters has given up by then.
const HALF_MADE: Duration = Duration::from_secs(6);
/// How often the leader asks whether everybody understands more.
const ASK_LEVELS: Duration = Duration::from_secs(5);

/// What is said of an engine that ended without saying why.
const ENDED: &str = "the consensus engine panicked (see the log); restart the node";

/// Who was let in asks again when it has not heard of it for so long: the leader may have died before it was committed.
const ENTER_AGAIN: Duration = Duration::from_secs(5);

/// Looks after the node until it stops.
pub(crate) async fn run<M: Machine>(node: Arc<Node<M>>) {
    let mut logged = Logged::default();
    let mut led = Led::default();
    let (mut entered, mut addresses_of) = (None, None);
    // Closed when the engine ends, even by a panic.
    let mut changes = node.changes.clone();
    let ended = async move { while changes.changed().await.is_ok() {} };
    tokio::pin!(ended);
    loop {
        tokio::select! {
            biased;
            () = node.life.closing.cancelled() => return,
            () = &mut ended => {
                let metrics = node.raft.metrics();
                let failure = metrics.borrow_watched().running_state.clone().err();
                match failure {
                    Some(failure) => node.engine_failed(&failure.to_string()),
                    None => node.life.fail(ENDED, node.config.on_failure),
                }
                return;
            }
            () = tokio::time::sleep(EVERY) => {}
        }
        let failure = node.raft.metrics().borrow_watched().running_state.clone();
        if let Err(failure) = failure {
            node.engine_failed(&failure.to_string());
            return;
        }
        if let Some(damage) = node.state.last_snapshot().and_then(|snapshot| snapshot.damage()) {
            node.life.fail_damaged(&damage, node.config.on_failure);
            return;
        }
        node.learn_addresses(&mut addresses_of);
        node.keep_log_short(&mut logged).await;
        node.get_in(&mut entered).await;
        if node.leader() == Leader::Here {
            node.look_after_members(&mut led).await;
        } else {
            led = Led::default();
        }
    }
}

/// The engine's words without what it says first: "when Apply Log(LogId { .. }): ", of which nobody but its makers has anything.
pub(crate) fn cause(failure: &str) -> &str {
    let Some(rest) = failure.strip_prefix("when ") else {
        return failure;
    };
    let mut depth = 0_u32;
    for (at, sign) in rest.char_indices() {
        match sign {
            '(' | '{' | '[' => depth += 1,
            ')' | '}' | ']' => depth = depth.saturating_sub(1),
            ':' if depth == 0 => return rest[at + 1..].trim_start(),
            _ => {}
        }
    }
    failure
}

impl<M: Machine> Node<M> {
    fn engine_failed(&self, failure: &str) {
        let (failure, then) = (cause(failure), self.config.on_failure);
        match damage(failure, &self.config.data_dir) {
            Some(damage) => self.life.fail_damaged(&damage, then),
            None => self.life.fail(failure, then),
        }
    }
}

/// The engine's failure as what it is where it read something damaged, which RocksDB says with this word.
pub(crate) fn damage(failure: &str, data_dir: &Path) -> Option<StartError> {
    failure.contains("Corruption: ").then(|| StartError::Damaged {
        path: data_dir.to_owned(),
        what: failure.to_owned(),
    })
}

/// Reads the log, the snapshot and the state that were there at the start, beside everything else, and ends the node when they are damaged: another node
/// needs the first two, perhaps months later, and of the state there are parts that nobody asks for in months.
pub(crate) async fn check_what_is_there<M: Machine>(node: Arc<Node<M>>) {
    let (state, log) = (node.state.clone(), node.log.clone());
    let (life, then, path) = (
        node.life.clone(),
        node.config.on_failure,
        node.config.data_dir.join("log"),
    );
    drop(node);
    let closing = life.closing.clone();
    let found = tasks::blocking(move || {
        let snapshot = state.last_snapshot().filter(|snapshot| !snapshot.check());
        let damage = snapshot.and_then(|snapshot| snapshot.damage());
        let over = || closing.is_cancelled();
        let of_log = || log.check(&over).map(|what| StartError::Damaged { path, what });
        Ok(damage.or_else(of_log).or_else(|| state.check(&over)))
    });
    // A thread that could not be started says nothing of what is there.
    if let Ok(Some(damage)) = found.await
        && !life.is_closing()
    {
        life.fail_damaged(&damage, then);
    }
}

/// Where the last snapshot was asked for.
#[derive(Default)]
struct Logged {
    bytes: u64,
    purged_at: Option<Instant>,
}

/// What a leader keeps in mind while it leads.
#[derive(Default)]
struct Led {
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

impl<M: Machine> Node<M> {
    /// Learners are looked at only when the membership has changed since `known`: an election needs only the voters.
    fn learn_addresses(&self, known: &mut Option<LogId>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (version, membership) = (
            *metrics.membership_config.log_id(),
            metrics.membership_config.membership(),
        );
        let learners = (std::mem::replace(known, version) != version).then(|| membership.non_write_voter_ids());
        for id in membership.voter_ids().chain(learners.into_iter().flatten()) {
            if let Some(peer) = membership.get_node(&id) {
                self.channels.learn(id, &peer.address);
            }
        }
    }

    async fn keep_log_short(&self, logged: &mut Logged) {
        let bytes = self.log.appended_bytes();
        if bytes - logged.bytes >= self.config.snapshot_bytes || self.many_entries() {
            logged.bytes = bytes;
            // When openraft has stopped, the next look sees it.
            drop(self.raft.trigger().snapshot().await);
        }
        let due = logged.purged_at.is_none_or(|at| at.elapsed() > Duration::from_secs(5));
        if due {
            logged.purged_at = Some(Instant::now());
            self.purge_by_bytes().await;
        }
    }

    fn many_entries(&self) -> bool {
        let most = self.config.snapshot_entries;
        let metrics = self.raft.metrics();
        let snapshot = metrics.borrow_watched().snapshot.map_or(0, |id| id.index);
        most > 0 && self.state.view().index().saturating_sub(snapshot) >= most
    }

    /// openraft keeps a number of entries after a snapshot; when they are big, they are still too many.
    async fn purge_by_bytes(&self) {
        let (purged, snapshot) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<crate::raft::LogId>| id.map_or(0, |id| id.index);
            (index(metrics.purged), index(metrics.snapshot))
        };
        let mut upto = purged;
        let mut kept = self.log.bytes_between(purged + 1, snapshot);
        while kept > self.config.keep_bytes && upto < snapshot {
            upto += (snapshot - upto).div_ceil(4);
            kept = self.log.bytes_between(upto + 1, snapshot);
        }
        if upto > purged {
            // When openraft has stopped, the next look sees it.
            drop(self.raft.trigger().purge_log(upto).await);
        }
    }

    /// Asks to be let in when this node is no member yet, or is known under another address. Who was let in a moment ago hears of
    /// it when it has caught up so far.
    async fn get_in(&self, entered: &mut Option<Instant>) {
        let me = self.identity.node.0;
        let known = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            membership.get_node(&me).cloned()
        };
        let peer = Peer {
            address: self.advertise.clone(),
            incarnation: self.identity.incarnation,
        };
        if known.as_ref() == Some(&peer) || self.identity.founder && known.is_none() {
            return;
        }
        if entered.is_some_and(|at| at.elapsed() < ENTER_AGAIN) {
            return;
        }
        let mut made = match self.leader() {
            Leader::Here => {
                let enter = Change::Enter(me, peer.clone());
                self.change_here(&Order::by(self.id(), enter)).await
            }
            Leader::There { id, address } => self.enter_over(id, &address, peer.clone()).await,
            Leader::Unknown => Changed::NotLeader,
        };
        // Whom this node takes for the leader may have been it long ago: nobody tells one that nobody finds.
        if matches!(made, Changed::NotLeader | Changed::Unknown(_)) {
            made = self.enter_over_others(peer).await;
        }
        let old = known.map(|known| known.address);
        match made {
            Changed::Done(_) => {
                match old {
                    None => tracing::info!(node = me, "admitted to the cluster"),
                    Some(old) => {
                        tracing::info!(node = me, old, new = self.advertise, "the members know the new address")
                    }
                }
                *entered = Some(Instant::now());
            }
            Changed::Refused(why) if why.ends_with(COPIED) => self.life.fail_copied(&why, self.config.on_failure),
            Changed::Refused(why) => {
                match old {
                    None => tracing::warn!(node = me, why, "not admitted to the cluster"),
                    Some(old) => tracing::warn!(
                        node = me,
                        old,
                        new = self.advertise,
                        why,
                        "the members keep the old address"
                    ),
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            Changed::NotLeader | Changed::Unknown(_) => {}
        }
    }

    /// Asks the members that it knows of who leads; one that has just joined knows only the addresses that it was given.
    async fn enter_over_others(&self, peer: Peer) -> Changed {
        let me = self.identity.node;
        let members = self.members().into_iter().filter(|member| member.id != me);
        let asked: BTreeSet<String> = members
            .map(|member| member.address)
            .chain(self.identity.seeds.iter().cloned())
            .collect();
        let mut last = Changed::NotLeader;
        for seed in &asked {
            let (id, address) = match self.leader_according_to(seed).await {
                Ok(leader) => leader,
                // Another may know better.
                Err(refused @ Changed::Refused(_)) => {
                    last = refused;
                    continue;
                }
                Err(_) => continue,
            };
            last = self.enter_over(id, &address, peer.clone()).await;
            if !matches!(last, Changed::NotLeader | Changed::Unknown(_)) {
                return last;
            }
        }
        last
    }

    async fn look_after_members(&self, led: &mut Led) {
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

    /// A change of voters takes two steps. When whoever made it stopped waiting, or led and died, after the first, the
    /// second is made here: members that no longer vote stay as learners.
    async fn finish_change(&self, led: &mut Led) {
        let (at, groups) = {
            let metrics = self.raft.metrics();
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
        let members = self.members();
        let voters: Vec<_> = members.iter().filter(|m| m.role != Role::Learner).collect();
        let answering = voters.iter().map(|m| (m.id.0, self.is_alive(m)));
        let dead = led.long_dead(answering, Instant::now(), self.config.replace_dead_after);
        let wanted = voters.len() < self.config.target_voters;
        if !wanted && dead.is_none() {
            return;
        }
        if let Some(id) = self.next_voter(&members, dead) {
            let made = match dead {
                Some(dead) if !wanted => self.replace_here(dead, id.0, "which does not answer").await,
                _ => self.change_here(&Order::by(self.id(), Change::Promote(id.0))).await,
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
    fn damage_that_is_read_while_the_node_runs_is_told_with_the_two_ways_out() {
        let read = "applying log entry 197: the store failed: Corruption: block checksum mismatch in 000015.sst";
        let text = damage(read, Path::new("/data")).expect("damage").to_string();
        assert!(text.starts_with("/data: ") && text.contains(read), "{text}");
        assert!(text.contains("join again") && text.contains("backup"), "{text}");
        assert!(damage("a panic", Path::new("/data")).is_none());
        let engine =
            "when Apply Log(LogId { leader_id: LeaderId { term: 1, node_id: 2 }, index: 9 }): entry 9: no space";
        assert_eq!(cause(engine), "entry 9: no space");
    }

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
