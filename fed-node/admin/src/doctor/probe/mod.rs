//! Gathers the facts for the checks. Every probe has a deadline.

mod asterisk;
mod host;
mod names;
mod neighbours;
mod node;
mod ports;
mod references;
mod server;

use std::path::Path;

use fed_node_base::config::{self, ConfigFlags};

use super::{Facts, Host};
use crate::client::access::Access;

/// Looks at everything that can be looked at.
pub(super) async fn gather(config: Option<&Path>, flags: &ConfigFlags, access: &Access) -> Facts {
    let config = config::load(config, flags).map_err(|errors| errors.to_string());
    let node = node::look(access, config.as_ref().ok()).await;
    let own = config.as_ref().ok().and_then(host::identity);
    let elsewhere = server::elsewhere(access, node.as_ref().ok(), own, config.as_ref().ok()).await;
    let is_simulated = config::is_simulated() && config.as_ref().is_ok_and(|config| config.security.plaintext);
    let elsewhere = elsewhere.or_else(|| is_simulated.then(|| "a real Asterisk".to_owned()));
    let (mut host, asterisk) = match &config {
        _ if elsewhere.is_some() => (Host::default(), None),
        Ok(config) => tokio::join!(host::look(config), asterisk::look(config)),
        Err(_) => (host::nothing_but_the_host().await, None),
    };
    if let (None, Ok(node)) = (&elsewhere, &node) {
        host.neighbours = ports::neighbours(node).await;
    }
    Facts {
        elsewhere,
        config,
        host,
        node,
        asterisk,
    }
}
