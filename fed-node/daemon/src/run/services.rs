//! Wires up the telephone services.

use std::sync::Arc;

use fed_ari::bridge::Bridge;
use fed_ari::client::AriClient;
use fed_ari::port::MapPort;
use fed_ari::services::Services;
use fed_core::map::FederationMap;
use fed_node_base::config::{Config, is_simulated};
use fed_raft::Cluster;
use tokio::task::JoinSet;

use crate::service::cluster::service_requests::ClusterTransport;

pub(super) fn new(
    config: &Config,
    cluster: &Cluster<FederationMap>,
    port: &Arc<dyn MapPort>,
    ari: Option<AriClient>,
) -> Arc<Services> {
    let transport = Box::new(ClusterTransport(Arc::new(cluster.clone())));
    let services = Services::new(port.clone(), ari, transport, config.data_dir.clone());
    services.disk.set_reserve(config.disk.min_free_mb << 20);
    // A stray variable must not silence a real node, which cannot get plaintext from its environment.
    match is_simulated() && config.security.plaintext {
        true => services.set_simulated(),
        false => inspect_files(config, &services),
    }
    services
}

pub(super) fn inspect_files(config: &Config, services: &Services) {
    if config.asterisk.enabled {
        let folder = config.asterisk.config_dir.clone();
        services.inspect_with(move |inspection| fed_node_base::inspection::inspect(&folder, inspection));
    }
}

/// Starts their background tasks.
pub(super) fn start(services: &Arc<Services>, bridge: Option<&Bridge>, tasks: &mut JoinSet<()>) {
    crate::service::mail::serve(services);
    for feature in crate::features::ALL {
        (feature.serve_peers)(services);
    }
    services.follow_selectively();
    tasks.spawn(services.clone().run(bridge));
}
