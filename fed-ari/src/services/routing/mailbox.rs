//! Sends the voicemail calls of an edge node or a server without ARI to one that can store them.

use std::io;

use async_trait::async_trait;
use fed_core::{edge::is_edge, ids::NodeId, kv::StoreError, records::NodeState, services::CAPABILITY};

use crate::router::{Handler, Session};

/// Parameter: the extension of `fed-voicemail`.
pub(super) struct SendToHost;

#[async_trait]
impl Handler for SendToHost {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let Some(node) = host(session).map_err(io::Error::other)? else {
            return Ok(());
        };
        let argument = format!("{}~{}", session.parameter(0), session.argument());
        session.send_to(node, "fed-voicemail", &argument).await
    }
}

/// The nearest live member that has the services, if possible undrained.
fn host(session: &Session<'_>) -> Result<Option<NodeId>, StoreError> {
    let (port, silent) = (session.port(), session.router.silent());
    let snapshot = port.local();
    if snapshot.stale {
        return Ok(None);
    }
    let mut hosts = Vec::new();
    for node in snapshot.view().nodes()? {
        let id = node.value.id;
        let is_live = snapshot.view().session_of(id)?.is_some() && id != port.here() && !silent.contains(&id);
        if is_live && !is_edge(&node.value) && node.value.capabilities.iter().any(|name| name == CAPABILITY) {
            hosts.push((node.value.state != NodeState::Up, port.round_trip(id), id));
        }
    }
    Ok(hosts.into_iter().min().map(|(.., id)| id))
}
