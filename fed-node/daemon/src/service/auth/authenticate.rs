//! Authenticates credentials and authorizes requests.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fed_core::audit::Actor;
use fed_core::command::Command;
use fed_core::ids::{NodeId, TokenId};
use fed_core::kv::StoreError;
use fed_core::records::{Record, Role, SecretHash, Token};
use fed_node_base::identity::{LocalToken, TokenText, hash_of, same};

use super::caller::{Caller, denied};
use super::limits::Limits;
use super::rules::{is_change, is_list, operation, rule};
use super::sessions::{SESSION_PREFIX, Sessions};
use crate::security::Refusals;
use crate::service::ServiceError;
use crate::service::error::damaged;

/// How often is asked whether the caller may still stay.
pub(crate) const REAUTHORIZE_EVERY: Duration = Duration::from_secs(1);

/// Looks a token up in the map as this node has it: that also works without a quorum.
pub(crate) type LookUp = Box<dyn Fn(&TokenId) -> Result<Option<Record<Token>>, StoreError> + Send + Sync>;

/// What a call shows of whoever makes it.
#[derive(Debug, Clone, Copy)]
pub struct Credentials<'call> {
    /// Its `authorization`.
    pub authorization: Option<&'call str>,
    /// The fingerprint of the certificate of its connection, whose key the other end has.
    pub certificate: Option<[u8; 32]>,
    /// Where it comes from.
    pub source: IpAddr,
}

/// Decides who may come in.
pub struct Authenticator {
    here: NodeId,
    guard: Option<Guard>,
    limits: Arc<Limits>,
    refusals: Arc<Refusals>,
    pub(crate) sessions: Sessions,
}

/// What tokens are held against.
pub struct Guard {
    /// That of whoever may read the data folder.
    pub local: LocalToken,
    /// Those of the map.
    pub look_up: LookUp,
}

impl Authenticator {
    /// A door of this node; without a guard everybody comes in as an administrator.
    #[must_use]
    pub fn new(here: NodeId, guard: Option<Guard>, limits: Arc<Limits>, refusals: Arc<Refusals>) -> Self {
        Self {
            here,
            guard,
            limits,
            refusals,
            sessions: Sessions::default(),
        }
    }

    /// Somebody who came in was refused a part of a call for want of the right to it.
    pub(crate) fn refused_inside(&self, who: &Actor, path: &str) {
        if let Some(text) = self.refusals.worth_logging(who, path) {
            tracing::info!(%who, "{text}");
        }
        self.refused(who, path);
    }

    /// Somebody was refused for want of the right to a call: what would have been a change is noted in the audit log.
    fn refused(&self, who: &Actor, path: &str) {
        self.limits.denied.fetch_add(1, Ordering::Relaxed);
        if is_change(path) {
            self.refusals.tell(who, path.rsplit('/').next().unwrap_or(path));
        }
    }

    /// The map refused a change, in these words.
    pub(crate) fn refused_by_map(&self, who: &Actor, refused: String) {
        self.limits.by_map.fetch_add(1, Ordering::Relaxed);
        self.refusals.tell_by_map(who, &refused);
    }

    /// Whether what a registrar tells has an entry of its own.
    pub(crate) fn registration_is_noted(&self, who: &Actor, command: &Command) -> bool {
        self.refusals.takes_registration(who, command)
    }

    /// Somebody was given digests.
    pub(crate) fn read_digests(&self, who: &Actor) {
        self.refusals.tell_read(who, "digests");
    }

    /// Somebody did what is no change, and is to be found in the audit log all the same.
    pub(crate) fn did(&self, who: &Actor, what: &str) {
        self.refusals.note(who, what.to_owned());
    }

    /// The counters of this door.
    #[must_use]
    pub fn limits(&self) -> &Arc<Limits> {
        &self.limits
    }

    /// Identifies the client. `path` only names the request in the log and the audit log.
    ///
    /// # Errors
    /// If the token is missing, invalid (after a delay), or restricted to another node.
    pub(crate) async fn authenticate(&self, path: &str, shown: Credentials<'_>) -> Result<Caller, ServiceError> {
        let source = shown.source;
        match self.identify(shown) {
            Ok(caller) => Ok(Caller { source, ..caller }),
            Err(Unknown::Nothing) => {
                self.limits.unauthenticated.fetch_add(1, Ordering::Relaxed);
                Err(ServiceError::unauthenticated(
                    "authentication required: pass a token (--token-file, FED_TOKEN_FILE), or run on the node's \
                     host as a user who can read its data folder",
                ))
            }
            Err(Unknown::Half) => {
                self.limits.unauthenticated.fetch_add(1, Ordering::Relaxed);
                Err(ServiceError::unauthenticated(
                    "this token requires its client certificate: pass the whole output of `fed-node token create` \
                     to --token-file, or create a token with --without-certificate",
                ))
            }
            Err(Unknown::Wrong) => {
                self.limits.unauthenticated.fetch_add(1, Ordering::Relaxed);
                if let Some(text) = self.refusals.guess_worth_logging(source) {
                    tracing::info!(%source, path, "{text}");
                }
                self.limits.slow_down(source).await?;
                // Not whether its id, its secret or its time was wrong: there is nothing to learn by guessing.
                Err(ServiceError::unauthenticated(
                    "this token is unknown, was revoked or has expired: ask an administrator for another (`fed-node \
                     token create`)",
                ))
            }
            Err(Unknown::Elsewhere(id, node)) => {
                let who = Actor::Token(id);
                self.limits.spend(&who, 1)?;
                self.refused(&who, path);
                Err(ServiceError::permission_denied(format!(
                    "this token is valid only at node {node}, this is node {}",
                    self.here
                )))
            }
            Err(Unknown::Failed(error)) => Err(damaged(&error)),
        }
    }

