//! Telephone services: the runtime that the call features share, and what a node supplies to them.

use std::sync::Arc;

use futures::future::join_all;

#[doc(hidden)]
pub use crate::runtime::disk::{DiskBudget, DiskUse, Space};
use crate::{bridge::Bridge, call::Router, features};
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

    /// [`Services::register_handlers`], and a future that provisions queues, trunks and the like until it is dropped.
    pub fn route_with(self: Arc<Self>, router: Arc<Router>) -> impl Future<Output = ()> + Send + use<> {
        self.register_handlers(&router);
        let starts = features::ALL.iter().filter_map(|feature| feature.start);
        let tasks = join_all(starts.map(|start| start(Arc::clone(&self), Arc::clone(&router))));
        async move { drop(tasks.await) }
    }
}
