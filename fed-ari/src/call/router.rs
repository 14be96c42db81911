//! The router: decides calls from the map, and keeps what routing remembers between calls.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, RandomState},
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use fed_core::{
    capability::ReplayGuard,
    ids::{DeviceId, NodeId, Revision},
    route::Cause,
    services::{Live, Service},
};
use futures::future::join_all;
use parking_lot::Mutex;

use super::{
    beyond::Beyond,
    clocks::Clocks,
    decide::{Ask, Moment, Question, decide_from},
    decision::Decision,
    dialling::{Dialling, Does},
    handler::Handlers,
    resolver::Resolver,
    source::{ChannelView, Source},
    ticket::{self, Ticket},
    used::{Noting, UsedFile},
};
use crate::{
    classic::{Classic, Drivers},
    client::AriClient,
    port::{MapPort, MapSnapshot, decide_settled, fresh_or_stale},
    render::trunk,
    runtime::{Recent, Services},
    sip,
};

/// Q.850: normal, unspecified. This node cancels a leg with it for rerouting, but a gateway may also send it.
pub(super) const NORMAL_UNSPECIFIED: u8 = 31;

/// How long a call may wait for a linearizable read before the last known map has to do.
pub const READ_BUDGET: Duration = Duration::from_millis(50);

/// How long a call waits for another probe of an unresponsive server.
const ONCE_MORE: Duration = Duration::from_millis(250);

/// Longer than from `Dial`'s choice of a contact to the answer of the redirect server.
const REGISTERING: Duration = Duration::from_millis(500);

const LAST_REQUESTS: Duration = Duration::from_millis(250);

/// The numbers of routing decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RouterCounts {
    /// Calls answered with something to dial.
    pub dialled: u64,
    /// Calls refused.
    pub refused: u64,
    /// Answers from a map that may have been stale.
    pub stale: u64,
}

#[derive(Default)]
struct Counters {
    dialled: AtomicU64,
    refused: AtomicU64,
    stale: AtomicU64,
}

/// Answers calls from the map. One for each node; cheap to share.
pub struct Router {
    pub(super) port: Arc<dyn MapPort>,
    pub(super) used: Mutex<ReplayGuard>,
    /// Keeps `used` across restarts.
    pub(super) list: Option<UsedFile>,
    nonce: AtomicU32,
    counters: Counters,
    /// Devices whose registrations here were dialled recently.
    recent: Recent<DeviceId>,
    /// Devices whose binding here is just being added or removed, so that the map may disagree with Asterisk.
    pub(crate) registering: Recent<DeviceId>,
    /// What was dialled by calls that were cancelled for rerouting.
    recalled: Recent<String>,
    /// Calls that the redirect server sent elsewhere, by Call-ID.
    redirected: Recent<String>,
    pub(super) tickets: Recent<String, Ticket>,
    pub(super) resolver: Resolver,
    pub(super) beyond: Beyond,
    pub(super) clocks: Clocks,
    pub(super) handlers: Handlers,
    /// Each request in progress holds a clone.
    pub(super) requests: Arc<()>,
    /// Authenticates sessions.
    pub(crate) ari: OnceLock<AriClient>,
    pub(super) classic: OnceLock<Arc<Classic>>,
    pub(crate) services: OnceLock<Arc<Services>>,
    pub(crate) is_attached: tokio::sync::watch::Sender<()>,
}

impl Router {
    /// A router over this map that remembers in this file which capabilities were used, across restarts.
    ///
    /// Never fails: what is wrong with the file is in the log, and calls go on.
    pub fn remembering(port: Arc<dyn MapPort>, used: PathBuf) -> Self {
        let mut router = Self::new(port);
        router.list = Some(UsedFile::open(used, router.used.get_mut()));
        router
    }

    /// The device whose channel this is.
    pub(crate) fn device_of_channel(&self, channel: &str) -> Option<DeviceId> {
        let is_foreign =
            |device: &_| channel.starts_with("PJSIP/") && self.ari.get().is_some_and(|ari| ari.is_foreign(device));
        self.drivers()
            .device_of_channel(channel)
            .filter(|device| !is_foreign(device))
    }

    /// A router over this map that remembers in memory alone which capabilities were used.
    pub fn new(port: Arc<dyn MapPort>) -> Self {
        // Random, so that a restart does not repeat the nonce of a valid capability.
        let start = RandomState::new().hash_one(std::process::id()) as u32;
        Self {
            port,
            used: Mutex::new(ReplayGuard::default()),
            list: None,
            nonce: AtomicU32::new(start),
            counters: Counters::default(),
            recent: Recent::default(),
            recalled: Recent::default(),
            redirected: Recent::default(),
            tickets: Recent::new(Duration::from_secs(ticket::LIFETIME_S.into())),
            resolver: Resolver::default(),
            beyond: Beyond::default(),
            clocks: Clocks::default(),
            handlers: Handlers::default(),
            requests: Arc::default(),
            ari: OnceLock::new(),
            classic: OnceLock::new(),
            services: OnceLock::new(),
            is_attached: Default::default(),
            registering: Recent::new(REGISTERING),
        }
    }

