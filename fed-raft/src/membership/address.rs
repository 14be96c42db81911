//! Gets this node, and its current address, into the membership.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::change::COPIED;
use super::{Change, Changed, Members, Order};
use crate::consensus::Leader;
use crate::protocol::{LogId, Peer};

/// Who was let in asks again when it has not heard of it for so long: the leader may have died before it was committed.
const ENTER_AGAIN: Duration = Duration::from_secs(5);

impl<M: Machine> Members<M> {
    /// Learners are looked at only when the membership has changed since `known`: an election needs only the voters.
    pub(crate) fn learn_addresses(&self, known: &mut Option<LogId>) {
        let metrics = self.engine.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (version, membership) = (
            *metrics.membership_config.log_id(),
            metrics.membership_config.membership(),
        );
        let is_recorded = |id, address: &str| membership.get_node(&id).is_some_and(|peer| peer.address == address);
        self.engine.channels.retain_redirections(is_recorded);
        let learners = (std::mem::replace(known, version) != version).then(|| membership.non_write_voter_ids());
        for id in membership.voter_ids().chain(learners.into_iter().flatten()) {
            if let Some(peer) = membership.get_node(&id) {
                self.engine.channels.learn(id, &peer.address);
            }
        }
    }

    /// Asks to be let in when this node is no member yet, or is known under another address. Who was let in a moment ago hears of
    /// it when it has caught up so far.
    pub(crate) async fn get_in(&self, entered: &mut Option<Instant>) {
        let me = self.engine.identity.node.0;
        let known = {
            let metrics = self.engine.raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            membership.get_node(&me).cloned()
        };
        let peer = Peer {
            address: self.advertise.clone(),
            incarnation: self.engine.identity.incarnation,
        };
        // Its own membership may be outdated: a clone can have entered another address meanwhile.
        let is_displaced = self.is_displaced.swap(false, Ordering::Relaxed);
        if known.as_ref() == Some(&peer) && !is_displaced || self.engine.identity.founder && known.is_none() {
            return;
        }
        if entered.is_some_and(|at| at.elapsed() < ENTER_AGAIN) {
            return;
        }
        let mut made = match self.engine.leader() {
            Leader::Here => {
                let enter = Change::Enter(me, peer.clone());
                self.change_here(&Order::by(self.engine.id(), enter)).await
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
            Changed::Refused(why) if why.ends_with(COPIED) => {
                let why = format!("{why}. If this is the original, stop the copy, then start this node again");
                self.engine.life.fail_for_good(&why, self.engine.config.on_failure);
            }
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
        let me = self.engine.identity.node;
        let members = self.engine.members().into_iter().filter(|member| member.id != me);
        let asked: BTreeSet<String> = members
            .map(|member| member.address)
            .chain(self.engine.identity.seeds.iter().cloned())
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
}
