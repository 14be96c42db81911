//! Passes a registration from its former owner to the current one.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{sync::Arc, time::Duration};

use fed_core::records::NodeState;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    health::registration,
    line::{Line, object_name},
};
use crate::{
    ami::Action,
    runtime::{Services, peers::PeerError},
};

const REFRESH: PeerRequest<String, ()> = PeerRequest::new("trunk-refresh", Senders::Members);
const STATUS: PeerRequest<String, String> = PeerRequest::new("trunk-registration", Senders::Members);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a drained node stays registered for its successor. Older versions of Asterisk delay a REGISTER by 10 s.
const OVERLAP: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(100);

fn is_draining(services: &Services) -> bool {
    let node = services.port.local().view().node(services.port.here());
    matches!(node, Ok(Some(node)) if node.value.state == NodeState::Draining)
}

/// At a drained node, waits until the provider has answered the new owners of `leaving`, so that it always has a contact.
/// Returns the trunks that it accepted.
pub(super) async fn overlap(services: &Services, leaving: impl Iterator<Item = &Line>) -> Vec<String> {
    if !is_draining(services) {
        return Vec::new();
    }
    let accepted = async |line: &Line| loop {
        let status = services.peers.ask(line.owner?, STATUS, &line.id, PEER_TIMEOUT);
        match status.await.as_deref() {
            Ok("registered") => return Some(line.id.clone()),
            Ok("rejected") | Err(PeerError::Unsupported) => return None,
            _ => sleep(POLL).await,
        }
    };
    let results = join_all(Vec::from_iter(leaving.map(|line| timeout(OVERLAP, accepted(line))))).await;
    results.into_iter().flatten().flatten().collect()
}

/// Has the owners of trunks register again after this node has unregistered. It may have displaced them at the provider
/// while it was cut off, or the provider may have refused a second contact.
pub(super) async fn notify_owners(services: &Services, unregistered: &[String]) {
    let mut requests = Vec::new();
    for trunk in unregistered {
        if let Ok(Some(line)) = Line::find(&*services.port, trunk)
            && let Some(owner) = line.owner.filter(|_| !line.registers)
            // Without an overlap, a drained node unregisters before its successor registers.
            && (line.trunk.overlap || !is_draining(services))
        {
            requests.push(services.peers.ask(owner, REFRESH, trunk, PEER_TIMEOUT));
        }
    }
    for error in join_all(requests).await.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "failed to have the owner of a trunk register again");
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(REFRESH, move |_, trunk: String| {
        let (ami, register) = (
            shared.ami(),
            Action::new("PJSIPRegister").with("Registration", object_name(&trunk)),
        );
        async move {
            let sent = ami.ok_or("AMI is not connected")?.send(register).await;
            sent.map(drop).map_err(|why| why.to_string())
        }
    });
    let shared = Arc::clone(services);
    services.peers.handle(STATUS, move |_, trunk: String| {
        let ami = shared.ami();
        async move {
            let status = registration(&ami.ok_or("AMI is not connected")?, &trunk).await;
            status.map_err(|why| why.to_string())
        }
    });
}
