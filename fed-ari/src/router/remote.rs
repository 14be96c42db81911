//! Sends a call over the trunk to a service at another node; see `fed-remote` in the dialplan.
//!
//! The target, `context/argument/user`, does not fit into the request URI and travels in a header. The capability in
//! the URI is made with a key derived from the target, so it is valid for that target alone and for no device.

use std::io;

use async_trait::async_trait;
use fed_core::{
    capability::{self, Claims, Path, Spent},
    ids::{DeviceId, NodeId},
};

use super::{Handler, Router, Session, decide::CAPABILITY_SLACK_S, unix_s};
use crate::{render::trunk, trunk_encryption::destination};

/// Precedes the capability. `fed-trunk` recognizes a service call by it.
const MARK: &str = "0~";
const LONGEST_ARGUMENT: usize = 200;

impl Router {
    fn service_key(&self, target: &str) -> io::Result<[u8; 32]> {
        let key = self.port.local().view().capability_key().map_err(io::Error::other)?;
        let key = key.ok_or_else(|| io::Error::other("the setting capability_key is missing"))?;
        Ok(capability::service_key(&key, target))
    }

    /// The dial string for `target` at `node`, to be dialled within `delay_s`.
    pub(crate) async fn service_leg(&self, node: NodeId, target: &str, delay_s: u32) -> io::Result<String> {
        let snapshot = self.port.local();
        let record = snapshot.view().node(node).map_err(io::Error::other)?;
        let record = record.ok_or_else(|| io::Error::other(format!("node {node} does not exist")))?;
        let address = destination(&snapshot.view(), &record.value.sip_address).map_err(io::Error::other)?;
        let claims = Claims {
            device: DeviceId::new("s").expect("the constant is a valid id"),
            path: Path::default().then(self.port.here()),
            expires_unix_s: self.unix_s_at(node).saturating_add(delay_s + CAPABILITY_SLACK_S),
            nonce: self.next_nonce(),
            hops: 1,
        };
        let token = capability::mint(&self.service_key(target)?, node, &claims);
        let mut leg = format!("PJSIP/{}/sip:{MARK}{token}@{address}", trunk(node));
        self.resolver.rewrite(&mut leg).await;
        Ok(leg)
    }

    /// Waits until a service call has crossed a trunk of this node.
    pub(crate) async fn service_crossed(&self) {
        self.crossed.notified().await;
    }
}

impl Session<'_> {
    /// Prepares `Gosub(fed-remote,s,1)`, which takes the call to `context,here,1` at `node` with `argument` in
    /// `FED_ARG`. The argument has up to 200 of `0-9A-Za-z+*#._~-`.
    pub async fn send_to(&mut self, node: NodeId, context: &str, argument: &str) -> io::Result<()> {
        let plain = argument
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+*#._~-".contains(c));
        if !plain || argument.len() > LONGEST_ARGUMENT {
            return Err(io::Error::other(format!("invalid service argument {argument:?}")));
        }
        let router = self.router;
        let target = format!(
            "{context}/{argument}/{}",
            self.user().map(String::from).unwrap_or_default()
        );
        let mut leg = String::new();
        if node != router.port.here() {
            leg = router.service_leg(node, &target, 0).await?;
            router.beyond.note(node, trunk(node));
            router.crossed.notify_one();
        }
        self.set("FED_REMOTE_LEG", &leg).await?;
        self.set("FED_REMOTE", &target).await
    }
}

/// Verifies and spends the capability of an arriving call. Parameters: the extension and the target.
pub(super) struct Arrival;

#[async_trait]
impl Handler for Arrival {
    fn is_privileged(&self) -> bool {
        false
    }

    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let (router, now) = (session.router, unix_s());
        let token = session.parameter(0).strip_prefix(MARK).unwrap_or_default();
        let target = [1, 2, 3].map(|index| session.parameter(index)).join("/");
        let verified = capability::verify(&router.service_key(&target)?, router.port.here(), token, now)
            .and_then(|claims| router.used.lock().check(&claims, now).map(|()| Spent::of(&claims)));
        match (verified, &router.list) {
            (Ok(spent), Some(list)) => list.note(spent).done().await,
            (Ok(_), None) => {}
            (Err(why), _) => {
                tracing::warn!(service = ?target, %why, "incoming trunk call refused");
                return Ok(());
            }
        }
        router.crossed.notify_one();
        session.set("FED_SERVICE", &target).await
    }
}

/// Reports whether a leg ended because its server failed. Parameter: the trunk's endpoint.
pub(super) struct Lost;

#[async_trait]
impl Handler for Lost {
    fn is_privileged(&self) -> bool {
        false
    }

    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let lost = session
            .router
            .silent()
            .into_iter()
            .any(|node| trunk(node) == session.parameter(0));
        session.set("FED_LOST", if lost { "1" } else { "" }).await
    }
}
