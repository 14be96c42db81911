//! Raising the feature level: once every member runs a program that understands it, the leader puts it into the log.

use std::time::Duration;

use fed_machine::machine::Machine;

use super::Members;
use crate::client::read::Consistency;
use crate::protocol::batch;
use crate::protocol::proto;
use crate::transport::Lane;

/// How long a member may take to say what it understands.
const PATIENCE: Duration = Duration::from_secs(1);

impl<M: Machine> Members<M> {
    /// The leader's part: asks everybody, and raises the level to what all of them understand. A member that does not
    /// answer keeps it where it is.
    pub(crate) async fn raise_feature_level(&self) {
        let current = self.engine.state.feature_level();
        let mut common = self.engine.state.machine.newest_level();
        for member in self.engine.members() {
            if common <= current {
                return;
            }
            if member.id != self.engine.identity.node {
                match self.newest_level_of(member.id.0, &member.address).await {
                    Some(known) => common = common.min(known),
                    None => return,
                }
            }
        }
        if common <= current || !self.is_migrated().await {
            return;
        }
        match tokio::time::timeout(
            self.engine.config.propose_timeout,
            self.engine.raft.client_write(batch::raise(common)),
        )
        .await
        {
            Ok(Ok(_)) => tracing::info!(
                feature_level = common,
                "the feature level was raised: all members support it"
            ),
            Ok(Err(error)) => tracing::debug!(%error, "the feature level was not raised yet"),
            Err(_) => tracing::debug!("the feature level was not raised in time"),
        }
    }

    /// The read is linearizable because a new leader may not have applied its whole log yet.
    async fn is_migrated(&self) -> bool {
        let Ok(state) = self
            .reads
            .read(Consistency::Linearizable, self.engine.config.propose_timeout)
            .await
        else {
            return false;
        };
        let level = self.engine.state.feature_level();
        matches!(self.engine.state.machine.needs_migration(level, &state), Ok(false))
    }

    /// The highest feature level that the program of a node knows; `None` where it does not say.
    pub(crate) async fn newest_level_of(&self, id: u64, address: &str) -> Option<u32> {
        let mut client = self.engine.channels.client(id, address, Lane::Client).ok()?;
        let call = client.describe(self.engine.channels.request(id, proto::DescribeRequest::default()));
        let reply = tokio::time::timeout(PATIENCE + self.engine.distances.margin(id), call)
            .await
            .ok()?
            .ok()?;
        Some(reply.into_inner().newest_level.max(1))
    }
}
