//! The map as the bridge and the router see it, over this node's member of the cluster.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fed_ari::port::{ChangeFilter, Heard, MapEvent, MapPort, MapSnapshot, MapWatch, PortError, Proposed, Registration};
use fed_core::audit::Actor;
use fed_core::command::Command;
use fed_core::event::Change;
use fed_core::ids::{NodeId, Revision, SessionId};
use fed_core::kinds::RecordCommand;
use fed_core::map::{FederationMap, MapView};
use fed_node_cluster::consensus;
use fed_raft::{Cluster, Consistency, KeepAliveError, ProposeError, ReadError, Snapshot, Watch, WatchItem};

use crate::security::{SameDigest, Vault, in_the_name_of};
use crate::service::cluster::registration_age;

/// The longest round trip to a majority that a call waits for: about the distance across one country.
const NEAR: Duration = Duration::from_millis(40);

/// [`MapPort`] over the cluster.
#[derive(Clone)]
pub struct RaftPort {
    cluster: Cluster<FederationMap>,
    vault: Arc<Vault>,
}

impl RaftPort {
    /// A port for this node, which opens secrets of the map with the key of `vault`.
    #[must_use]
    pub fn new(cluster: Cluster<FederationMap>, vault: Arc<Vault>) -> Self {
        Self { cluster, vault }
    }

    fn snapshot(&self, snapshot: Snapshot) -> MapSnapshot {
        let (revision, stale) = (snapshot.revision(), snapshot.stale());
        MapSnapshot::new(Arc::new(snapshot), revision, stale).with_key(self.vault.key())
    }

    /// What this node changes by itself: sealed, and in its own name, but for registrations and sessions, which are what phones and
    /// servers do, and for the nodes' internal records.
    fn own(&self, command: Command) -> Command {
        let observed = matches!(
            command,
            Command::Bind { .. } | Command::Unbind { .. } | Command::OpenSession { .. } | Command::EndSession { .. }
        );
        if observed || RecordCommand::of(&command).is_some_and(|record| record.schema.internal) {
            return command;
        }
        let local = self.cluster.local();
        let sealed = self.vault.seal(command, &MapView::new(&local), SameDigest::Stays);
        in_the_name_of(Actor::Node(self.cluster.id()), &self.cluster, &self.vault, sealed)
    }
}

fn not_proposed(error: ProposeError) -> PortError {
    match error {
        ProposeError::OutcomeUnknown { why } => PortError::OutcomeUnknown(why),
        ProposeError::Overloaded { retry_after } => PortError::Overloaded { retry_after },
        ProposeError::Stopped(_) => PortError::Stopped,
        ProposeError::NoLeader
        | ProposeError::LowSpace { .. }
        | ProposeError::TooLarge { .. }
        | ProposeError::FeatureLevel { .. }
        | ProposeError::Refused(_) => PortError::NoQuorum(error.to_string()),
    }
}

fn not_read(error: ReadError) -> PortError {
    match error {
        ReadError::Store(error) => PortError::Store(error.to_string()),
        ReadError::Stopped(_) => PortError::Stopped,
        ReadError::NoQuorum | ReadError::CatchingUp | ReadError::Behind { .. } | ReadError::Overloaded { .. } => {
            PortError::NoQuorum(error.to_string())
        }
    }
}

fn proposed(proposed: fed_raft::Proposed<fed_core::command::Reply>) -> Proposed {
    Proposed {
        reply: proposed.reply,
        revision: proposed.revision,
    }
}

#[async_trait]
impl MapPort for RaftPort {
    fn here(&self) -> NodeId {
        self.cluster.id()
    }

    fn applied(&self) -> Revision {
        self.cluster.revision()
    }

    fn feature_level(&self) -> u32 {
        self.cluster.feature_level()
    }

    fn local(&self) -> MapSnapshot {
        self.snapshot(self.cluster.local())
    }

    async fn linearizable(&self, budget: Duration) -> Result<MapSnapshot, PortError> {
        // The round in progress, this read's own, and the commit of the newest entry.
        let budget = budget + 3 * self.cluster.majority_round_trip().unwrap_or_default();
        consensus::read(&self.cluster, Consistency::Linearizable, budget)
            .await
            .map(|snapshot| self.snapshot(snapshot))
            .map_err(not_read)
    }

    fn round_trip(&self, node: NodeId) -> Duration {
        self.cluster.round_trip(node).unwrap_or_default()
    }

    fn is_distant(&self) -> bool {
        self.cluster.majority_round_trip().is_some_and(|time| time > NEAR)
    }

    async fn caught_up(&self, budget: Duration) -> Result<MapSnapshot, PortError> {
        Ok(self.snapshot(self.cluster.caught_up(budget).await.map_err(not_read)?))
    }

    async fn propose(&self, command: Command) -> Result<Proposed, PortError> {
        let command = self.own(command);
        consensus::propose(&self.cluster, command)
            .await
            .map(proposed)
            .map_err(not_proposed)
    }

    async fn propose_many(&self, commands: Vec<Command>) -> Result<Vec<Proposed>, PortError> {
        let commands = commands.into_iter().map(|command| self.own(command)).collect();
        let all = self.cluster.propose_many(commands).await.map_err(not_proposed)?;
        Ok(all.into_iter().map(proposed).collect())
    }

    async fn heard(&self, node: NodeId, registrations: &[Registration], within: Duration) -> Option<Heard> {
        registration_age::ask(&self.cluster, node, registrations, within).await
    }

    fn watch(&self, from: Revision) -> Box<dyn MapWatch> {
        self.watch_only(from, Box::new(|_| true))
    }

    fn watch_only(&self, from: Revision, filter: ChangeFilter) -> Box<dyn MapWatch> {
        Box::new(RaftWatch(self.cluster.watch_only(from, filter)))
    }

    async fn keep_alive(&self, session: SessionId) -> Result<(), PortError> {
        match consensus::keep_alive(&self.cluster, session).await {
            // A session that has ended is seen in the map.
            Ok(_) | Err(KeepAliveError::Ended(_)) => Ok(()),
            Err(KeepAliveError::NoLeader(why)) => Err(PortError::NoQuorum(why)),
            Err(KeepAliveError::Stopped(_)) => Err(PortError::Stopped),
        }
    }
}

struct RaftWatch(Watch<Change>);

#[async_trait]
impl MapWatch for RaftWatch {
    async fn next(&mut self) -> MapEvent {
        loop {
            match self.0.next().await {
                Some(WatchItem::Events { revision, events }) => {
                    return MapEvent::Changes {
                        revision,
                        changes: events,
                    };
                }
                Some(WatchItem::Progress(_)) => {}
                Some(WatchItem::Compacted { .. }) => return MapEvent::Compacted,
                Some(WatchItem::Stopped { .. }) | None => return MapEvent::Stopped,
            }
        }
    }
}
