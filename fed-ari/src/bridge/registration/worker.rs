//! Feeds events to the state machines and performs their effects. Devices run concurrently.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use fed_core::{
    command::{Refusal, Reply},
    ids::{ContactUri, DeviceId, SessionId},
};
use futures::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::{
    backlog::Backlog,
    peers,
    queue::Queue,
    state::{
        self, Action, Arrival, DeviceBindings, DeviceState, Effect, Event, Evidence, Failure, Input, Job, Listing, Now,
        Outcome, When,
    },
    untracked::Untracked,
};
use crate::{
    bridge::{
        BridgeCounts,
        backend::{BackendError, BackendResult, source_of},
        calls::Trigger,
    },
    call::Router,
    classic::Driver,
    client::{AriClient, AriError, ContactOwner, ContactStatus, Ended, Fields, ObjectType, Turn, alias, contact_id},
    names::is_stand_in,
    port::{MapPort, Proposed, Registration, SEEN_AT},
    render::is_redirect_aor,
    runtime::peers::Peers,
};

/// How long the cluster may take to confirm that a contact is stale. After that the local replica decides.
const SYNC_TIMEOUT: Duration = Duration::from_millis(500);

/// An event timestamp older than this means that the wall clock was set.
const MAX_EVENT_DELAY: Duration = Duration::from_hours(2);

/// When phones last registered at this Asterisk, including refreshes if Asterisk reports them.
#[derive(Default)]
pub struct Heard(Mutex<Queue>);

impl Heard {
    /// The age of each registration; `None` if it has ended or had no event since this process started.
    pub fn ago(&self, registrations: &[Registration]) -> Vec<Option<Duration>> {
        let age = |of| Some(Duration::from_micros(self.evidence(of).age_us?.try_into().ok()?));
        registrations.iter().map(age).collect()
    }

    pub(super) fn evidence(&self, (device, uri): &Registration) -> Evidence {
        let evidence = |state: &DeviceState| state.evidence(uri, now());
        self.0.lock().devices.get(device).map(evidence).unwrap_or_default()
    }
}

/// State that belongs to no single device.
#[derive(Default)]
pub(super) struct NodeState {
    pub(super) session: Option<SessionId>,
    /// Whether the last check reached the map. Otherwise events are deferred instead of proposed.
    pub(super) online: bool,
    /// Whether the first provisioning of this link still runs, beside the resync.
    pub(super) provisioning: bool,
    /// Event sources that Asterisk does not know yet.
    unsubscribed: Vec<String>,
    counts: BridgeCounts,
}

/// Tracks the registrations of one Asterisk.
pub(crate) struct Registrations {
    pub(super) client: AriClient,
    pub(super) port: Arc<dyn MapPort>,
    pub(super) router: Arc<Router>,
    pub(crate) heard: Arc<Heard>,
    /// Never held while the queue is being locked.
    pub(super) node: Mutex<NodeState>,
    /// Notified when a check is queued.
    pub(super) wake: Notify,
    /// Whether Asterisk may have endpoints that raise no contact events yet.
    pub(crate) lacks_events: watch::Sender<bool>,
    reroute: mpsc::UnboundedSender<Trigger>,
    /// Held by the job that continues next. Thousands can finish at once, and as runnable tasks they would delay
    /// keep-alives and calls by seconds.
    turn: tokio::sync::Mutex<()>,
    backlog: Mutex<Backlog<Job>>,
    pub(super) untracked: Mutex<Untracked>,
    /// The other writers of contacts that wait for their turn.
    reservations: Mutex<HashMap<DeviceId, VecDeque<oneshot::Sender<Turn>>>>,
}

