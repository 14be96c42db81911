//! The lifecycle of the link to Asterisk: claim, connect, follow changes, and reconnect after a loss.

use std::{sync::Arc, time::Duration};

use fed_core::command::Command;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{follow::Supervisor, health};
use crate::{
    bridge::{
        BridgeFault, Phase,
        backend::Server,
        calls::{self, Trigger},
        config::RETRY_DELAYS,
        provision::owner::Before,
        registration::Registrations,
    },
    call::{Router, answer_stasis},
    client::{
        AriClient, AriError, AriEvent, AsteriskInfo, AsteriskVersion, Capabilities, ContactStatus, ENDPOINT_EVENT,
        EventStream, Feature, Link, PROBE_EVENT,
    },
};

/// Reports contacts and that a realtime endpoint was loaded, but queues every dialplan step of every call.
const ENDPOINTS: &str = "endpoint:PJSIP";

/// The event filter. Without it, Asterisk also sends every dialplan step of every call.
const EVENTS: [&str; 4] = [
    "ApplicationReplaced",
    "ChannelUserevent",
    "ContactStatusChange",
    "StasisStart",
];

/// Delay after a fault that an operator has to fix.
const OPERATOR_DELAY: Duration = Duration::from_secs(3);

/// Timeout for ending the session, and for releasing Asterisk. Both also expire by themselves.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a new link waits for jobs of the previous one.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

impl Supervisor {
    /// Runs the bridge until it is stopped.
    pub(crate) async fn run(
        self,
        triggers: mpsc::UnboundedReceiver<Trigger>,
        stop: CancellationToken,
        handed_over: CancellationToken,
    ) {
        let reroute = calls::reroute(
            self.client.clone(),
            Arc::clone(&self.port),
            Arc::clone(&self.router),
            triggers,
        );
        let _reroute = AbortOnDropHandle::new(tokio::spawn(reroute));
        let mut delay = RETRY_DELAYS.0;
        while let Some(fault) = stop.run_until_cancelled(self.serve(&mut delay)).await {
            self.lost(&fault).await;
            let wait = match fault {
                BridgeFault::NoAri(_) | BridgeFault::Unresponsive { .. } | BridgeFault::Map(_) => delay,
                _ => OPERATOR_DELAY,
            };
            delay = (delay * 2).min(RETRY_DELAYS.1);
            stop.run_until_cancelled(timeout(wait, self.started())).await;
        }
        if !handed_over.is_cancelled() {
            self.end_session().await;
        }
        match self.client.classic().map(|classic| classic.ami()) {
            Some(Ok(ami)) => drop(timeout(END_TIMEOUT, self.owner.release(&ami)).await),
            Some(Err(_)) => {}
            None => drop(timeout(END_TIMEOUT, self.owner.release(&self.client)).await),
        }
        self.status.send_modify(|status| status.phase = Phase::Stopped);
    }

    /// Returns once an Asterisk that was down or booting answers. It refuses its phones until it is provisioned.
    async fn started(&self) {
        let is_booting = |error: AriError| error.is_transient() || matches!(error, AriError::NoAri { .. });
        let is_down = async || self.client.ping().await.is_err_and(is_booting);
        if !self.client.has_ari() || !is_down().await {
            return std::future::pending().await;
        }
        while is_down().await {
            sleep(RETRY_DELAYS.0).await;
        }
    }

    /// Runs one link to Asterisk and returns why it ended.
    async fn serve(&self, retry_delay: &mut Duration) -> BridgeFault {
        match self.client.classic() {
            Some(classic) => Box::pin(self.serve_classic(classic, retry_delay))
                .await
                .unwrap_or_else(|fault| fault),
            None => self.serve_ari(retry_delay).await,
        }
    }

    pub(super) async fn serve_ari(&self, retry_delay: &mut Duration) -> BridgeFault {
        let (info, before, events) = match self.connect().await {
            Ok(link) => link,
            Err(fault) => return fault,
        };
        let (mut tasks, (fatal, mut faults)) = (JoinSet::new(), mpsc::channel(4));
        let (router, registrations) = (Arc::clone(&self.router), Arc::clone(&self.registrations));
        tasks.spawn(dispatch(
            self.client.clone(),
            router,
            registrations,
            events,
            fatal.clone(),
        ));
        self.linked(&self.client, (info.version, before), retry_delay, &mut tasks, fatal);
        tokio::select! {
            biased;
            Some(fault) = faults.recv() => fault,
            Some(Err(error)) = tasks.join_next() => BridgeFault::NoAri(format!("a task of the link failed: {error}")),
            fault = self.follow(&info, before) => fault,
        }
    }

