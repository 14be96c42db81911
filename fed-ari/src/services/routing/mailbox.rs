//! Sends the voicemail calls of a server without ARI to one that can store them.

use std::io;

use async_trait::async_trait;
use fed_core::{ids::NodeId, kv::StoreError, services::CAPABILITY};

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

/// The nearest live node that has the services.
fn host(session: &Session<'_>) -> Result<Option<NodeId>, StoreError> {
    let (port, silent) = (session.port(), session.router.silent());
    let snapshot = port.local();
    let mut hosts = Vec::new();
    for node in snapshot.view().nodes()? {
        let id = node.value.id;
        let is_live = snapshot.view().session_of(id)?.is_some() && id != port.here() && !silent.contains(&id);
        if is_live && node.value.capabilities.iter().any(|name| name == CAPABILITY) {
            hosts.push(id);
        }
    }
    Ok(hosts.into_iter().min_by_key(|id| port.round_trip(*id)))
}
