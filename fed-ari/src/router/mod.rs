//! The router: calls ask where to go, through FastAGI or through Stasis, and get channel variables back.
//!
//! Both shells ask the same [`decide`]; Asterisk's own `Dial` then connects, so a call outlives fed-node. The answer carries every
//! later stage with it, for a fed-node that is gone when its turn comes; one that is there is asked who comes next, and where, when nobody answered.
//! Asked again is for a device that moved away between the answer and the ringing.

mod beyond;
mod clocks;
mod decide;
mod fastagi;
mod places;
mod recent;
mod relay;
mod remote;
mod resolver;
mod session;
mod source;
mod stasis;
mod ticket;
mod turns;
mod used;
mod variables;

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
    ids::{DeviceId, NodeId},
    route::Cause,
    services::{Live, Service},
};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub use decide::{Ask, Decision, Leg, Moment, Question, Stage, decide, in_vain};
pub use fastagi::FastAgi;
pub use places::FastAgiStats;
pub(crate) use recent::Recent;
pub use session::{AgiReply, Handler, Session};
pub(crate) use source::LiveState;
pub use stasis::answer_stasis;
pub use ticket::OwnDial;
pub use turns::Turn;
pub use variables::{Told, Variables, at_once, contacts, devices, question, told, variables};

use self::{
    beyond::Beyond,
    decide::decide_from,
    resolver::Resolver,
    session::Handlers,
    source::{ChannelView, Source},
    ticket::Ticket,
    used::{Noting, UsedFile},
};
use crate::{
    port::{MapPort, MapSnapshot, decide_settled, fresh_or_stale},
    render::trunk,
    sip,
};

/// Q.850: normal, unspecified. A gateway may refuse a call with it; so does this node when it takes one back.
const NORMAL_UNSPECIFIED: u8 = 31;

/// How long a call may wait for a linearizable read before the last known map has to do.
pub const READ_BUDGET: Duration = Duration::from_millis(50);

/// How long a node that did not answer SIP is waited for when somebody there is called.
const ONCE_MORE: Duration = Duration::from_millis(250);

