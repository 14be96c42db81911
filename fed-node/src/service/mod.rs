//! The client API of a node over gRPC: everything the command line does, typed (`proto/federation.proto`).
//!
//! Data flows one way: [`records::convert`] checks what comes in, [`records::write`] makes commands, [`records::reserved`] looks who has a name already, [`records::read`] answers from one snapshot,
//! [`error`] turns refusals and outages into distinct codes, [`crate::server::grpc::federation`] ties them to the cluster, of which [`node`] is what it needs. Before all of them is the [`crate::server::grpc::middleware`]:
//! [`auth::authenticate`] decides by [`auth::rules`] who comes in, [`auth::limits`] how often and, with [`auth::permits`], how much at once; [`crate::security::audit::refusals`] tell of those who may not, [`records::audit_trail`] of what the map does not write down by itself; [`records::merge`] has changes that come together, in one call or in a [`records::batch`], go into the log as one; [`crate::server::grpc::reauthorize`] ends answers whose caller may no longer have them; [`coalesce`] asks the other members once for all who want to know the same, and what takes long is done one after the other ([`blocking`]).

pub(crate) mod auth;
mod blocking;
pub(crate) mod cluster;
mod coalesce;
pub(crate) mod diagnostics;
pub(crate) mod error;
#[cfg(test)]
mod fuzz;
pub(crate) mod node;
pub(crate) mod records;

use std::sync::Arc;
use std::time::Duration;

pub use auth::authenticate::{Authenticator, Credentials, Guard};
pub(crate) use auth::caller::Caller;
pub(crate) use auth::enforce::Replies;
pub(crate) use auth::join_tokens::check_join_ttl;
pub use auth::limits::Limits;
pub(crate) use auth::rules::METRICS;
pub use auth::rules::{RULES, rule};
pub(crate) use auth::tokens::check_token;
pub(crate) use error::{ErrorKind, ServiceError, ServiceResult};
pub(crate) use node::Asked;
pub use node::{AsteriskSide, Drift, NodeView, Removal};
pub(crate) use records::batch::Batcher;
pub use records::convert::BadRequest;
pub(crate) use records::settings::check_realm;

/// Longest time that a call takes until its answer begins: a comparison asks an Asterisk for every object, five times 10,000 of them where there are so many
/// devices.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(300);

/// The service; one for all connections.
#[derive(Clone)]
pub struct ApiService(pub(crate) Arc<NodeView>);

impl ApiService {
    /// A service for this node.
    #[must_use]
    pub fn new(node: NodeView) -> Self {
        Self(Arc::new(node))
    }

    /// Has what the programs of other members ask answered from now on.
    pub fn answer_members(&self) {
        cluster::peers::answer_members(&self.0);
    }
}
