//! The lifecycle of the link to Asterisk: claim, connect, follow changes, and reconnect after a loss.

use std::{sync::Arc, time::Duration};

use fed_core::{
    command::Command,
    ids::{Revision, SessionId},
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc, watch},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{health, qualify::Silence};
use crate::{
    bridge::{
        BridgeConfig, BridgeFault, BridgeStatus, Phase,
        calls::unresponsive,
        provision::{
            apply::Known,
            owner::{Before, Owner},
        },
        registration::{Registrations, heard::happened, watermark::Settled},
    },
    client::{AriClient, AriEvent, AsteriskInfo, Capabilities, ContactStatus, EventStream, Feature, Link},
    port::MapPort,
    router::{Router, answer_stasis},
};

/// What is subscribed to.
const SOURCES: [&str; 1] = ["endpoint:PJSIP"];

/// What is listened to. Everything else of a subscribed endpoint, such as each step of its calls, would be written for nothing.
const EVENTS: [&str; 3] = ["ApplicationReplaced", "ContactStatusChange", "StasisStart"];

/// First and longest pause before another attempt; doubles in between.
pub(crate) const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// Pause after a fault that somebody has to mend.
const LONG_PAUSE: Duration = Duration::from_secs(3);

/// How long the end of a session may take to be recorded; after that the cluster notices by itself.
const ENDING: Duration = Duration::from_secs(1);

/// How long a new link waits for steps of the last one.
const STEPS: Duration = Duration::from_secs(2);

/// What Asterisk told of a contact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ContactEvent {
    pub(crate) aor: String,
    pub(crate) uri: String,
    pub(crate) status: ContactStatus,
    /// What the own copy of the map had applied when it was told. Whatever it may wait for afterwards, it is no newer than that.
    pub(crate) at: Revision,
    /// When it happened.
    pub(crate) heard: std::time::Instant,
}

/// Everything that lives as long as the bridge.
pub(crate) struct Life {
    pub(crate) client: AriClient,
    pub(crate) port: Arc<dyn MapPort>,
    pub(crate) router: Arc<Router>,
    pub(crate) config: BridgeConfig,
    owner: Owner,
    pub(crate) registrations: Arc<Registrations>,
    pub(crate) settled: Arc<Settled>,
    pub(crate) known: Arc<Mutex<Known>>,
    /// Told when Asterisk has lost the dialplan's variables.
    pub(crate) cleared: Arc<Notify>,
    pub(crate) status: watch::Sender<BridgeStatus>,
    pub(crate) written: watch::Sender<Option<Revision>>,
}

/// Runs the bridge until it is stopped.
pub(crate) async fn run(life: Life, stop: CancellationToken) {
    let mut pause = PAUSES.0;
    loop {
        let fault = tokio::select! {
            fault = life.serve(&mut pause) => fault,
            () = stop.cancelled() => break,
        };
        life.lost(&fault).await;
        let wait = match fault {
            BridgeFault::NoAri(_) | BridgeFault::Unresponsive { .. } | BridgeFault::Map(_) => pause,
            _ => LONG_PAUSE,
        };
        pause = (pause * 2).min(PAUSES.1);
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = stop.cancelled() => break,
        }
    }
    life.end_session().await;
    // Whoever comes next need not wait; when Asterisk cannot be asked, there is nothing to let go.
    let _ = timeout(ENDING, life.owner.release(&life.client)).await;
    life.status.send_modify(|status| status.phase = Phase::Stopped);
}

impl Life {
    pub(crate) fn new(
        client: AriClient,
        port: Arc<dyn MapPort>,
        router: Arc<Router>,
        config: BridgeConfig,
        status: watch::Sender<BridgeStatus>,
        written: watch::Sender<Option<Revision>>,
    ) -> Self {
        let settled = Arc::new(Settled::open(config.settled_file.clone(), &config.identity));
        let (one_port, one_router) = (Arc::clone(&port), Arc::clone(&router));
        Self {
            owner: Owner::new(config.identity.clone()),
            registrations: Registrations::new(
                client.clone(),
                one_port,
                one_router,
                Arc::clone(&settled),
                status.clone(),
            ),
            settled,
            known: Arc::default(),
            cleared: Arc::default(),
            client,
            port,
            router,
            config,
            status,
            written,
        }
    }

    /// One link to Asterisk, from claim to loss. Answers why it ended.
    async fn serve(&self, pause: &mut Duration) -> BridgeFault {
        let mut link = match self.connect().await {
            Ok(link) => link,
            Err(fault) => return fault,
        };
        *pause = PAUSES.0;
        let fault = tokio::select! {
            fault = self.follow(&link.info, link.before, &mut link.contacts) => fault,
            fault = link.fatal.recv() => fault.unwrap_or_else(|| BridgeFault::NoAri("the event socket ended".into())),
        };
        drop(link);
        fault
    }

