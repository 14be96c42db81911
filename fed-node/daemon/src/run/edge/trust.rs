//! Gives an edge the current CA and voters, after it has missed more changes than the cross-certificates cover.
//!
//! As at a join, a token names one member and pins its CA. The edge's own credentials go only to that member, and the
//! token's secret is not sent.

use fed_node_base::config::Config;
use fed_node_base::identity::JoinToken;
use fed_node_base::identity::edge::EdgeIdentity;
use fed_node_base::{Exit, Failure, Outcome};
use futures::FutureExt;
use futures::future::select_ok;
use tokio::time::timeout;

use super::uplink::{ATTEMPT_TIMEOUT, Connection, cause};
use crate::service::edge::wire::ToEdge;

/// Saves what the token's member reports, unless this is a dry run.
///
/// # Errors
/// If the token is another federation's, or its member cannot be reached and verified. Nothing has changed then.
pub async fn renew(config: &Config, token: &JoinToken, is_dry_run: bool) -> Outcome {
    let identity = EdgeIdentity::read(&config.data_dir).map_err(|error| Failure::of(Exit::Usage, &error))?;
    if token.node.cluster != identity.name.cluster {
        let text = "the token is for another federation, as after a restore: empty the data folder and join again";
        return Err(Failure::new(Exit::Refused, text));
    }
    let (connector, member) = (identity.pinned_connector(token)?, token.node.node);
    let addresses = identity.addresses_of(token);
    let attempts = addresses.iter().map(|address| {
        let opened = Connection::open(member, address, connector.clone(), &identity.token);
        let attempt = async move {
            match timeout(ATTEMPT_TIMEOUT, opened).await {
                Ok(Ok((_, first))) => Ok(first),
                Ok(Err(error)) => Err(format!("{address}: {}", cause(&error))),
                Err(_) => Err(format!("{address}: timed out")),
            }
        };
        attempt.boxed()
    });
    let first = select_ok(attempts).await.map(|(first, _)| first).map_err(|why| {
        let text = format!(
            "cannot attach to node {member}, which issued the token ({why}); tried {}. If its client API is elsewhere, \
             first run `fed-node node set-addresses HOST:PORT`",
            addresses.join(", ")
        );
        Failure::new(Exit::Unavailable, text)
    })?;
    match first {
        ToEdge::Welcome(_) | ToEdge::NotLeader(_) if is_dry_run => Ok(()),
        ToEdge::Welcome(core) | ToEdge::NotLeader(core) => identity
            .replace(&core)
            .map_err(|error| Failure::of(Exit::Failed, &error)),
        ToEdge::Removed => Err(Failure::new(
            Exit::Refused,
            "this edge was removed from the federation: empty its data folder to join again",
        )),
        _ => Err(Failure::failed(format!("node {member} sent an unexpected message"))),
    }
}
