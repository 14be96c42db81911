//! Remembers that this node is no longer a member.
//!
//! A node that cannot reach the others must serve from its replica, or emergency calls would fail. So only its own
//! `leave`, or the refusal of a member whose certificate it has verified, counts as a removal. Without this record, a
//! later start would provision Asterisk and register the trunks again, until a member answers once more.

use std::path::{Path, PathBuf};

use fed_ari::bridge::Bridge;
use fed_node_base::codes::Code;
use fed_node_base::config::Config;
use fed_node_base::identity::folder;
use fed_node_base::{Exit, Failure, datadir};
use fed_raft::security::NodeName;

use super::{asterisk, node, not_started, service_manager};

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("removed")
}

pub(super) fn record(data_dir: &Path, name: NodeName) {
    if let Err(error) = folder::write(&file(data_dir), &format!("{name}\n")) {
        tracing::warn!(%error, "failed to record the removal: do not start this node again");
    }
}

/// The folder's node, if it was removed. The record does not apply to a node that has joined or recovered there since.
pub(super) fn recorded(data_dir: &Path) -> Option<NodeName> {
    let removed: NodeName = folder::read(&file(data_dir)).ok()?.trim().parse().ok()?;
    let identity = fed_raft::inspect(&datadir::cluster_dir(data_dir)).ok()??;
    (identity.name() == removed).then_some(removed)
}

/// Finishes the cleanup of Asterisk unless `deadline` comes first, and returns why the node does not start.
pub(super) async fn finish(config: &Config, name: NodeName, deadline: impl Future) -> Failure {
    service_manager::ready("removed from the federation; cleaning up Asterisk");
    match node::ari_client(config) {
        Ok(Some(client)) => {
            let owner = asterisk::owner(name);
            tokio::select! {
                () = asterisk::withdraw(Bridge::withdraw_from(&client, &owner)) => {}
                _ = service_manager::tidying() => {}
                _ = deadline => {}
            }
        }
        Ok(None) => {}
        Err(error) => return not_started(&error),
    }
    service_manager::stopping();
    let text = format!(
        "node {} was removed from the cluster: empty its data folder and join again (recorded in {})",
        name.node,
        file(&config.data_dir).display()
    );
    Failure::new(Exit::Refused, text).coded(Code::NodeRemoved)
}
