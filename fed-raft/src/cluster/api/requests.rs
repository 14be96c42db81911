//! The program's own requests between members, and the setters for hooks.

use std::sync::Arc;
use std::time::Duration;

use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;

use crate::client::ask::{Answerer, AskError, Relay};
use crate::cluster::Cluster;
use crate::cluster::hooks::Hooks;
use crate::membership::audit::Scribe;
use crate::membership::join_policy::Doorkeeper;
use crate::membership::placement::ZoneOf;

/// # Requests between members
///
/// A program can send its own requests over the authenticated peer connections. They bypass the log.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # use std::sync::Arc;
/// # async fn task<M: Machine>(config: Config, machine: M) -> Result<(), Box<dyn std::error::Error>> {
/// let node = Cluster::start_with(config, machine, |_, hooks| {
///     hooks.request_handler = Some(Arc::new(|_from, request| Box::pin(async { Ok(request) })));
/// })
/// .await?;
/// let echo = node.ask(NodeId(1), "ping".into(), Duration::from_secs(1)).await?;
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// Sends a request to another member's [`request_handler`](Hooks::request_handler), and waits for up to `within`.
    ///
    /// # Errors
    /// [`AskError`].
    pub async fn ask(&self, node: NodeId, question: bytes::Bytes, within: Duration) -> Result<bytes::Bytes, AskError> {
        self.node.requests.ask(node, question, within).await
    }
}

/// # Setting hooks late
///
/// Prefer [`start_with`](Self::start_with): until one of these is called, the node runs without the hook. A hook that is
/// already set stays, and a warning is logged.
///
/// ```
/// # use std::time::Duration;
/// # use fed_raft::*;
/// # async fn task<M: Machine>(node: Cluster<M>) -> Result<(), Box<dyn std::error::Error>> {
/// node.spread_over(|state, id| String::from_utf8(state.get(Table(17), &id.0.to_be_bytes()).ok()??).ok());
/// # Ok(()) }
/// ```
impl<M: Machine> Cluster<M> {
    /// Sets [`Hooks::request_handler`].
    pub fn answer_with(&self, answerer: Answerer) {
        self.node.install(Hooks {
            request_handler: Some(answerer),
            ..Hooks::default()
        });
    }

    /// Sets [`Hooks::renewal_handler`].
    pub fn renew_with(&self, renewer: Answerer) {
        self.node.install(Hooks {
            renewal_handler: Some(renewer),
            ..Hooks::default()
        });
    }

    /// Sets [`Hooks::relay`].
    pub fn relay_with(&self, relay: Relay) {
        self.node.install(Hooks {
            relay: Some(relay),
            ..Hooks::default()
        });
    }

    /// Sets [`Hooks::join_policy`].
    pub fn admit_with(&self, doorkeeper: Arc<dyn Doorkeeper>) {
        self.node.install(Hooks {
            join_policy: Some(doorkeeper),
            ..Hooks::default()
        });
    }

    /// Sets [`Hooks::membership_audit`].
    pub fn write_with(&self, scribe: Arc<dyn Scribe>) {
        self.node.install(Hooks {
            membership_audit: Some(scribe),
            ..Hooks::default()
        });
    }

    /// Sets [`Hooks::zone_of`].
    pub fn spread_over(&self, zone_of: ZoneOf) {
        self.node.install(Hooks {
            zone_of: Some(zone_of),
            ..Hooks::default()
        });
    }
}
