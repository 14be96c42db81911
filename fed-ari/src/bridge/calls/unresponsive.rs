//! Reroutes calls to a server that does not answer SIP although its fed-node is alive, as behind a firewall or a
//! partition. Asterisk would otherwise leave the caller in silence for half a minute.

use std::{sync::Arc, time::Duration};

use fed_core::ids::NodeId;
use tokio::task::JoinSet;

use super::legs;
use crate::{
    client::{AriClient, AriError},
    port::MapPort,
    router::Router,
    sip,
};

/// After so long most phones ring; a call that was not heard of by then is worth a question.
const RINGING: Duration = Duration::from_secs(1);

/// Calls to the same node within this time are looked at once.
const TOGETHER: Duration = Duration::from_millis(200);

/// The question is asked so often before nobody is there, and so long is each answer waited for.
const TRIES: usize = 4;
const ANSWER: Duration = Duration::from_millis(500);

/// Between two questions to a server that did not answer, until it does.
const PAUSE: Duration = Duration::from_secs(1);

/// Looks after the calls that this node sends to others, until dropped.
pub(crate) async fn watch(client: AriClient, port: Arc<dyn MapPort>, router: Arc<Router>) {
    // Whoever looked before was dropped with the last link.
    router.forget_silent();
    let mut looks = JoinSet::new();
    loop {
        for node in router.sent_beyond().await {
            let (client, port, router) = (client.clone(), Arc::clone(&port), Arc::clone(&router));
            looks.spawn(async move {
                if let Err(error) = look(&client, &*port, &router, node).await {
                    tracing::debug!(%node, %error, "calls to a node could not be looked at");
                }
            });
        }
        // The calls of a moment are looked at together.
        tokio::time::sleep(TOGETHER).await;
        while looks.try_join_next().is_some() {}
    }
}

/// Takes back the calls to a node that are silent because its Asterisk is, and has no further call sent there until it answers.
async fn look(client: &AriClient, port: &dyn MapPort, router: &Router, node: NodeId) -> Result<(), AriError> {
    tokio::time::sleep(RINGING).await;
    if legs::silent(client, router, node).await?.is_empty() {
        return Ok(());
    }
    let known = router.silent().contains(&node);
    if !known && sip::node_answers(port, node, TRIES, ANSWER).await {
        return Ok(());
    }
    let is_news = router.set_silent(node, true);
    if is_news {
        tracing::warn!(%node, "the Asterisk of another node does not answer SIP: no call is sent there until it does; `fed-node doctor` says more");
    }
    let taken = take_back(client, router, node).await;
    // Whoever found out looks until it is heard.
    if is_news {
        while !sip::node_answers(port, node, TRIES, ANSWER).await {
            tokio::time::sleep(PAUSE).await;
        }
        router.set_silent(node, false);
        tracing::info!(%node, "the Asterisk of another node answers SIP again");
    }
    taken
}

/// The ones too that were sent meanwhile.
async fn take_back(client: &AriClient, router: &Router, node: NodeId) -> Result<(), AriError> {
    for leg in legs::silent(client, router, node).await? {
        legs::take_back(client, router, &leg).await?;
    }
    Ok(())
}
