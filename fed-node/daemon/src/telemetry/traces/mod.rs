//! OpenTelemetry traces (feature `otel`) of a registration, from Asterisk's event to every node that applies it.
//!
//! The trace id derives from the revision ([`ids`]), so commands carry no trace context and nodes with and without
//! tracing can be mixed. `OTEL_EXPORTER_OTLP_ENDPOINT` or `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` enables OTLP over gRPC.
//! A slow collector loses spans, never registrations.

mod export;
mod ids;
mod port;
mod spans;

use std::sync::Arc;

use fed_ari::port::MapPort;
use fed_core::map::FederationMap;
use fed_raft::{Cluster, WatchItem};
use tokio::sync::mpsc;

use export::Exporter;
use spans::{Committed, Story};

/// Commits that wait to be told; beyond that they are left out.
const WAITING: usize = 4_096;

/// The port with traces around it, where a collector is named; else as it was. They end with the node.
pub(crate) fn around(port: Arc<dyn MapPort>, cluster: &Cluster<FederationMap>, node: &str) -> Arc<dyn MapPort> {
    let exporter = match Exporter::from_environment(node) {
        Ok(Some(exporter)) => exporter,
        Ok(None) => return port,
        Err(error) => {
            tracing::error!(%error, "tracing is disabled: failed to create the exporter; check the OTEL_ variables");
            return port;
        }
    };
    let (committed, told) = mpsc::channel(WAITING);
    tokio::spawn(tell(cluster.clone(), exporter, told));
    Arc::new(port::Traced::new(port, committed))
}

/// Tells the collector what was committed from here and what was applied here, until the node stops.
async fn tell(cluster: Cluster<FederationMap>, exporter: Exporter, mut told: mpsc::Receiver<Committed>) {
    let mut story = Story::new(cluster.identity().cluster.0, cluster.id().0);
    let mut watch = cluster.watch(cluster.revision());
    loop {
        let spans = tokio::select! {
            item = watch.next() => match item {
                Some(WatchItem::Events { revision, events }) => story.applied(revision, &events, std::time::SystemTime::now()),
                Some(WatchItem::Progress(_)) => continue,
                Some(WatchItem::Compacted { .. }) => {
                    watch = cluster.watch(cluster.revision());
                    continue;
                }
                Some(WatchItem::Stopped { .. }) | None => break,
            },
            Some(committed) = told.recv() => story.committed(committed),
        };
        spans.into_iter().for_each(|span| exporter.send(span));
    }
    // Waits for the collector, a few seconds at most: not on a thread that serves.
    drop(tokio::task::spawn_blocking(move || exporter.end()).await);
}