    /// Checks the caller's role and limits for one request to `path`. The returned caller holds the request's permits.
    ///
    /// # Errors
    /// If the role is insufficient, no rule covers `path`, or the caller has exceeded a limit.
    pub(crate) fn authorize(&self, caller: &Caller, path: &str) -> Result<Caller, ServiceError> {
        let (mut caller, source) = (caller.clone(), caller.source);
        // Charge first, so that denied requests count against the rate limit too.
        caller.spends(1)?;
        let checked = match rule(path) {
            Some(least) if caller.role.holds(least) => Ok(()),
            Some(least) => Err(denied(caller.role, least, path.rsplit('/').next().unwrap_or(path))),
            None => Err(ServiceError::permission_denied(
                "access denied: there is no rule for this operation",
            )),
        };
        if let Err(status) = checked {
            if let Some(text) = self.refusals.worth_logging(&caller.who, path) {
                tracing::info!(who = %caller.who, role = %caller.role, %source, "{text}");
            }
            self.refused(&caller.who, path);
            return Err(status);
        }
        caller.authorized_for = operation(path).map(|(name, _)| name);
        caller.permit = self.limits.begin(&caller.who)?;
        if is_list(path) {
            caller.list = self.limits.begin_list(&caller.who)?;
        }
        Ok(caller)
    }

    fn identify(&self, shown: Credentials<'_>) -> Result<Caller, Unknown> {
        let bearer = shown.authorization.and_then(|text| text.strip_prefix("Bearer "));
        if let Some(token) = bearer.filter(|token| token.starts_with(SESSION_PREFIX)) {
            let caller = self.sessions.caller(&hash_of(token.as_bytes()), now_unix());
            return caller.filter(|caller| self.may_stay(caller)).ok_or(Unknown::Wrong);
        }
        let Some(guard) = &self.guard else {
            return Ok(self.caller(Actor::Anyone, Role::Admin, None));
        };
        let certificate = shown.certificate;
        let text = shown.authorization.ok_or(Unknown::Nothing)?;
        let text = text.strip_prefix("Bearer ").ok_or(Unknown::Wrong)?;
        let shown = TokenText::parse(text).ok_or(Unknown::Wrong)?;
        let (local, bound) = (LocalToken::is_named(&shown.id), TokenText::is_bound(&shown.id));
        if (local || bound) && certificate.is_none() {
            return Err(Unknown::Half);
        }
        if local {
            let right = guard.local.is(&shown.secret, certificate);
            return if right {
                Ok(self.caller(Actor::Local, Role::Admin, None))
            } else {
                Err(Unknown::Wrong)
            };
        }
        let found = (guard.look_up)(&shown.id).map_err(Unknown::Failed)?;
        // One that is not there takes as long as one that is.
        let hash = found
            .as_ref()
            .map_or(SecretHash([0; 32]), |found| found.value.secret_hash);
        let right = same(&hash, &shown.secret.hash(certificate.filter(|_| bound)));
        let Some(found) = found.filter(|found| right && opens(&found.value, now_unix())) else {
            return Err(Unknown::Wrong);
        };
        if let Some(node) = found
            .value
            .node
            .filter(|node| *node != self.here && found.value.role != Role::Node)
        {
            return Err(Unknown::Elsewhere(shown.id, node));
        }
        let mut caller = self.caller(Actor::Token(shown.id), found.value.role, Some(found.modified));
        (caller.node, caller.expires_at_unix) = (found.value.node, found.value.expires_at_unix);
        Ok(caller)
    }

    pub(super) fn caller(&self, who: Actor, role: Role, token_at: Option<fed_core::ids::Revision>) -> Caller {
        Caller {
            who,
            role,
            node: None,
            token_at,
            expires_at_unix: u64::MAX,
            limits: self.limits.clone(),
            source: Ipv4Addr::UNSPECIFIED.into(),
            session: None,
            authorized_for: None,
            request_id: None,
            permit: None,
            list: None,
            upload: None,
        }
    }

    /// Whether somebody who came in may stay: asked now and then by what lasts long.
    #[must_use]
    pub fn may_stay(&self, caller: &Caller) -> bool {
        if caller
            .session
            .is_some_and(|hash| self.sessions.caller(&hash, now_unix()).is_none())
        {
            return false;
        }
        let (Some(guard), Actor::Token(id)) = (&self.guard, &caller.who) else {
            return true;
        };
        let found = (guard.look_up)(id).ok().flatten();
        caller.expires_at_unix > now_unix() && found.is_some_and(|found| Some(found.modified) == caller.token_at)
    }
}

enum Unknown {
    Nothing,
    /// A token without the certificate that it is bound to.
    Half,
    Wrong,
    Elsewhere(TokenId, NodeId),
    Failed(StoreError),
}

/// Whether a token opens the client API. A single-use token is for joining; a node's must name an edge node.
fn opens(token: &Token, now_unix: u64) -> bool {
    token.expires_at_unix > now_unix && !token.one_use && (token.role != Role::Node || token.node.is_some())
}

/// Seconds since 1970 by this machine's clock.
pub(crate) fn now_unix() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

/// The end of a stream whose caller may no longer stay.
pub(crate) fn token_revoked() -> ServiceError {
    ServiceError::unauthenticated("the token of this stream was revoked or has expired")
}

#[cfg(test)]
#[path = "authenticate_tests.rs"]
mod tests;