impl Registrations {
    pub(crate) fn new(
        client: AriClient,
        port: Arc<dyn MapPort>,
        router: Arc<Router>,
        reroute: mpsc::UnboundedSender<Trigger>,
        background_delay: Duration,
    ) -> Arc<Self> {
        let heard = Arc::new(Heard(Mutex::new(Queue::new(background_delay))));
        let this = Arc::new(Self {
            client,
            port,
            router,
            heard,
            node: Mutex::default(),
            wake: Notify::new(),
            lacks_events: watch::Sender::new(false),
            reroute,
            backlog: Mutex::new(Backlog::new()),
            untracked: Mutex::default(),
            reservations: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        });
        this.client.set_contact_owner(Arc::<Self>::downgrade(&this));
        this
    }

    /// The services are attached to the router after the bridge has started.
    pub(super) fn peers(&self) -> Option<&Peers> {
        self.router.services.get().map(|services| &services.peers)
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.heard.0.lock()
    }

    pub(crate) fn session(&self) -> Option<SessionId> {
        self.node.lock().session
    }

    pub(crate) fn counts(&self) -> BridgeCounts {
        self.node.lock().counts
    }

    pub(crate) fn count(&self, change: impl FnOnce(&mut BridgeCounts)) {
        change(&mut self.node.lock().counts);
    }

    pub(crate) fn check_now(&self, device: &DeviceId) {
        self.queue().schedule(device, When::Now, Instant::now());
        self.wake.notify_one();
    }

    /// Queues a background check for a device that may have contacts for which no event will come.
    pub(crate) fn check_later(&self, device: &DeviceId) {
        self.queue().schedule(device, When::Later, Instant::now());
        self.wake.notify_one();
    }

    /// Contacts return with a written aor, possibly without an event. A device that had any is checked at once.
    pub(crate) fn aor_written(&self, device: &DeviceId) {
        if self.queue().devices.get(device).is_some_and(DeviceState::has_contacts) {
            self.check_now(device);
        } else {
            self.check_later(device);
        }
    }

    /// Checks a device whose name Asterisk's own files use: its contacts may be another phone's.
    pub(crate) fn name_taken(&self, name: &str) {
        if let Some(device) = DeviceId::new(name)
            .ok()
            .filter(|device| self.client.note_shadow(device))
        {
            self.check_now(&device);
        }
    }

    /// Notes which endpoints are unverified while the first provisioning continues; `None` once it is complete.
    pub(crate) fn set_provisioning(&self, unverified: Option<BTreeSet<String>>) {
        self.node.lock().provisioning = unverified.is_some();
        self.client.set_unverified(unverified.unwrap_or_default());
    }

    pub(crate) fn request_resync(&self) {
        self.queue().resync = true;
        self.wake.notify_one();
    }

    /// Whether Asterisk and the map agree, as far as events have been received.
    pub(crate) fn is_settled(&self) -> bool {
        let queue = self.queue();
        let node = self.node.lock();
        let has_events = node.unsubscribed.is_empty() && !*self.lacks_events.borrow();
        node.session.is_some() && !node.provisioning && has_events && queue.is_settled()
    }

