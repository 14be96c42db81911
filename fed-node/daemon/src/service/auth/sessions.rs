//! Login codes and sessions of the web console. They exist only in this node's memory, as hashes.

use data_encoding::BASE64URL_NOPAD;
use fed_core::records::{Role, SecretHash};
use fed_node_base::identity::{hash_of, same};
use parking_lot::Mutex;

use super::caller::Caller;

/// Distinguishes a session from the tokens in the map.
pub(super) const SESSION_PREFIX: &str = "fed1s.";

const CODE_LIFETIME_S: u64 = 15 * 60;
const SESSION_LIFETIME_S: u64 = 12 * 3600;
/// The most codes and sessions of one actor. Another evicts that actor's oldest.
const PER_ACTOR: usize = 64;

#[derive(Default)]
pub(crate) struct Sessions(Mutex<Vec<Grant>>);

/// A session if `caller.session` is set, otherwise a login code.
struct Grant {
    hash: SecretHash,
    caller: Caller,
    expires_at_unix: u64,
}

impl Grant {
    fn matches(&self, hash: &SecretHash, now_unix: u64) -> bool {
        same(&self.hash, hash) && self.expires_at_unix > now_unix
    }
}

impl Sessions {
    /// Returns a login code for `issuer` in `role`, and its expiry.
    pub(crate) fn issue(&self, issuer: &Caller, role: Role, now_unix: u64) -> (String, u64) {
        let (code, hash) = new_secret("");
        let expires_at_unix = issuer.expires_at_unix.min(now_unix + CODE_LIFETIME_S);
        let caller = Caller {
            role,
            ..between_requests(issuer)
        };
        let mut grants = self.0.lock();
        grants.retain(|grant| grant.expires_at_unix > now_unix);
        let is_own = |grant: &Grant| grant.caller.who == issuer.who;
        if grants.iter().filter(|grant| is_own(grant)).count() >= PER_ACTOR
            && let Some(oldest) = grants.iter().position(is_own)
        {
            grants.remove(oldest);
        }
        grants.push(Grant {
            hash,
            caller,
            expires_at_unix,
        });
        (code, expires_at_unix)
    }

    /// Returns the token of a session in the caller's name, for a child process. The node must [end](Self::end) it.
    pub(crate) fn delegate(&self, caller: &Caller, expires_at_unix: u64) -> String {
        let (token, hash) = new_secret(SESSION_PREFIX);
        let caller = Caller {
            session: Some(hash),
            ..between_requests(caller)
        };
        self.0.lock().push(Grant {
            hash,
            caller,
            expires_at_unix,
        });
        token
    }

    /// Replaces a login code with a session, and returns the session's token.
    pub(crate) fn redeem(&self, code: &str, now_unix: u64) -> Option<(String, Caller)> {
        let code = hash_of(code.as_bytes());
        let mut grants = self.0.lock();
        let grant = grants
            .iter_mut()
            .find(|grant| grant.caller.session.is_none() && grant.matches(&code, now_unix))?;
        let (token, hash) = new_secret(SESSION_PREFIX);
        grant.hash = hash;
        grant.caller.session = Some(hash);
        grant.expires_at_unix = now_unix + SESSION_LIFETIME_S;
        Some((token, grant.caller.clone()))
    }

    /// The caller of the open session whose token has this hash.
    pub(super) fn caller(&self, hash: &SecretHash, now_unix: u64) -> Option<Caller> {
        let grants = self.0.lock();
        let grant = grants
            .iter()
            .find(|grant| grant.caller.session.is_some() && grant.matches(hash, now_unix))?;
        Some(grant.caller.clone())
    }

    pub(crate) fn end(&self, token: &str) {
        let hash = hash_of(token.as_bytes());
        self.0.lock().retain(|grant| !same(&grant.hash, &hash));
    }
}

/// The caller without what belongs to one request.
fn between_requests(caller: &Caller) -> Caller {
    Caller {
        session: None,
        request_id: None,
        authorized_for: None,
        permit: None,
        list: None,
        ..caller.clone()
    }
}

fn new_secret(prefix: &str) -> (String, SecretHash) {
    let text = format!("{prefix}{}", BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>()));
    let hash = hash_of(text.as_bytes());
    (text, hash)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fed_core::audit::Actor;
    use fed_core::ids::NodeId;

    use super::*;
    use crate::security::Refusals;
    use crate::service::{Authenticator, Limits};

    fn issue(sessions: &Sessions, who: Actor) -> String {
        let auth = Authenticator::new(
            NodeId(1),
            None,
            Arc::new(Limits::new(0, 0)),
            Arc::new(Refusals::channel().0),
        );
        sessions.issue(&auth.caller(who, Role::Admin, None), Role::Reader, 0).0
    }

    #[test]
    fn codes_and_sessions_expire_and_are_not_interchangeable() {
        let sessions = Sessions::default();
        let role = |token: &str, now| {
            sessions
                .caller(&hash_of(token.as_bytes()), now)
                .map(|caller| caller.role)
        };
        let code = issue(&sessions, Actor::Local);
        assert_eq!(role(&code, 0), None);
        assert!(sessions.redeem(&code, CODE_LIFETIME_S).is_none());
        let (token, _) = sessions.redeem(&code, 0).unwrap();
        assert!(sessions.redeem(&code, 0).is_none() && sessions.redeem(&token, 0).is_none());
        assert_eq!(role(&token, SESSION_LIFETIME_S - 1), Some(Role::Reader));
        assert_eq!(role(&token, SESSION_LIFETIME_S), None);
    }

    #[test]
    fn an_actor_evicts_only_its_own_oldest_code() {
        let sessions = Sessions::default();
        let other = issue(&sessions, Actor::Local);
        let codes: Vec<_> = (0..=PER_ACTOR).map(|_| issue(&sessions, Actor::Anyone)).collect();
        let valid = [&other, &codes[0], &codes[1]].map(|code| sessions.redeem(code, 0).is_some());
        assert_eq!(valid, [true, false, true]);
    }
}
