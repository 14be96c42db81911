//! Gives up the leadership, and stops the engine gracefully.

use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;

use super::members::{Member, Role};
use super::{Engine, Leader};

/// Handing over, stopping, draining, flushing: each has its share of 5 s.
const HAND_OVER: Duration = Duration::from_millis(1500);
const STOP_CORE: Duration = Duration::from_millis(1500);
const DRAIN: Duration = Duration::from_millis(1000);
const FLUSH: Duration = Duration::from_millis(800);

impl<M: Machine> Engine<M> {
    pub(crate) async fn shutdown(&self) {
        if self.life.is_closing() {
            // It failed, or somebody else is at it and hands the leadership over.
            drop(tokio::time::timeout(HAND_OVER, self.life.stop.cancelled()).await);
        } else {
            self.life.closing.cancel();
            // Late or not, the node stops; the others elect.
            drop(tokio::time::timeout(HAND_OVER, self.hand_over()).await);
        }
        self.life.end("it was shut down");
        match tokio::time::timeout(STOP_CORE, self.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the consensus core failed"),
            Err(_) => tracing::warn!("the consensus core did not end in time"),
        }
        if tokio::time::timeout(DRAIN, self.life.tasks.wait()).await.is_err() {
            tracing::warn!("some tasks did not end in time");
        }
        match tokio::time::timeout(FLUSH, self.log.flush()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the log was not flushed"),
            Err(_) => {
                // What was acknowledged is on the disk: that was waited for then.
                tracing::warn!("timed out flushing the log");
                self.log.leave_the_disk_alone();
            }
        }
    }

    /// Gives leadership to the voter that has most, if this node leads.
    pub(crate) async fn hand_over(&self) {
        self.distances.abstain();
        self.hand_over_to(|member| member.lag.unwrap_or(u64::MAX)).await;
    }

    /// Gives leadership to the next voter in the order of their ids, if this node leads: so all have their turn.
    pub(crate) async fn pass_on(&self) {
        self.distances.abstain();
        let here = self.identity.node;
        self.hand_over_to(|member| (member.id < here, member.id)).await;
    }

    /// Transfers leadership to the first live voter in this order, and waits until this node's term as leader ends.
    pub(crate) async fn hand_over_to<O: Ord>(&self, order: impl Fn(&Member) -> O) {
        if self.leader() != Leader::Here {
            return;
        }
        let members = self.members();
        let next = members
            .iter()
            .filter(|m| m.role == Role::Voter && self.is_alive(m))
            .min_by_key(|m| order(m));
        let Some(next) = next else { return };
        let term_led = || {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.state.is_leader().then_some(metrics.current_term)
        };
        let Some(term) = term_led() else { return };
        if self.raft.trigger().transfer_leader(next.id.0).await.is_err() {
            return;
        }
        while term_led() == Some(term) {
            self.leader_changed(Duration::from_millis(50)).await;
        }
    }
}