    /// Waits until no job is running.
    pub(crate) async fn drain(&self) {
        while self.queue().devices.values().any(DeviceState::is_busy) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// A new event socket is open. It delivers nothing from earlier writes, nor from the `unsubscribed` sources.
    pub(crate) fn connected(&self, unsubscribed: Vec<String>) {
        self.queue().devices.values_mut().for_each(DeviceState::disconnected);
        *self.untracked.lock() = Untracked::default();
        self.node.lock().unsubscribed = unsubscribed;
    }

    /// Stops proposing and deleting. Returns the session for the caller to end.
    pub(crate) fn take_session(&self) -> Option<SessionId> {
        self.node.lock().session.take()
    }

    /// Requests a new session if `ended` is the current one.
    pub(crate) fn session_ended(&self, ended: SessionId) {
        if self.node.lock().session.take_if(|session| *session == ended).is_some() {
            tracing::warn!(session = %ended, "this node's session has ended; opening another");
            self.request_resync();
        }
    }

    /// Retries the subscriptions that Asterisk refuses until it has an endpoint. Returns whether one succeeded; the
    /// caller must then resync, because earlier registrations had no event.
    pub(crate) async fn subscribe_pending(&self, has_endpoints: bool) -> Result<bool, AriError> {
        if !has_endpoints {
            return Ok(false);
        }
        let pending = self.node.lock().unsubscribed.clone();
        let mut left = Vec::new();
        for source in &pending {
            if !self.client.subscribe(source).await? {
                tracing::warn!(source, "Asterisk has endpoints but does not know this event source");
                left.push(source.clone());
            }
        }
        let subscribed = left.len() < pending.len();
        self.node.lock().unsubscribed = left;
        Ok(subscribed)
    }

    /// Handles a `ContactStatusChange` event.
    pub(crate) fn contact_changed(
        self: &Arc<Self>,
        aor: &str,
        uri: &str,
        status: ContactStatus,
        timestamp: Option<SystemTime>,
    ) {
        // The static contacts of redirect aors raise the same events, as do the stand-ins at a home.
        let (Ok(device), false) = (DeviceId::new(aor), is_redirect_aor(aor) || is_stand_in(uri)) else {
            return;
        };
        let uri = match ContactUri::new(alias(uri)) {
            Ok(uri) => uri,
            Err(error) => return tracing::warn!(%device, %error, "ignoring a registration with an invalid contact"),
        };
        let (basis, at) = (self.port.applied(), event_time(timestamp));
        let event = Event {
            status,
            timestamp,
            arrival: Arrival { basis, at },
        };
        self.feed(&device, Input::Event(uri, event));
    }

    pub(crate) fn superseded(self: &Arc<Self>, device: &DeviceId, uri: &ContactUri) {
        self.feed(device, Input::Superseded(uri.clone()));
    }

    pub(super) fn feed(self: &Arc<Self>, device: &DeviceId, input: Input) {
        if let Some(job) = self.step(device, input) {
            self.spawn(device.clone(), job);
        }
    }

    fn bindings(&self, device: &DeviceId) -> DeviceBindings {
        let session = Some(self.node.lock())
            .filter(|node| node.online)
            .and_then(|node| node.session);
        let holdings = self.router.services.get().map(|services| services.floating.current());
        DeviceBindings::read(
            &self.port.local(),
            device,
            self.port.here(),
            session,
            holdings.unwrap_or_default(),
        )
    }

    /// Applies an input. The device is blocked until the outcome of the returned job is applied in turn.
    pub(super) fn step(self: &Arc<Self>, device: &DeviceId, input: Input) -> Option<Job> {
        if !matches!(input, Input::Done(_)) {
            // What follows from this input waits for the current job.
            self.backlog.lock().expedite(device);
        }
        let mut queue = self.queue();
        // Read under the lock, so that a device never sees the map or the clock go backwards.
        let (map, now) = (self.bindings(device), now());
        tracing::trace!(%device, ?input, "registration input");
        let (mut next, mut is_granted) = (None, false);
        for effect in state::step(queue.devices.entry(device.clone()).or_default(), input, &map, now) {
            tracing::trace!(%device, ?effect, "registration effect");
            match effect {
                Effect::Run(job) => next = Some(job),
                Effect::Grant => is_granted = true,
                Effect::Check(when) => {
                    queue.schedule(device, when, now.instant);
                    self.wake.notify_one();
                }
                // The receiver ends only with the bridge.
                Effect::RerouteCalls => drop(self.reroute.send(Trigger::Moved(device.clone()))),
            }
        }
        if let Some((services, state)) = self.router.services.get().zip(queue.devices.get(device))
            && (map.holdings.has_addresses() || !services.floating.unplaced.borrow().is_empty())
        {
            let (floating, is_unplaced) = (&services.floating, state.unplaced(&map).is_some());
            floating.note_inherited(self.port.here(), device, state.inherited());
            floating.unplaced.send_if_modified(|all| match is_unplaced {
                true => all.insert(device.clone()),
                false => all.remove(device),
            });
        }
        drop(queue);
        if is_granted {
            self.grant(device);
        }
        next
    }

    /// Hands a turn to the oldest reservation. If that has given up, the turn is dropped and so released.
    fn grant(self: &Arc<Self>, device: &DeviceId) {
        let mut reservations = self.reservations.lock();
        let writer = reservations.get_mut(device).and_then(VecDeque::pop_front);
        reservations.retain(|_, waiting| !waiting.is_empty());
        drop(reservations);
        let turn = Turn {
            owner: Some(Arc::<Self>::clone(self)),
            device: device.clone(),
            restored: Vec::new(),
        };
        drop(writer.map(|writer| writer.send(turn)));
    }

    /// Runs a job and those that follow from it. The task outlives the link, so a deletion is never left half done.
    pub(super) fn spawn(self: &Arc<Self>, device: DeviceId, job: Job) {
        let this = Arc::clone(self);
        if !job.action.is_for_asterisk() {
            tokio::spawn(async move { this.run(device, job).await });
            return;
        }
        if self.backlog.lock().push(device, job.is_urgent, job) {
            tokio::spawn(async move {
                let pop = || this.backlog.lock().pop();
                while let Some((device, job)) = pop() {
                    this.run(device, job).await;
                }
            });
        }
    }

    /// Consecutive requests to Asterisk do not queue again, so that a deletion directly follows its last check.
    async fn run(self: &Arc<Self>, device: DeviceId, job: Job) {
        let (is_for_asterisk, mut next) = (job.action.is_for_asterisk(), Some(job));
        while let Some(job) = next.take_if(|job| job.action.is_for_asterisk() == is_for_asterisk) {
            let Job { uri, action, since, .. } = job;
            let run = SEEN_AT.scope(SystemTime::now() - since.elapsed(), self.perform(&device, &uri, action));
            let result = AssertUnwindSafe(run).catch_unwind().await;
            if !is_for_asterisk {
                let _turn = self.turn.lock().await;
                tokio::task::yield_now().await;
            }
            let outcome = match result {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(error)) => {
                    tracing::warn!(%device, contact = %uri, %error, "contact request failed; checking the device");
                    Outcome::Failed(match error {
                        BackendError::Ari(error) if !error.is_transient() => Failure::Refused,
                        BackendError::Ari(AriError::Refused { .. }) => Failure::Busy,
                        _ => Failure::Unknown,
                    })
                }
                Err(_) => {
                    tracing::error!(%device, "a registration job panicked; this is a bug");
                    Outcome::Failed(Failure::Unknown)
                }
            };
            if matches!(outcome, Outcome::Ended(Ended::Gone)) {
                tracing::debug!(%device, contact = %uri, "deleted a stale contact");
                self.count(|counts| counts.stale_deleted += 1);
                self.untracked.lock().deleted(&device, &uri, Instant::now());
            }
            next = self.step(&device, Input::Done(outcome));
        }
        if let Some(job) = next {
            self.spawn(device, job);
        }
    }