    async fn connect(&self) -> Result<Connected, BridgeFault> {
        let info = self.client.info().await.map_err(|e| BridgeFault::of_error(&e))?;
        let before = self
            .owner
            .claim(&self.client)
            .await
            .map_err(|e| BridgeFault::of_error(&e))??;
        // What steps of the last link still did, this one will not be told of.
        let _ = timeout(STEPS, self.registrations.settle()).await;
        self.registrations.link_lost();
        let mut events = self.client.events(&SOURCES);
        match events.next().await {
            Link::Disconnected { why } => return Err(BridgeFault::NoAri(why)),
            Link::Connected { unknown } => self.registrations.does_not_hear(unknown),
            Link::Event(_) => {}
        }
        if Capabilities::of_version(info.version).has(Feature::EventFilter)
            && let Err(error) = self.client.allow_events(&EVENTS).await
        {
            // Costs time only: what is not listened to is passed over.
            tracing::warn!(%error, "Asterisk writes more events than are listened to");
        }
        let (fatal_sender, fatal) = mpsc::channel(4);
        let (contact_sender, contacts) = mpsc::unbounded_channel();
        let pulse = health::Pulse::now();
        let rhythm = self.config.rhythm.clone();
        let spawn =
            |task: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>| AbortOnDropHandle::new(tokio::spawn(task));
        let tasks = vec![
            spawn(Box::pin(pump(
                self.client.clone(),
                Arc::clone(&self.port),
                Arc::clone(&self.router),
                events,
                contact_sender,
                fatal_sender.clone(),
            ))),
            spawn(Box::pin(unresponsive::watch(
                self.client.clone(),
                Arc::clone(&self.port),
                Arc::clone(&self.router),
            ))),
            spawn(Box::pin(health::watch_over(
                self.client.clone(),
                pulse.clone(),
                rhythm.clone(),
                fatal_sender.clone(),
            ))),
            spawn(Box::pin(health::keep_alive(
                Arc::clone(&self.port),
                Arc::clone(&self.registrations),
                pulse,
                rhythm,
            ))),
            spawn(Box::pin(health::show_ownership(
                self.client.clone(),
                self.owner.clone(),
                fatal_sender,
                Arc::clone(&self.cleared),
            ))),
        ];
        self.status.send_modify(|status| {
            status.phase = Phase::Reconciling;
            status.version = Some(info.version);
        });
        Ok(Connected {
            info,
            before,
            contacts,
            fatal,
            _tasks: tasks,
        })
    }

    /// The link is gone: nobody is to be sent here.
    async fn lost(&self, fault: &BridgeFault) {
        tracing::warn!(%fault, "the bridge lost its Asterisk");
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
        self.registrations.link_lost();
        self.end_session().await;
    }

    async fn end_session(&self) {
        let Some(session) = self.registrations.session() else {
            return;
        };
        self.registrations.set_session(None);
        if timeout(ENDING, end(&*self.port, session)).await.is_err() {
            tracing::warn!(%session, "the end of the session could not be recorded; the cluster will notice the silence");
        }
    }
}

/// A link that is up, and what runs beside it.
struct Connected {
    info: AsteriskInfo,
    before: Before,
    contacts: mpsc::UnboundedReceiver<ContactEvent>,
    fatal: mpsc::Receiver<BridgeFault>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

async fn end(port: &dyn MapPort, session: SessionId) {
    let mut pause = PAUSES.0;
    while let Err(error) = port.propose(Command::EndSession { session }).await {
        tracing::debug!(%session, %error, "the session could not be ended yet");
        continue_after(&mut pause).await;
    }
}

pub(crate) async fn continue_after(pause: &mut Duration) {
    tokio::time::sleep(*pause).await;
    *pause = (*pause * 2).min(PAUSES.1);
}

/// Passes events on: calls are answered at once, whatever else is going on.
async fn pump(
    client: AriClient,
    port: Arc<dyn MapPort>,
    router: Arc<Router>,
    mut events: EventStream,
    contacts: mpsc::UnboundedSender<ContactEvent>,
    fatal: mpsc::Sender<BridgeFault>,
) {
    let mut silence = Silence::default();
    let fault = loop {
        match events.next().await {
            Link::Connected { .. } => {}
            Link::Disconnected { why } => break BridgeFault::NoAri(why),
            Link::Event(AriEvent::ApplicationReplaced { application }) => {
                break BridgeFault::ApplicationTaken { app: application };
            }
            Link::Event(AriEvent::StasisStart { channel, args }) => {
                let (client, router) = (client.clone(), Arc::clone(&router));
                tokio::spawn(async move {
                    if let Err(error) = answer_stasis(&client, &router, &channel, &args).await {
                        tracing::debug!(channel = channel.name, %error, "a call could not be answered");
                    }
                });
            }
            Link::Event(AriEvent::ContactStatusChange {
                aor, uri, status, told, ..
            }) => {
                if !silence.tells(&aor, &uri, status) {
                    continue;
                }
                let event = ContactEvent {
                    aor,
                    uri,
                    status,
                    at: port.applied(),
                    heard: happened(told),
                };
                if contacts.send(event).is_err() {
                    return;
                }
            }
            Link::Event(_) => {}
        }
    };
    // The receiver is gone only when the link is being given up anyway.
    let _ = fatal.send(fault).await;
}
