//! Features and their handlers, and the request that runs them.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use fed_core::ids::UserId;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{
    Context, Handler, Result, Router, Step,
    channel::{Channel, read},
    context::Timer,
    remote,
};
use crate::{digest::random_hex, runtime::Services};

/// Concurrent requests of one handler, so that a busy feature cannot block another.
const CONCURRENT: usize = 256;
const AUTHENTICATION: Duration = Duration::from_secs(5);

type Run = for<'a, 'b> fn(&'a mut Context<'b>) -> BoxFuture<'a, Result<Step>>;
type Start = fn(Arc<Services>, Arc<Router>) -> BoxFuture<'static, ()>;

/// A call feature.
pub(crate) struct Feature {
    pub(crate) entries: &'static [Entry],
    /// The contexts for what it must do without fed-node.
    pub(crate) dialplan: &'static [&'static str],
    /// Serves peers, and returns the task that provisions Asterisk.
    pub(crate) start: Option<Start>,
    pub(crate) metrics: Option<fn(&Services) -> String>,
}

impl Feature {
    pub(crate) const fn new(entries: &'static [Entry]) -> Self {
        Self {
            entries,
            dialplan: &[],
            start: None,
            metrics: None,
        }
    }

    pub(crate) const fn with_dialplan(self, dialplan: &'static [&'static str]) -> Self {
        Self { dialplan, ..self }
    }

    pub(crate) const fn with_metrics(self, metrics: fn(&Services) -> String) -> Self {
        Self {
            metrics: Some(metrics),
            ..self
        }
    }

    pub(crate) const fn with_task(self, start: Start) -> Self {
        Self {
            start: Some(start),
            ..self
        }
    }
}

/// A handler and its name: the [entry](fed_core::services::Service::entry) of a service, the name of a record kind, or
/// `<context>/<step>`. `<context>/*` takes the other names of that context.
pub(crate) struct Entry {
    name: &'static str,
    is_privileged: bool,
    run: Run,
}

impl Entry {
    pub(crate) const fn new(name: &'static str, run: Run) -> Self {
        Self {
            name,
            is_privileged: true,
            run,
        }
    }

    /// Spares the client the proof that it is this node's Asterisk. Only for a handler that changes and grants nothing.
    pub(crate) const fn unprivileged(self) -> Self {
        Self {
            is_privileged: false,
            ..self
        }
    }
}

/// An [`Entry`] for an `async fn(&mut Context) -> Result<Step>`.
macro_rules! entry {
    ($name:expr, $handler:expr) => {
        $crate::call::Entry::new($name, |cx| Box::pin(($handler)(cx)))
    };
}
pub(crate) use entry;

#[derive(Default)]
pub(super) struct Handlers {
    features: OnceLock<&'static [Feature]>,
    /// See [`Router::register`].
    pub(super) registered: Mutex<HashMap<&'static str, Arc<dyn Handler>>>,
    permits: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Router {
    pub(crate) fn use_features(&self, services: &Arc<Services>, features: &'static [Feature]) {
        self.services.get_or_init(|| Arc::clone(services));
        self.is_attached.send_replace(());
        self.handlers.features.get_or_init(|| features);
        if let Some(ari) = &services.ari {
            self.ari.get_or_init(|| ari.clone());
        }
    }

    fn entry(&self, name: &str) -> Option<&'static Entry> {
        let entries = || {
            self.handlers
                .features
                .get()
                .into_iter()
                .copied()
                .flatten()
                .flat_map(|of| of.entries)
        };
        let is_wildcard = |entry: &&Entry| {
            entry
                .name
                .strip_suffix('*')
                .is_some_and(|context| name.starts_with(context))
        };
        entries()
            .find(|entry| entry.name == name)
            .or_else(|| entries().find(is_wildcard))
    }