    async fn perform(&self, device: &DeviceId, uri: &ContactUri, action: Action) -> BackendResult<Outcome> {
        let (source, aor, uri) = (source_of(&self.client, uri.as_str()), device.as_str(), uri.as_str());
        let read = || source.read(aor, uri);
        Ok(match action {
            Action::Propose(command) => {
                self.router.registering.note(device.clone());
                match self.port.propose(*command).await {
                    Ok(proposed) => self.committed(device, proposed),
                    Err(error) => {
                        tracing::warn!(%device, %error, "failed to record a registration change; will retry");
                        Outcome::Failed(Failure::Unknown)
                    }
                }
            }
            Action::SyncReplica => match self.port.linearizable(SYNC_TIMEOUT).await {
                Ok(_) => Outcome::Synced,
                Err(_) => Outcome::Failed(Failure::Busy),
            },
            Action::AskPeers(rivals) => Outcome::Answers(peers::ask(&*self.port, self.peers(), device, rivals).await),
            Action::ReadContact => {
                // Asterisk may be ahead of the map from here on.
                self.router.registering.note(device.clone());
                let fields = read().await?;
                let is_foreign = fields.is_some()
                    && Driver::of_contact(uri).is_none()
                    && Box::pin(self.client.check_foreign(&*self.port, device)).await?;
                Outcome::Read(fields.filter(|_| !is_foreign))
            }
            Action::Survey => Outcome::Surveyed(Box::pin(self.survey(device)).await?),
            Action::PlaceContact(Fields(fields)) => {
                let placed = self
                    .client
                    .put_object(ObjectType::Contact, &contact_id(aor, uri), &fields)
                    .await?;
                Outcome::Read(Some(placed))
            }
            Action::ExpireContact => Outcome::Written(source.expire(aor, uri).await?),
            Action::PurgeContact => Outcome::Ended(source.purge(aor, uri).await?),
            Action::DeleteContact(expected) => Outcome::Ended(match read().await? {
                Some(fields) if fields != expected => Ended::Renewed,
                Some(_) if source.delete(aor, uri).await? => Ended::Gone,
                _ => Ended::NotThere,
            }),
            Action::RestoreContact(fields) => {
                tracing::debug!(%device, contact = uri, "restoring a contact that was refreshed during its deletion");
                Outcome::Written(source.restore(aor, uri, &fields).await?)
            }
        })
    }

