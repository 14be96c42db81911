//! What is read off the node when somebody asks.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use fed_machine::ids::NodeId;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

type Number = Gauge<u64, AtomicU64>;
type Fraction = Gauge<f64, AtomicU64>;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PeerLabel {
    peer: u64,
}

/// A table of names: what each one is, and where it is kept.
macro_rules! gauges {
    ($($field:ident: $help:literal,)*) => {
        #[derive(Debug, Default)]
        pub(crate) struct Gauges {
            $(pub(crate) $field: Number,)*
            peer_lag_entries: Family<PeerLabel, Number>,
            peer_silent_seconds: Family<PeerLabel, Fraction>,
        }

        impl Gauges {
            pub(super) fn register(registry: &mut Registry) -> Self {
                let gauges = Self::default();
                $(registry.register(stringify!($field), $help, gauges.$field.clone());)*
                registry.register(
                    "peer_lag_entries",
                    "Log entries that a peer lacks; at the leader only",
                    gauges.peer_lag_entries.clone(),
                );
                registry.register(
                    "peer_silent_seconds",
                    "How long ago a peer last answered; at the leader only",
                    gauges.peer_silent_seconds.clone(),
                );
                gauges
            }
        }
    };
}

gauges! {
    term: "The Raft term",
    is_leader: "Whether this node leads",
    last_index: "The last log entry here",
    committed_index: "The last log entry known here to be committed",
    applied_index: "The last log entry applied to the state here",
    snapshot_index: "The last log entry in a snapshot here",
    purged_index: "The last entry no longer in the log here",
    revision: "The revision of the state here",
    queue_requests: "Requests waiting at this node to be proposed",
    watchers: "Active watches at this node",
    watch_lag_revisions: "Backlog of the slowest watch",
    sessions: "Open sessions in the state",
    members: "Members of the cluster",
    voters: "Voting members",
    quorum: "Whether this node has a quorum",
    differing_peers: "Peers whose replica is known to differ from this one",
    low_space: "Whether this node refuses to grow because its disk is nearly full",
    free_bytes: "Bytes free in the data folder's file system",
}

impl Gauges {
    /// Replaces the gauges of all peers.
    pub(crate) fn set_peers(&self, peers: impl Iterator<Item = (NodeId, Option<u64>, Option<Duration>)>) {
        self.peer_lag_entries.clear();
        self.peer_silent_seconds.clear();
        peers.for_each(|(id, lag, silent)| self.set_peer(id, lag, silent));
    }

    fn set_peer(&self, NodeId(peer): NodeId, lag: Option<u64>, silent: Option<Duration>) {
        let label = PeerLabel { peer };
        if let Some(lag) = lag {
            self.peer_lag_entries.get_or_create(&label).set(lag);
        }
        if let Some(silent) = silent {
            self.peer_silent_seconds.get_or_create(&label).set(silent.as_secs_f64());
        }
    }
}
