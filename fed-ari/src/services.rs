//! Telephone services: the runtime that the call features share, and what a node supplies to them.

use std::sync::Arc;

use futures::{StreamExt, stream::FuturesUnordered};

use crate::{bridge::Bridge, call::Router, features};
#[doc(hidden)]
pub use crate::{
    features::{
        ban::Refusal,
        check::{CallCheck, CheckedCall, CheckedServer, Problem, check_trunks},
        findings::{Check, Finding, Grade, Inspection, Log},
        floating::{
            Candidature,
            handover::yield_file,
            lamps::NOTIFY_PORT,
            rehearsal::{Moved, Rehearsal},
        },
        home::HomeReport,
        phone::PHONE_RESYNC,
    },
    live::{
        Account, EndCause, Estimate, Fact, Kind as FactKind, Leg, Outcome, Party, Wait, outcome_of as queue_outcome,
    },
    metrics::Metric,
    runtime::reload::reload_module,
    runtime::{
        calls::{
            feed::{Batch, Past, Unsaved},
            journal::Cursor,
        },
        disk::{DiskBudget, DiskUse, Space},
        floating::interfaces,
        peers::{MAIL, PeerRequest, Senders},
    },
};
pub use crate::{
    features::{
        outbound::Gateway,
        quality::{MeasuredLeg, Quality},
        queue::QueueEvent,
        recording::Recording,
        sound::SoundStore,
        trunk::TrunkHealth,
        voicemail::VoicemailStore,
    },
    names::ALL_DEVICE_STATES,
    runtime::{
        Services,
        link::check,
        local_time,
        peers::{PeerError, PeerTransport, Peers},
        time_zone,
    },
};

impl Services {
    /// Serves other nodes at once. The future keeps presence, lamps and AMI up to date until it is dropped.
    pub fn run(self: Arc<Self>, bridge: Option<&Bridge>) -> impl Future<Output = ()> + Send + use<> {
        self.run_beside(bridge.map(|bridge| (bridge.watch_written(), bridge.watch_status())))
    }

    /// Lets the router run the handlers of all features.
    pub fn register_handlers(self: &Arc<Self>, router: &Router) {
        router.use_features(self, features::ALL);
    }

    /// The metrics of the runtime and of every feature, in the OpenMetrics text format.
    #[doc(hidden)]
    pub fn metrics(&self) -> String {
        let features = features::ALL.iter().filter_map(|feature| feature.metrics);
        let runtime = [self.presence_metrics(), self.overload_metrics(), self.spool_metrics()];
        features.map(|metrics| metrics(self)).chain(runtime).collect()
    }

    /// [`Services::register_handlers`], and a future that provisions queues, trunks and the like until it is dropped.
    pub fn route_with(self: Arc<Self>, router: Arc<Router>) -> impl Future<Output = ()> + Send + use<> {
        self.register_handlers(&router);
        let starts = features::ALL.iter().filter_map(|feature| feature.start);
        // Unlike `join_all`, this polls only the task that was woken.
        let tasks = FuturesUnordered::from_iter(starts.map(|start| start(Arc::clone(&self), Arc::clone(&router))));
        tasks.collect()
    }
}

/// Whether Asterisk has loaded a transport; `None` without AMI.
#[doc(hidden)]
pub async fn has_transport(client: &crate::client::AriClient, transport: &str) -> Option<bool> {
    let listed = crate::runtime::link::connect(client)
        .await
        .ok()??
        .command("pjsip show transports")
        .await
        .ok()?;
    Some(listed.split_whitespace().any(|word| word == transport))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    /// A node without an Asterisk can be the leader, which applies the rules.
    #[tokio::test]
    async fn a_node_without_an_asterisk_knows_what_edges_may_ask() {
        let services = Office::new().services;
        let router = Arc::new(Router::new(services.port.clone()));
        let _running = (services.clone().run(None), services.clone().route_with(router));
        let open = "daily-usage emergency-alert emergency-calls failed-authentications group-turn home-ready \
            leg-counts leg-reports missing-legs overload overload-end parking presence presence-poll reconnect \
            recording restart signal-hold text transfer-target trunk-channels";
        for name in open.split_whitespace() {
            assert!(services.peers.is_open_to_edges(name), "{name}");
        }
        for name in [
            "call-facts",
            "call-history",
            "leg-parties",
            "recording-file",
            "recording-handover",
            "phone-resync",
            "unknown",
        ] {
            assert!(!services.peers.is_open_to_edges(name), "{name}");
        }
    }
}