    async fn survey(&self, device: &DeviceId) -> Result<Option<(Listing, Fields)>, AriError> {
        let started = Instant::now();
        let Some(aor) = self.client.get_object(ObjectType::Aor, device.as_str()).await? else {
            return Ok(None);
        };
        if self.client.check_foreign(&*self.port, device).await? {
            return Ok(None);
        }
        let contacts = match aor.all("contact").all(str::is_empty) {
            true => Vec::new(),
            false => self.client.live_contacts_of(device.as_str()).await?,
        };
        let listing = Listing {
            contacts,
            started,
            after: None,
            is_check: false,
        };
        Ok(Some((listing, aor)))
    }

    /// Counts and logs the reply to a bind or an unbind.
    pub(super) fn committed(&self, device: &DeviceId, proposed: Proposed) -> Outcome {
        match &proposed.reply {
            Reply::Bound { .. } => self.count(|counts| counts.bound += 1),
            Reply::BindingRefused { by } => {
                tracing::info!(%device, node = %by.node, "contact not bound: the device is registered elsewhere")
            }
            Reply::Refused(Refusal::SessionEnded { session, .. }) => self.session_ended(*session),
            Reply::Refused(why) => tracing::warn!(%device, %why, "the map refused a registration change"),
            _ => self.count(|counts| counts.unbound += 1),
        }
        Outcome::Committed(proposed)
    }
}

impl ContactOwner for Registrations {
    fn reserve(self: Arc<Self>, device: &DeviceId, granted: oneshot::Sender<Turn>) {
        self.reservations
            .lock()
            .entry(device.clone())
            .or_default()
            .push_back(granted);
        self.feed(device, Input::Reserve);
    }

    fn release(self: Arc<Self>, device: &DeviceId, restored: &[String]) {
        let restored = restored.iter().filter_map(|uri| ContactUri::new(alias(uri)).ok());
        self.feed(device, Input::Release(restored.collect()));
    }
}

fn now() -> Now {
    Now {
        instant: Instant::now(),
        wall: SystemTime::now(),
    }
}

/// Converts an event's timestamp to the monotonic clock. A process that was paused reads its events late.
pub(super) fn event_time(timestamp: Option<SystemTime>) -> Instant {
    let delay = timestamp
        .and_then(|at| at.elapsed().ok())
        .filter(|delay| *delay < MAX_EVENT_DELAY);
    let now = Instant::now();
    now.checked_sub(delay.unwrap_or_default()).unwrap_or(now)
}
