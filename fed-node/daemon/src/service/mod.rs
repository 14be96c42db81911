//! The client API, independent of any wire protocol.
//!
//! A listener turns credentials into a [`Caller`] with the [`Authenticator`], calls a method of [`ApiService`] and maps
//! a [`ServiceError`] to its protocol. The methods are in each area's `methods.rs`, and all run through
//! [`auth::enforce`]. Requests and replies are the plain message structs of `fed_proto`.

mod audio_transfer;
pub(crate) mod auth;
mod blocking;
mod call_events;
pub mod cluster;
mod coalesce;
pub(crate) mod console;
pub mod diagnostics;
pub(crate) mod edge;
pub(crate) mod error;
#[cfg(test)]
mod fuzz;
mod holdings;
pub(crate) mod mail;
pub(crate) mod node;
pub(crate) mod placement;
pub mod records;
pub(crate) mod sounds;
pub mod sql;
pub(crate) mod voicemail;

use std::sync::Arc;
use std::time::Duration;

pub use crate::compat::Leave;
pub use crate::features::RULES;
pub use auth::authenticate::{Authenticator, Credentials, Guard};
pub(crate) use auth::caller::Caller;
pub(crate) use auth::enforce::Replies;
pub use auth::join_tokens::check_join_ttl;
pub use auth::limits::Limits;
pub(crate) use auth::rules::METRICS;
pub use auth::rules::rule;
pub use auth::tokens::check_token;
pub(crate) use error::{ErrorKind, ServiceError, ServiceResult};
pub(crate) use node::Asked;
pub use node::{AsteriskSide, Drift, NodeView, Removal};
pub(crate) use records::batch::Batcher;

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
