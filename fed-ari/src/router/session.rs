//! FastAGI sessions, in which a service's handler talks to a channel.
//!
//! The dialplan calls `agi://HOST/service/NAME/USER/ARGUMENT/PARAMETER...`. Everything is in the URL because Asterisk
//! sends that before any text that the caller chose, which could contain forged lines.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    io,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use fed_core::ids::{DeviceId, UserId};
use parking_lot::RwLock;
use tokio::{sync::Semaphore, time::timeout};

use super::{
    Router,
    fastagi::{Environment, SCRIPT, Talk, quoted},
    remote,
};
use crate::port::MapPort;

pub(super) const PREFIX: &str = "service/";

/// Concurrent sessions of one handler, so that a busy service cannot block another.
const CONCURRENT: usize = 256;
const AUTHENTICATION: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(3_600);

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

struct Registered {
    handler: Arc<dyn Handler>,
    permits: Semaphore,
}

#[derive(Default)]
pub(super) struct Handlers(RwLock<HashMap<&'static str, Arc<Registered>>>);

impl Router {
    /// Lets the dialplan reach `handler` with `Gosub(fed-session,s,1(NAME,...))` or `fed-query`.
    pub fn register(&self, name: &'static str, handler: Arc<dyn Handler>) {
        let permits = Semaphore::new(CONCURRENT);
        self.handlers
            .0
            .write()
            .insert(name, Arc::new(Registered { handler, permits }));
    }

    pub(super) fn register_built_in(&self) {
        self.register("arrival", Arc::new(remote::Arrival));
        self.register("lost", Arc::new(remote::Lost));
    }
}

/// Asterisk's reply to a command: `200 result=RESULT (DATA)`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgiReply {
    /// The result, such as the digits that were pressed.
    pub result: String,
    /// The text in parentheses, if any.
    pub data: String,
}

impl AgiReply {
    pub(super) fn parse(line: &str) -> Self {
        let rest = line.split_once("result=").map_or("", |(_, rest)| rest);
        let data = line.split_once('(').and_then(|(_, rest)| rest.rsplit_once(')'));
        Self {
            result: rest.split(' ').next().unwrap_or_default().to_owned(),
            data: data.map_or("", |(data, _)| data).to_owned(),
        }
    }
}

/// One channel's session. A method fails when the caller has hung up or the connection is broken.
pub struct Session<'a> {
    pub(crate) router: &'a Router,
    pub(super) talk: Talk,
    pub(super) environment: Environment,
}

impl Session<'_> {
    pub(super) async fn run(mut self) {
        let service = self.segment(1).to_owned();
        let registered = self.router.handlers.0.read().get(service.as_str()).cloned();
        let Some(registered) = registered else {
            return tracing::warn!(?service, "the dialplan requested an unknown service");
        };
        let Ok(_permit) = registered.permits.try_acquire() else {
            return tracing::warn!(service, "call refused: the service already has {CONCURRENT} sessions");
        };
        if registered.handler.is_privileged()
            && let Err(error) = timeout(AUTHENTICATION, self.authenticate())
                .await
                .unwrap_or_else(|late| Err(late.into()))
        {
            return tracing::info!(service, %error, "service session not authenticated");
        }
        match timeout(LONGEST, registered.handler.handle(&mut self)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::info!(service, %error, "service session ended early"),
            Err(_) => tracing::warn!(service, "service session exceeded {LONGEST:?}"),
        }
    }

    /// Any local process can connect and name a user, but only Asterisk can set a variable that ARI or AMI then returns.
    async fn authenticate(&mut self) -> io::Result<()> {
        let nonce = RandomState::new().hash_one(self.router.next_nonce()).to_string();
        self.set("FED_NONCE", &nonce).await?;
        let found = match (self.router.ari.get(), self.router.classic.get()) {
            (Some(ari), _) => ari
                .channel_variable(self.unique_id(), "FED_NONCE")
                .await
                .map_err(io::Error::other)?,
            (None, Some(classic)) => {
                let ami = classic.ami().map_err(io::Error::other)?;
                ami.variable(self.unique_id(), "FED_NONCE").await.ok()
            }
            (None, None) => return Err(io::Error::other("this node has no Asterisk")),
        };
        if found != Some(nonce) {
            return Err(io::Error::other(
                "the client is not this node's Asterisk, or the call has ended",
            ));
        }
        Ok(())
    }

    fn get(&self, name: &str) -> &str {
        self.environment.get(name).map_or("", String::as_str)
    }

    fn segment(&self, index: usize) -> &str {
        self.get(SCRIPT).split('/').nth(index).unwrap_or_default()
    }

    /// `FED_USER`: the user who invoked the service.
    pub fn user(&self) -> Option<UserId> {
        UserId::new(self.segment(2)).ok()
    }

    /// `FED_ARG`: the service's argument.
    pub fn argument(&self) -> &str {
        self.segment(3)
    }

    /// One of the `/`-separated parameters of the Gosub, from 0; empty if absent.
    pub fn parameter(&self, index: usize) -> &str {
        self.segment(4 + index)
    }

    /// The channel's name.
    pub fn channel(&self) -> &str {
        self.get("agi_channel")
    }

    /// The channel's unique id.
    pub fn unique_id(&self) -> &str {
        self.get("agi_uniqueid")
    }

    /// The device on whose endpoint the channel runs.
    pub fn device(&self) -> Option<DeviceId> {
        self.router.drivers().device_of_channel(self.channel())
    }

    /// The map.
    pub fn port(&self) -> Arc<dyn MapPort> {
        Arc::clone(&self.router.port)
    }

    /// Runs an AGI command, with each argument quoted.
    pub async fn command(&mut self, verb: &str, arguments: &[&str]) -> io::Result<AgiReply> {
        let line = arguments
            .iter()
            .fold(verb.to_owned(), |line, argument| line + " " + quoted(argument).as_str());
        self.talk.write(&line).await?;
        Ok(AgiReply::parse(&self.talk.answered().await?))
    }

    /// Sets a channel variable.
    pub async fn set(&mut self, name: &str, value: &str) -> io::Result<()> {
        self.command("SET VARIABLE", &[name, value]).await.map(drop)
    }

    /// Expands a dialplan expression such as `${CALLERID(num)}`.
    pub async fn evaluate(&mut self, expression: &str) -> io::Result<String> {
        self.talk.evaluate(expression).await
    }
}