    /// Reports a new link, and starts the tasks that watch its health.
    pub(super) fn linked(
        &self,
        server: &impl Server,
        (version, before): (AsteriskVersion, Before),
        retry_delay: &mut Duration,
        tasks: &mut JoinSet<()>,
        fatal: mpsc::Sender<BridgeFault>,
    ) {
        *retry_delay = RETRY_DELAYS.0;
        self.status.send_modify(|status| {
            status.phase = Phase::Reconciling;
            status.version = Some(version);
        });
        let (heartbeat, rhythm) = (health::Heartbeat::now(), &self.config.rhythm);
        tasks.spawn(health::ping(
            server.clone(),
            heartbeat.clone(),
            rhythm.clone(),
            fatal.clone(),
        ));
        // The previous process's session is valid if Asterisk has not restarted, and the resync can outlast its TTL.
        let is_first = self.status.borrow().counts.link_losses == 0;
        let inherited = self.port.local().view().session_of(self.port.here()).ok().flatten();
        tasks.spawn(health::keep_alive(
            Arc::clone(&self.port),
            Arc::clone(&self.registrations),
            inherited.filter(|_| is_first && before == Before::Somebody),
            heartbeat,
            rhythm.clone(),
        ));
        tasks.spawn(health::renew_ownership(
            server.clone(),
            self.owner.clone(),
            fatal,
            Arc::clone(&self.cleared),
        ));
    }

    async fn connect(&self) -> Result<(AsteriskInfo, Before, EventStream), BridgeFault> {
        let fault = |error| BridgeFault::of_error(&error);
        let info = self.client.info().await.map_err(fault)?;
        let before = self.owner.claim(&self.client).await.map_err(fault)??;
        crate::standby::wait_until_loaded(&self.client).await.map_err(fault)?;
        // On the new socket, the echo of an earlier write would look like a REGISTER.
        let _ = timeout(DRAIN_TIMEOUT, self.registrations.drain()).await;
        let is_realtime = self.client.is_realtime().await.map_err(fault)?;
        let mut events = self.client.events(if is_realtime { &[ENDPOINTS] } else { &[] });
        match events.next().await {
            Link::Disconnected { why } => return Err(BridgeFault::NoAri(why)),
            Link::Connected { unknown } => self.registrations.connected(unknown),
            Link::Event(_) => {}
        }
        let mut allowed = EVENTS.to_vec();
        if is_realtime {
            allowed.push(ENDPOINT_EVENT);
        } else {
            self.client.subscribe_contacts().await.map_err(fault)?;
            // That of an earlier release outlives its socket, and would deliver each event twice.
            self.client.unsubscribe(ENDPOINTS).await.map_err(fault)?;
        }
        if Capabilities::of_version(info.version).has(Feature::EventFilter)
            && let Err(error) = self.client.allow_events(&allowed).await
        {
            tracing::warn!(%error, "failed to set the event filter; Asterisk will send unneeded events");
        }
        Ok((info, before, events))
    }

    /// Ends the session at once, so that other nodes stop sending calls here.
    async fn lost(&self, fault: &BridgeFault) {
        tracing::warn!(%fault, "lost the link to Asterisk");
        self.status.send_modify(|status| {
            if status.phase != Phase::Down {
                status.counts.link_losses += 1;
                self.registrations.count(|counts| counts.link_losses += 1);
            }
            status.phase = Phase::Down;
            status.session = None;
            status.faults = vec![fault.clone()];
        });
        self.written.send_replace(None);
        self.end_session().await;
    }

    async fn end_session(&self) {
        let Some(session) = self.registrations.take_session() else {
            return;
        };
        let end = async {
            while let Err(error) = self.port.propose(Command::EndSession { session }).await {
                tracing::debug!(%session, %error, "failed to end the session; will retry");
                sleep(RETRY_DELAYS.0).await;
            }
        };
        if timeout(END_TIMEOUT, end).await.is_err() {
            tracing::warn!(%session, "failed to end the session; it will expire");
        }
    }
}

/// Dispatches Asterisk's events without waiting for any request, so that calls are answered at once.
async fn dispatch(
    client: AriClient,
    router: Arc<Router>,
    registrations: Arc<Registrations>,
    mut events: EventStream,
    fatal: mpsc::Sender<BridgeFault>,
) {
    let mut last = None;
    let fault = loop {
        match events.next().await {
            Link::Disconnected { why } => break BridgeFault::NoAri(why),
            Link::Event(AriEvent::ApplicationReplaced { application }) => {
                break BridgeFault::ApplicationTaken { app: application };
            }
            Link::Event(AriEvent::StasisStart { channel, args }) => {
                let (client, router) = (client.clone(), Arc::clone(&router));
                tokio::spawn(async move {
                    if let Err(error) = answer_stasis(&client, &router, &channel, &args).await {
                        tracing::debug!(channel = channel.name, %error, "failed to route a call");
                    }
                });
            }
            Link::Event(AriEvent::ContactStatusChange {
                aor, uri, status, told, ..
            }) => {
                registrations.contact_changed(&aor, &uri, status, told);
                if status == ContactStatus::Reachable {
                    (router.services.get()).inspect(|services| services.floating.note_reachable(&uri));
                }
                // An endpoint can deliver each event several times in a row.
                let event = (aor, uri, status, told);
                if last.as_ref() != Some(&event) {
                    (router.services.get()).inspect(|services| services.note_contact(&event.0, &event.1, status));
                }
                last = Some(event);
            }
            Link::Event(AriEvent::Other { type_ }) if type_ == PROBE_EVENT => {
                router
                    .services
                    .get()
                    .inspect(|services| services.overload.event_returned());
            }
            Link::Connected { .. } | Link::Event(_) => {}
        }
    };
    // The receiver is gone only if the link is ending anyway.
    let _ = fatal.send(fault).await;
}
