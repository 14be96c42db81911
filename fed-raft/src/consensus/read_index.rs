//! What the engine contributes to a linearizable read.

use std::time::Duration;

use fed_machine::machine::Machine;
use openraft::LinearizerOption;
use openraft::errors::{LinearizableReadError, RaftError};

use super::Engine;

/// One round takes no longer; then the leader may be another one.
const ROUND: Duration = Duration::from_secs(1);

/// Why there is no read index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotConfirmed {
    NotLeader,
    NoQuorum,
}

impl<M: Machine> Engine<M> {
    pub(crate) fn round_timeout(&self) -> Duration {
        ROUND + self.distances.voter_margin()
    }

    /// How far this node's log goes, whatever becomes of its end.
    pub(crate) fn newest(&self) -> u64 {
        self.log.newest().max(self.state.view().index())
    }

    /// The leader's part, for itself and for the others.
    pub(crate) async fn confirm_leadership(&self) -> Result<u64, NotConfirmed> {
        let round = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(self.round_timeout());
        match self.raft.get_read_linearizer(round).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(NotConfirmed::NoQuorum),
            Err(_) => Err(NotConfirmed::NotLeader),
        }
    }
}