    /// The federation's calls and round-robin positions as this channel sees them; `""` for a dry run.
    pub fn live<'a>(&'a self, channel: &'a str) -> impl Live + 'a {
        ChannelView(self.services.get(), channel)
    }

    /// Waits for the services, which are attached after the bridge has started, or never.
    pub(crate) async fn attached(&self) -> Arc<Services> {
        let mut is_attached = self.is_attached.subscribe();
        loop {
            if let Some(services) = self.services.get() {
                return Arc::clone(services);
            }
            // The sender outlives the receiver.
            let _ = is_attached.changed().await;
        }
    }

    /// See [`Services::extensions_written`].
    pub(crate) async fn extensions_written(&self, revision: Revision) {
        if let Some(services) = self.services.get() {
            services.extensions_written(revision).await;
        }
    }

    /// Waits until no request is in progress, after time for those that the dialplan has just decided to make.
    pub(crate) async fn drained(&self) {
        tokio::time::sleep(LAST_REQUESTS).await;
        while Arc::strong_count(&self.requests) > 1 {
            tokio::time::sleep(LAST_REQUESTS / 10).await;
        }
    }

    pub(crate) fn use_classic(&self, classic: &Arc<Classic>) {
        self.classic.get_or_init(|| Arc::clone(classic));
        self.resolver
            .by_chan_sip
            .store(!classic.drivers.has_pjsip(), Ordering::Relaxed);
    }

    /// The channel drivers of this node's Asterisk.
    pub fn drivers(&self) -> Drivers {
        self.classic.get().map(|classic| classic.drivers).unwrap_or_default()
    }

    /// A number for the next capability, different from all that this node gives out within the life of one.
    pub fn next_nonce(&self) -> u32 {
        self.nonce.fetch_add(1, Ordering::Relaxed)
    }

    /// What has been answered so far.
    pub fn counts(&self) -> RouterCounts {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        RouterCounts {
            dialled: load(&self.counters.dialled),
            refused: load(&self.counters.refused),
            stale: load(&self.counters.stale),
        }
    }

    /// Decides a call. Never fails: where the map cannot be read, the call is refused as unavailable.
    pub async fn ask(&self, ask: &Ask) -> Decision {
        self.ask_from(ask, &Source::default()).await.into()
    }

    pub(super) async fn ask_from(&self, ask: &Ask, source: &Source) -> Dialling {
        let snapshot = self.look(ask.question).await;
        let (decision, noting) = self.answer(ask, source, snapshot).await;
        noting.done().await;
        decision
    }

    /// The map for a question. It can be read while the request is still arriving.
    pub(super) async fn look(&self, question: Question) -> MapSnapshot {
        match question {
            Question::Route | Question::Moved => fresh_or_stale(&*self.port, READ_BUDGET).await,
            // A capability's validity does not depend on bindings.
            Question::Trunk => self.port.local(),
        }
    }

    /// The decision must not be sent before the [`Noting`] of its capability is done.
    pub(super) async fn answer(&self, ask: &Ask, source: &Source, snapshot: MapSnapshot) -> (Dialling, Noting) {
        if ask.again && !self.recalled.holds(&ask.dialled) {
            // The cause came from the callee.
            let refused = Dialling::Refuse {
                cause: NORMAL_UNSPECIFIED,
                why: "this node did not cancel the call for rerouting".into(),
            };
            return (refused, Noting::default());
        }
        let snapshot = match ask.question {
            Question::Route => self.port.lookup(&ask.dialled).await.unwrap_or(snapshot),
            Question::Trunk | Question::Moved => snapshot,
        };
        let redeemed = self.redeem(ask);
        let request = redeemed.as_ref().unwrap_or(ask);
        let decide = |snapshot: &MapSnapshot| {
            let mut used = self.used.lock();
            let mut moment = Moment {
                unix_s: unix_s(),
                nonce: &mut || self.next_nonce(),
                used: &mut used,
                spent: None,
                stale: snapshot.stale,
            };
            let live = self.live(&source.channel);
            let decided = decide_from(
                &snapshot.view(),
                self.port.here(),
                request,
                source,
                Some(&live),
                &mut moment,
            );
            (decided, moment.spent)
        };
        let offline = |(decided, _): &(Result<Dialling, _>, _)| {
            let offline = match decided {
                Ok(Dialling::Refuse { cause, .. }) => *cause == Cause::Offline.q850(),
                Ok(Dialling::Dial { stages, .. }) => {
                    matches!(&stages[0].does, Does::Enter(call) if call.service == Service::MailboxUnavailable)
                }
                Err(_) => false,
            };
            offline && ask.question == Question::Route && ask.rang.is_empty()
        };
        let settled = decide_settled(&*self.port, READ_BUDGET, snapshot, decide, offline);
        let ((decided, spent), snapshot) = settled.await;
        let noting = match (&self.list, spent) {
            (Some(list), Some(spent)) => list.note(spent),
            _ => Noting::default(),
        };
        let decision = decided.unwrap_or_else(|error| Dialling::Refuse {
            cause: Cause::Unavailable.q850(),
            why: format!("the map cannot be read: {error}"),
        });
        let silent = self.still_silent(decision.nodes()).await;
        let mut decision = decision.without(&silent);
        self.clocks.translate(&mut decision, &snapshot);
        self.resolver.resolve(&mut decision).await;
        decision.nodes().for_each(|node| self.beyond.note(node, trunk(node)));
        self.count(ask, &decision, snapshot.stale && ask.question == Question::Route);
        for device in decision.devices() {
            self.recent.note(device);
        }
        (decision, noting)
    }

