//! The authenticated client of a request.

use std::net::IpAddr;
use std::sync::Arc;

use fed_core::audit::Actor;
use fed_core::ids::{NodeId, Revision};
use fed_core::records::{Role, SecretHash};

use super::limits::Limits;
use super::permits::Permit;
use super::request_id::RequestId;
use crate::service::ServiceError;

/// Somebody who was let in.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Who.
    pub who: Actor,
    /// What they may do.
    pub role: Role,
    /// The only node at which it holds, where there is one.
    pub node: Option<NodeId>,
    /// The revision that made the token; none where there is no token in the map.
    pub(crate) token_at: Option<Revision>,
    /// Seconds since 1970 after which the token is refused.
    pub(crate) expires_at_unix: u64,
    /// The hash of the console session's token, if the client presented one.
    pub(crate) session: Option<SecretHash>,
    /// The client's address, for the log.
    pub(crate) source: IpAddr,
    /// The operation that this request has already been charged and authorized for.
    pub(crate) authorized_for: Option<&'static str>,
    /// Set if the client may send this write again.
    pub(crate) request_id: Option<RequestId>,
    pub(crate) limits: Arc<Limits>,
    /// Held for as long as anything of the call is left; none where nobody counts.
    pub(crate) permit: Option<Arc<Permit>>,
    /// The same, of a call that is answered with a list.
    pub(crate) list: Option<Arc<Permit>>,
    /// The same, of a call that uploads a file.
    pub(crate) upload: Option<Arc<tokio::sync::OwnedSemaphorePermit>>,
}

impl Caller {
    /// # Errors
    /// When this role does not hold `least`.
    pub(crate) fn needs(&self, least: Role, what: &str) -> Result<(), ServiceError> {
        if self.role.holds(least) {
            return Ok(());
        }
        Err(denied(self.role, least, what))
    }

    /// Takes `cost` calls of those that this caller may make.
    ///
    /// # Errors
    /// When there are none left: after which time to come again.
    pub(crate) fn spends(&self, cost: u32) -> Result<(), ServiceError> {
        self.limits.spend(&self.who, cost)
    }
}

/// The role does not suffice.
pub(crate) fn denied(role: Role, least: Role, what: &str) -> ServiceError {
    ServiceError::permission_denied(format!(
        "{what} needs the role {least}, this token has the role {role}: ask an administrator for a token (`fed-node token create --role {least}`)"
    ))
}
