//! Reroutes calls to a node whose session has ended. Their callers would otherwise wait for the ring timeout.

use std::{collections::HashSet, sync::Arc, time::Duration};

use fed_core::ids::NodeId;

use super::legs;
use crate::{client::AriClient, port::MapPort, router::Router};

/// Pauses before each look for such calls: some were decided just before the end of the node was known. A leg is taken back that two
/// looks found silent, since one that was only just dialled hears something within milliseconds where the other Asterisk lives.
const LOOKS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(400),
];

/// Takes back the legs to a node whose session has ended and from which nothing was heard: the dialplan asks again. What rings or talks
/// there goes on, for it may be its fed-node alone that died.
pub(crate) async fn take_back(client: AriClient, port: Arc<dyn MapPort>, router: Arc<Router>, node: NodeId) {
    let mut silent: HashSet<String> = HashSet::new();
    for pause in LOOKS {
        tokio::time::sleep(pause).await;
        if !matches!(port.local().view().session_of(node), Ok(None)) {
            return;
        }
        let found = match legs::silent(&client, &router, node).await {
            Ok(found) => found,
            Err(error) => {
                tracing::debug!(%node, %error, "calls to a node that died could not be looked for");
                continue;
            }
        };
        for leg in found.into_iter().filter(|leg| !silent.insert(leg.id.clone())) {
            match legs::take_back(&client, &router, &leg).await {
                Ok(()) => tracing::debug!(%node, leg = leg.id, "a call to a node that died was taken back"),
                Err(error) => {
                    tracing::debug!(%node, leg = leg.id, %error, "a call to a node that died could not be taken back")
                }
            }
        }
    }
}
