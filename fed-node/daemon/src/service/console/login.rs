//! Issues login codes and exchanges them for sessions.

use std::net::IpAddr;
use std::sync::atomic::Ordering;

use fed_core::records::Role;
use fed_proto::client as pb;

use crate::service::auth::authenticate::now_unix;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

impl ApiService {
    pub(crate) async fn create_login(
        &self,
        caller: &Caller,
        request: pb::CreateLoginRequest,
    ) -> ServiceResult<pb::CreateLoginReply> {
        let run = async {
            // It could otherwise renew itself forever.
            if caller.session.is_some() {
                return Err(ServiceError::permission_denied(
                    "a console session cannot create login links",
                ));
            }
            let role = match Role::named(&request.role) {
                None if request.role.is_empty() => caller.role,
                Some(role @ (Role::Reader | Role::Operator | Role::Admin)) => role,
                _ => return Err(ServiceError::invalid_argument("role must be reader, operator or admin")),
            };
            caller.needs(role, "this login link")?;
            let url = self.0.http_url.get().cloned().ok_or_else(|| {
                ServiceError::failed_precondition(
                    "this node serves no web console: set http.listen to a free address and restart the node",
                )
            })?;
            let (code, expires_at_unix) = self.0.door.sessions.issue(caller, role, now_unix());
            Ok(pb::CreateLoginReply {
                url,
                code,
                role: role.to_string(),
                expires_at_unix,
            })
        };
        self.call(caller, "CreateLogin", run).await
    }

    /// Uses up a login code. Returns the token and the role of the new session.
    pub(crate) async fn log_in(&self, code: &str, source: IpAddr) -> ServiceResult<(String, Role)> {
        let auth = &self.0.door;
        let session = auth.sessions.redeem(code, now_unix());
        let Some((token, caller)) = session.filter(|(_, caller)| auth.may_stay(caller)) else {
            auth.limits().unauthenticated.fetch_add(1, Ordering::Relaxed);
            auth.limits().slow_down(source).await?;
            return Err(ServiceError::unauthenticated(
                "this login link was already used or has expired",
            ));
        };
        // A reader must not be able to push entries out of the bounded audit log.
        if caller.role.holds(Role::Operator) {
            auth.did(&caller.who, &format!("console login as {} from {source}", caller.role));
        }
        Ok((token, caller.role))
    }

    pub(crate) fn log_out(&self, token: &str) {
        self.0.door.sessions.end(token);
    }
}
