//! Handlers of integrators, which their dialplan reaches through `fed-session` and `fed-query`.
//!
//! Those call `agi://HOST/service/NAME/USER/ARGUMENT/PARAMETER...`.

use std::{io, sync::Arc};

use async_trait::async_trait;
use fed_core::ids::{DeviceId, NodeId, UserId};

use super::{AgiReply, Result, Router, channel::Channel, talk::Talk};
use crate::port::MapPort;

pub(super) const PREFIX: &str = "service/";

/// Serves the sessions of one service.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// The dialplan continues when this returns.
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()>;

    /// Whether the client must first prove that it is this node's Asterisk, which costs an ARI request. Only a handler
    /// that changes and grants nothing may go without.
    fn is_privileged(&self) -> bool {
        true
    }
}

impl Router {
    /// Lets the dialplan reach `handler` with `Gosub(fed-session,s,1(NAME,...))` or `fed-query`.
    pub fn register(&self, name: &'static str, handler: Arc<dyn Handler>) {
        self.handlers.registered.lock().insert(name, handler);
    }
}

pub(super) fn registered(router: &Router, script: &str) -> Option<Arc<dyn Handler>> {
    let name = script.strip_prefix(PREFIX)?.split('/').next()?;
    router.handlers.registered.lock().get(name).cloned()
}

pub(super) async fn run(router: &Router, handler: &dyn Handler, mut talk: Talk) -> Result {
    let _permit = router.permit(talk.segment(1))?;
    if handler.is_privileged() {
        router.authenticate(&mut talk).await?;
    }
    Ok(handler.handle(&mut Session { router, talk }).await?)
}

/// One channel's session. A method fails when the caller has hung up or the connection is broken.
pub struct Session<'a> {
    router: &'a Router,
    talk: Talk,
}

impl Session<'_> {
    /// `FED_USER`: the user who invoked the service.
    pub fn user(&self) -> Option<UserId> {
        UserId::new(self.talk.segment(2)).ok()
    }

    /// `FED_ARG`: the service's argument.
    pub fn argument(&self) -> &str {
        self.talk.segment(3)
    }

    /// One of the `/`-separated parameters of the Gosub, from 0; empty if absent.
    pub fn parameter(&self, index: usize) -> &str {
        self.talk.segment(4 + index)
    }

    /// The channel's name.
    pub fn channel(&self) -> &str {
        self.talk.name()
    }

    /// The channel's unique id.
    pub fn unique_id(&self) -> &str {
        self.talk.unique_id()
    }

    /// The device on whose endpoint the channel runs.
    pub fn device(&self) -> Option<DeviceId> {
        self.router.device_of_channel(self.channel())
    }

    /// The map.
    pub fn port(&self) -> Arc<dyn MapPort> {
        Arc::clone(&self.router.port)
    }

    /// Runs an AGI command, with each argument quoted.
    pub async fn command(&mut self, verb: &str, arguments: &[&str]) -> io::Result<AgiReply> {
        self.talk.command(verb, arguments).await
    }

    /// Sets a channel variable.
    pub async fn set(&mut self, name: &str, value: &str) -> io::Result<()> {
        self.talk.set(name, value).await
    }

    /// Expands a dialplan expression such as `${CALLERID(num)}`.
    pub async fn evaluate(&mut self, expression: &str) -> io::Result<String> {
        Ok(self.talk.evaluate(&[expression.to_owned()]).await?.concat())
    }

    /// Prepares `Gosub(fed-remote,s,1)`, which takes the call to `context,here,1` at `node` with `argument` in
    /// `FED_ARG`. The argument has up to 200 of `0-9A-Za-z+*#._~-`.
    pub async fn send_to(&mut self, node: NodeId, context: &str, argument: &str) -> io::Result<()> {
        let leg = self.router.leg_to(node, context, argument, self.user().as_ref()).await;
        let [leg, target] = leg.map_err(io::Error::other)?;
        self.set("FED_REMOTE_LEG", &leg).await?;
        self.set("FED_REMOTE", &target).await
    }
}