/// How many calls asked, and what they were told.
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
    port: Arc<dyn MapPort>,
    used: Mutex<ReplayGuard>,
    /// What a later process of this node will know of `used`.
    list: Option<UsedFile>,
    nonce: AtomicU32,
    counters: Counters,
    /// Devices to whose registrations here calls were sent.
    recent: Recent<DeviceId>,
    /// What was dialled by calls that were taken back.
    recalled: Recent<String>,
    /// Calls that the redirect server sent elsewhere, by Call-ID.
    redirected: Recent<String>,
    tickets: Recent<String, Ticket>,
    resolver: Resolver,
    beyond: Beyond,
    clocks: clocks::Clocks,
    handlers: Handlers,
    /// Notified when a service call crosses a trunk.
    crossed: Notify,
    /// Authenticates sessions.
    pub(crate) ari: OnceLock<crate::client::AriClient>,
    pub(crate) live_state: OnceLock<Arc<dyn LiveState>>,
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

    /// A router over this map that remembers in memory alone which capabilities were used.
    pub fn new(port: Arc<dyn MapPort>) -> Self {
        // Begins anywhere, so that a restart does not repeat what is still good.
        let start = RandomState::new().hash_one(std::process::id()) as u32;
        let router = Self {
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
            clocks: clocks::Clocks::default(),
            handlers: Handlers::default(),
            crossed: Notify::new(),
            ari: OnceLock::new(),
            live_state: OnceLock::new(),
        };
        router.register_built_in();
        router
    }

    /// The federation's calls and round-robin positions as this channel sees them; `""` for a dry run.
    pub fn live<'a>(&'a self, channel: &'a str) -> impl Live + 'a {
        ChannelView(self.live_state.get().map(|state| &**state), channel)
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
        self.ask_from(ask, &Source::default()).await
    }

    async fn ask_from(&self, ask: &Ask, source: &Source) -> Decision {
        let snapshot = self.look(ask.question).await;
        let (decision, noting) = self.answer(ask, source, snapshot).await;
        noting.done().await;
        decision
    }

    /// The map as a question needs it. May be taken as soon as the call is there, while it still says what it wants.
    async fn look(&self, question: Question) -> MapSnapshot {
        match question {
            Question::Route | Question::Moved => fresh_or_stale(&*self.port, READ_BUDGET).await,
            // Whether a capability is good does not depend on where anybody is.
            Question::Trunk => self.port.local(),
        }
    }

    /// Nothing is to be told of the decision before the capability that it took is noted.
    async fn answer(&self, ask: &Ask, source: &Source, snapshot: MapSnapshot) -> (Decision, Noting) {
        if ask.again && !self.recalled.holds(&ask.dialled) {
            // The cause by which the dialplan knows a call that was taken back came from somewhere else this time.
            let refused = Decision::Refuse {
                cause: NORMAL_UNSPECIFIED,
                why: "this node did not cancel the call for rerouting".into(),
            };
            return (refused, Noting::default());
        }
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
        let offline = |(decided, _): &(Result<Decision, _>, _)| {
            let offline = match decided {
                Ok(Decision::Refuse { cause, .. }) => *cause == Cause::Offline.q850(),
                Ok(Decision::Dial { stages, .. }) => {
                    stages.first().and_then(Stage::service) == Some(Service::MailboxUnavailable)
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
        let decision = decided.unwrap_or_else(|error| Decision::Refuse {
            cause: Cause::Unavailable.q850(),
            why: format!("the map cannot be read: {error}"),
        });
        let silent = self.still_silent(decision.nodes()).await;
        let mut decision = decision.without(&silent);
        self.clocks.translate(&mut decision, &snapshot);
        self.resolver.resolve(&mut decision).await;
        decision.nodes().for_each(|node| self.beyond.note(node, trunk(node)));
        self.count(ask, &decision, snapshot.stale && ask.question == Question::Route);
        for device in devices(&decision) {
            self.recent.note(device);
        }
        (decision, noting)
    }

    /// Notes that a call to what was dialled is being taken back, from a phone that has gone or a node that has died: the dialplan may ask
    /// about it once more.
    pub fn recalling(&self, dialled: &str) {
        self.recalled.note(dialled.to_owned());
    }

    /// Notes that the redirect server answered a call with the places where the device is now: it is on the right way, whoever moves. `to`: the other
    /// node, where this Asterisk called its endpoint `device`.
    pub fn redirected(&self, call_id: &str, device: &str, to: Option<NodeId>) {
        self.redirected.note(call_id.to_owned());
        if let Some(node) = to {
            self.beyond.note(node, device.to_owned());
        }
    }

    /// True where the redirect server sent the call elsewhere a moment ago; never for the empty Call-ID of an Asterisk that does not tell it.
    pub fn was_redirected(&self, call_id: &str) -> bool {
        !call_id.is_empty() && self.redirected.holds(call_id)
    }

    /// True where a call was told to ring this device's registrations here a moment ago: it may be ringing one that has just gone.
    pub fn rang_here(&self, device: &DeviceId) -> bool {
        self.recent.holds(device)
    }

    /// Waits until calls were sent to other nodes, and says to which; each is told once.
    pub async fn sent_beyond(&self) -> BTreeSet<NodeId> {
        self.beyond.sent().await
    }

    /// The PJSIP endpoints by which calls were sent to a node that may ring still.
    pub fn endpoints_to(&self, node: NodeId) -> Vec<String> {
        self.beyond.endpoints(node)
    }

    /// Notes whether a node's Asterisk answers SIP: while it does not, no call is sent there. True where that is news.
    pub fn set_silent(&self, node: NodeId, is_silent: bool) -> bool {
        self.beyond.set_silent(node, is_silent)
    }

    /// The nodes whose Asterisks do not answer SIP.
    pub(crate) fn silent(&self) -> BTreeSet<NodeId> {
        self.beyond.silent()
    }

    /// Those of these nodes whose Asterisks do not answer SIP: they are asked once more, since the network may just have been mended. Takes a
    /// quarter of a second where one is silent, and nothing otherwise.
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

    fn count(&self, ask: &Ask, decision: &Decision, stale: bool) {
        let counter = match decision {
            Decision::Dial { .. } => &self.counters.dialled,
            Decision::Refuse { cause, why } => {
                match ask.question {
                    // Nobody is known who comes after those who did not answer.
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
fn unix_s() -> u32 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u32::try_from(now.as_secs()).unwrap_or(u32::MAX)
}
