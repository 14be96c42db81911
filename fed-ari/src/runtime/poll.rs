//! Asks every node for its calls, for the rare actions that may concern a device which nothing here follows.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{future::ready, sync::Arc, time::Duration};

use fed_core::{
    ids::DeviceId,
    presence::{CallState, Entry, Key, Subject, Table},
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::Services;

const SERVICE: PeerRequest<Calls, Vec<(Key, Entry)>> = PeerRequest::new("presence-poll", Senders::AllNodes);

/// On a LAN. A distant node gets the round trips of a new connection as well.
const TIMEOUT: Duration = Duration::from_millis(800);

/// The dialplan waits three seconds.
const LONGEST: Duration = Duration::from_secs(2);

/// Which calls are wanted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Calls {
    Ringing,
    Of(Vec<DeviceId>),
}

impl Calls {
    fn includes(&self, (subject, _): &Key, entry: &Entry) -> bool {
        match (self, subject) {
            (Self::Ringing, _) => matches!(entry, Entry::Call(CallState::Ringing, _)),
            (Self::Of(devices), Subject::Device(device)) => devices.contains(device),
            (Self::Of(_), _) => false,
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |_, calls: Calls| {
        let table = shared.presence.table.lock();
        let wanted = table.own().iter().filter(|(key, entry)| calls.includes(key, entry));
        let report: Vec<(Key, Entry)> = wanted.map(|(key, entry)| (key.clone(), *entry)).collect();
        ready(
            shared
                .is_resumed()
                .then_some(report)
                .ok_or_else(|| "the node is restarting".to_owned()),
        )
    });
}

impl Services {
    /// A table with these calls at all nodes. For a node that does not answer, it has what that node has sent, which
    /// is everything for an earlier release.
    pub(crate) async fn poll(&self, calls: &Calls) -> Table {
        let peers = self.live_nodes().into_iter().filter(|node| *node != self.port.here());
        let reports = join_all(peers.map(async |node| {
            let timeout = LONGEST.min(TIMEOUT + 4 * self.port.round_trip(node));
            Some((node, self.peers.ask(node, SERVICE, calls, timeout).await.ok()?))
        }));
        let reports = reports.await.into_iter().flatten().collect();
        self.presence.table.lock().with_reports(reports)
    }
}