    pub(super) fn permit(&self, handler: &str) -> Result<OwnedSemaphorePermit> {
        let mut all = self.handlers.permits.lock();
        let permits = all
            .entry(handler.to_owned())
            .or_insert_with(|| Arc::new(Semaphore::new(CONCURRENT)));
        Ok(Arc::clone(permits).try_acquire_owned().inspect_err(|_| {
            tracing::warn!(handler, "call refused: the handler already serves {CONCURRENT} calls");
        })?)
    }

    /// Any local process can connect and name a user, but only Asterisk can set a variable that ARI or AMI then returns.
    pub(super) async fn authenticate(&self, channel: &mut dyn Channel) -> Result {
        let nonce = random_hex();
        let check = async {
            channel.set("FED_NONCE", &nonce).await?;
            Result::Ok(match (self.ari.get(), self.classic.get()) {
                (Some(ari), _) => ari.channel_variable(channel.unique_id(), "FED_NONCE").await?,
                (None, Some(classic)) => classic.ami()?.variable(channel.unique_id(), "FED_NONCE").await.ok(),
                (None, None) => None,
            })
        };
        let is_asterisk = timeout(AUTHENTICATION, check).await??.as_ref() == Some(&nonce);
        is_asterisk
            .then_some(())
            .ok_or_else(|| "the client is not this node's Asterisk, or the call has ended".into())
    }
}

impl<'a> Context<'a> {
    pub(super) fn new(
        router: &'a Router,
        channel: &'a mut dyn Channel,
        [handler, argument, user]: [String; 3],
        timer: Timer,
    ) -> Result<Self> {
        let services = router.services.get().ok_or("the services have not started")?;
        Ok(Self {
            channel,
            router,
            services,
            handler,
            argument,
            user: UserId::new(user).ok(),
            key: None,
            timer,
        })
    }

    /// Runs the handler once.
    pub(super) async fn step(&mut self, is_authenticated: &mut bool) -> Result<Step> {
        let Some(entry) = self.router.entry(&self.handler) else {
            return Err(format!("there is no handler {:?}", self.handler).into());
        };
        let _permit = self.router.permit(entry.name)?;
        if entry.is_privileged && !std::mem::replace(is_authenticated, true) {
            self.router.authenticate(self.channel).await?;
        }
        (entry.run)(self).await
    }

    /// Runs handlers until one returns a step for the dialplan, or for another node.
    pub(super) async fn steps(&mut self, mut is_authenticated: bool) -> Result<Step> {
        loop {
            (self.handler, self.argument) = match self.step(&mut is_authenticated).await? {
                Step::Enter(handler, argument) => (handler, argument),
                Step::Send {
                    node,
                    context,
                    argument,
                    ..
                } if node == self.services.port.here() => (format!("{context}/here"), argument),
                step => return Ok(step),
            };
        }
    }

    pub(crate) fn has_handler(&self, name: &str) -> bool {
        self.router.entry(name).is_some()
    }
}

/// Answers `fed-service`.
pub(super) async fn run(router: &Router, channel: &mut dyn Channel) -> Result {
    let request = read(channel, ["FED_HANDLER", "FED_ARG", "FED_USER"]).await?;
    let mut cx = Context::new(router, channel, request, Timer::Running)?;
    cx.services.hook_far_end(cx.channel.name()).await;
    let step = match cx.steps(false).await {
        Ok(Step::Send {
            node,
            context,
            argument,
            then,
        }) => remote::dial(&mut cx, node, context, &argument, then).await,
        step => step,
    };
    if cx.timer == Timer::Stopped {
        // The dialplan sets the call's own limit to this value afterwards.
        let [left] = cx.read(["TIMEOUT(absolute)"]).await?;
        cx.set("FED_LIMIT", &left).await?;
    }
    let variables = step?.variables(&mut cx).await?;
    Ok(cx.channel.finish(variables).await?)
}

/// The argument is `kind~id`.
pub(super) async fn enter_record(cx: &mut Context<'_>) -> Result<Step> {
    let (kind, id) = cx.argument.split_once('~').ok_or("the argument names no record")?;
    Ok(Step::enter(
        fed_core::kinds::named(kind).ok_or("the record kind is unknown")?.name,
        id,
    ))
}
