//! The data folder: its paths, its owner, and staging and temporary files.

pub mod audio;
pub mod owner;
pub mod staging;
pub mod temporary;

use std::path::{Path, PathBuf};

use crate::config::Config;
pub use crate::config::paths::cluster_dir;

/// What to do with a replica that differs from the others.
pub const SALVAGE: &str = "save what only the diverged node has: stop it, run `fed-node config export --offline \
    --with-secrets --sounds FOLDER` there, and `fed-node config diff` with that file on another node. Then `fed-node leave NODE`, move its \
    data folder aside, and join again";

/// Why this folder's node has stopped as diverged, if it has.
pub fn divergence(data_dir: &Path) -> Option<String> {
    fed_raft::divergence(&cluster_dir(data_dir)).ok()?
}

/// The capabilities that were used at this node and are still good.
pub fn used_capabilities(data_dir: &Path) -> PathBuf {
    data_dir.join("used-capabilities")
}

/// Up to where this node's Asterisk and the map agreed.
pub fn settled(data_dir: &Path) -> PathBuf {
    data_dir.join("settled")
}

/// The identity of an edge node, and the addresses of the voters.
pub(crate) fn edge_file(data_dir: &Path) -> PathBuf {
    data_dir.join("edge.json")
}

/// Whether the folder was made by `join --edge`.
pub fn is_edge(data_dir: &Path) -> bool {
    edge_file(data_dir).exists()
}

/// The realm chosen at `init`, until the first node has written it into the map.
pub fn realm_file(data_dir: &Path) -> PathBuf {
    data_dir.join("founding-realm")
}

/// The realm that `init` was given; `None` on a node that did not found the federation.
///
/// # Errors
/// When the file cannot be read.
pub fn founding_realm(data_dir: &Path) -> std::io::Result<Option<String>> {
    match std::fs::read_to_string(realm_file(data_dir)) {
        Ok(text) => Ok(Some(text.trim_end().to_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// What fed-raft needs to know, from the configuration.
#[must_use]
pub fn raft_config(config: &Config) -> fed_raft::Config {
    use std::time::Duration;
    let millis = Duration::from_millis;
    let mut raft = fed_raft::Config::new(cluster_dir(&config.data_dir), config.peer.listen.to_string());
    // Port 0 is known only once it is bound: then fed-raft tells the others what it got.
    raft.advertise = match &config.peer.advertise {
        Some(address) => address.to_string(),
        None if config.peer.listen.port() == 0 => String::new(),
        None => config.peer_advertised().to_string(),
    };
    raft.expect_node = config.node.id.map(fed_core::ids::NodeId);
    raft.heartbeat = millis(config.raft.heartbeat_ms);
    raft.election_min = millis(config.raft.election_min_ms);
    raft.election_max = millis(config.raft.election_max_ms);
    raft.session_ttl = millis(config.raft.session_ttl_ms);
    raft.propose_timeout = millis(config.raft.write_timeout_ms);
    raft.target_voters = config.raft.voters;
    raft.replace_dead_after = Duration::from_secs(config.raft.replace_dead_after_s);
    raft.min_free_bytes = config.disk.min_free_mb << 20;
    raft.snapshot_entries = config.raft.snapshot_entries;
    raft.keep_entries = config.raft.keep_entries;
    raft
}