    /// Records that a call to `dialled` is being cancelled for rerouting, so that it may be routed again.
    pub fn recalling(&self, dialled: &str) {
        self.recalled.note(crate::names::unmarked(dialled).to_owned());
    }

    /// Records that the redirect server sent a call on the endpoint `device` to its current location, at the node `to`.
    pub fn redirected(&self, call_id: &str, device: &str, to: Option<NodeId>) {
        self.redirected.note(call_id.to_owned());
        if let Some(node) = to {
            self.beyond.note(node, device.to_owned());
        }
    }

    /// Whether the redirect server has just redirected the call. False for an empty Call-ID.
    pub fn was_redirected(&self, call_id: &str) -> bool {
        !call_id.is_empty() && self.redirected.holds(call_id)
    }

    /// Whether a call has just been sent to the device's registrations here.
    pub fn rang_here(&self, device: &DeviceId) -> bool {
        self.recent.holds(device)
    }

    /// Waits for calls to other nodes, and returns each such node once.
    pub async fn sent_beyond(&self) -> BTreeSet<NodeId> {
        self.beyond.sent().await
    }

    /// The PJSIP endpoints by which calls were sent to a node that may ring still.
    pub fn endpoints_to(&self, node: NodeId) -> Vec<String> {
        self.beyond.endpoints(node)
    }

    /// Records whether a node's Asterisk is unresponsive, and so gets no calls. Returns whether that changed.
    pub fn set_silent(&self, node: NodeId, is_silent: bool) -> bool {
        self.beyond.set_silent(node, is_silent)
    }

    /// The nodes whose Asterisks do not answer SIP.
    pub(crate) fn silent(&self) -> BTreeSet<NodeId> {
        self.beyond.silent()
    }

    /// Probes those of `nodes` that were unresponsive, for up to 250 ms, and returns those that still are.
    pub async fn still_silent(&self, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
        let silent = self.silent();
        let asked: BTreeSet<NodeId> = nodes.filter(|node| silent.contains(node)).collect();
        let asked = asked.into_iter().map(|node| async move {
            let answers = sip::node_answers(&*self.port, node, 1, ONCE_MORE).await;
            if answers {
                self.set_silent(node, false);
            }
            (!answers).then_some(node)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Forgets which nodes are silent.
    pub fn forget_silent(&self) {
        self.beyond.forget_silent();
    }

    fn count(&self, ask: &Ask, decision: &Dialling, stale: bool) {
        let counter = match decision {
            Dialling::Dial { .. } => &self.counters.dialled,
            Dialling::Refuse { cause, why } => {
                match ask.question {
                    // The call has merely run out of stages.
                    Question::Route if !ask.rang.is_empty() => return,
                    Question::Route => {
                        let device = ask.device.as_ref().map(tracing::field::display);
                        tracing::info!(dialled = ?ask.dialled, device, cause, why, "call refused");
                    }
                    Question::Trunk | Question::Moved => {
                        tracing::warn!(dialled = ?ask.dialled, cause, why, "incoming trunk call refused");
                    }
                }
                &self.counters.refused
            }
        };
        counter.fetch_add(1, Ordering::Relaxed);
        if stale {
            self.counters.stale.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Now, in Unix seconds; 0 on a machine whose clock is before 1970.
pub(super) fn unix_s() -> u32 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u32::try_from(now.as_secs()).unwrap_or(u32::MAX)
}
