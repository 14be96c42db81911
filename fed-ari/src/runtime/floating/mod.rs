//! Follows who holds each floating address. Nothing here needs a quorum, and without a record nothing runs.
//!
//! Each candidate reads its host's addresses, and reports them to the other nodes outside the Raft log.

mod holdings;
mod host;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant, UNIX_EPOCH},
};

use fed_core::{
    edge::is_edge,
    event::Change,
    features::floating::FloatingAddress,
    ids::{ContactUri, DeviceId, NodeId},
    kinds::Kind,
    kv::StoreError,
    map::MapView,
    records::NodeState,
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use self::holdings::{Claim, Claims};
pub(crate) use self::holdings::{Hold, Holdings, Inheritance, Inheritances, Tenure};
pub use self::host::interfaces;
use super::{
    Follower, Services,
    peers::{PeerError, PeerRequest, Senders},
};

const CLAIM: PeerRequest<Claim, ()> = PeerRequest::new("floating-claim", Senders::Members);
/// With the sender's Unix time.
const INHERITED: PeerRequest<(u64, Inheritances), ()> = PeerRequest::new("floating-inherited", Senders::Members);

/// Between two claims to a fellow candidate, and to any other node. A change is sent at once.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(5)];
/// A claim is valid for this many intervals.
const VALIDITY: u32 = 3;
/// How long a call waits for the contact of its phone during a takeover.
const PLACED_WITHIN: Duration = Duration::from_secs(1);

/// A floating address of the map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) ip: IpAddr,
    pub(crate) record: FloatingAddress,
    /// Those that exist.
    pub(crate) candidates: Vec<NodeId>,
}

impl Address {
    pub(crate) fn all(view: &MapView<'_>) -> Result<Vec<Self>, StoreError> {
        let mut all = Vec::new();
        for (ip, record) in FloatingAddress::all(view)? {
            let mut candidates = Vec::new();
            for name in &record.candidate {
                candidates.extend(view.node_by_name(name)?.map(|node| node.value.id));
            }
            all.push(Self { ip, record, candidates });
        }
        Ok(all)
    }
}

/// Whose answer proves that a new holder is on the network, and has not got its address by being cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Witness {
    /// Any other node, which answers a claim.
    Node,
    /// A phone on a floating address, which answers a qualify.
    Phone,
}

pub(crate) struct Floating {
    pub(crate) holdings: watch::Sender<Arc<Holdings>>,
    /// The addresses for which this node is a candidate.
    pub(crate) own: watch::Sender<Vec<Address>>,
    claims: Mutex<Claims>,
    has_claim: Notify,
    /// When each last answered this node.
    answered: Mutex<BTreeMap<Witness, Instant>>,
    /// Signals a witness's first answer in a tenure.
    pub(crate) has_answer: Notify,
    /// This node's, and the last that each other holder has sent.
    inherited: Mutex<BTreeMap<NodeId, Inheritances>>,
    /// The devices with a contact that this node has yet to place.
    pub(crate) unplaced: watch::Sender<BTreeSet<DeviceId>>,
    /// Those of them that a call waits for.
    pub(crate) wanted: watch::Sender<BTreeSet<DeviceId>>,
}

impl Floating {
    pub(super) fn new() -> Self {
        Self {
            holdings: watch::Sender::new(Arc::new(Holdings(None))),
            own: watch::Sender::default(),
            claims: Mutex::default(),
            has_claim: Notify::new(),
            answered: Mutex::default(),
            has_answer: Notify::new(),
            inherited: Mutex::default(),
            unplaced: watch::Sender::default(),
            wanted: watch::Sender::default(),
        }
    }

    pub(crate) fn current(&self) -> Arc<Holdings> {
        Arc::clone(&self.holdings.borrow())
    }

    /// Replaces what this node has inherited for a device.
    pub(crate) fn note_inherited(&self, here: NodeId, device: &DeviceId, contacts: Vec<(ContactUri, Inheritance)>) {
        let mut all = self.inherited.lock();
        match contacts.is_empty() {
            true => drop(all.get_mut(&here).and_then(|own| own.remove(device))),
            false => drop(all.entry(here).or_default().insert(device.clone(), contacts)),
        }
    }

    fn note_answer(&self, witness: Witness) {
        let before = self.answered.lock().insert(witness, Instant::now());
        if self.current().held().any(|(_, tenure)| before < Some(tenure.began)) {
            self.has_answer.notify_one();
        }
    }

    /// Takes each contact that Asterisk reports as reachable.
    pub(crate) fn note_reachable(&self, uri: &str) {
        if FloatingAddress::of_contact(uri).is_some_and(|address| self.current().holds(address)) {
            self.note_answer(Witness::Phone);
        }
    }

    /// Whether a witness has answered since this node got an address.
    pub(crate) fn is_confirmed(&self, address: IpAddr, witness: Witness) -> bool {
        let answered = self.answered.lock().get(&witness).copied();
        (self.current().held()).any(|(held, tenure)| held == address && answered >= Some(tenure.began))
    }

    /// Whether the last claim of a node is valid.
    pub(crate) fn has_reported(&self, node: NodeId) -> bool {
        let mut claims = self.claims.lock();
        holdings::expire(&mut claims, Instant::now());
        claims.contains_key(&node)
    }

    /// Whether one of these other nodes would serve the phones of an address.
    pub(crate) fn is_any_ready(&self, nodes: &[NodeId]) -> bool {
        self.is_any_ready_since(nodes, None)
    }

    /// Whether another candidate has reported that it is ready since this node got the address. The last claim of a
    /// holder that has died is still valid after the takeover.
    pub(crate) fn has_confirmed_heir(&self, address: &Address) -> bool {
        let began = (self.current().held()).find_map(|(held, tenure)| (held == address.ip).then_some(tenure.began));
        self.is_any_ready_since(&address.candidates, began)
    }

    fn is_any_ready_since(&self, nodes: &[NodeId], since: Option<Instant>) -> bool {
        let mut claims = self.claims.lock();
        holdings::expire(&mut claims, Instant::now());
        holdings::is_any_ready(&claims, nodes, since)
    }
}

impl Services {
    /// Puts the contacts of these devices ahead of the others in a takeover, and waits for them.
    pub(crate) async fn inherit(&self, devices: &[DeviceId]) {
        let (floating, holdings) = (&self.floating, self.floating.current());
        let is_heritable = |device: &&DeviceId| {
            let bindings = self.port.local().view().bindings_of(device).unwrap_or_default();
            let mut elsewhere = bindings.iter().filter(|binding| binding.value.node != self.port.here());
            elsewhere.any(|binding| matches!(holdings.of(&binding.value.contact), Hold::Held(_)))
        };
        let devices = devices.iter().take_while(|_| holdings.held().next().is_some());
        let devices = BTreeSet::from_iter(devices.filter(is_heritable).cloned());
        if !devices.is_empty() {
            let mut unplaced = floating.unplaced.subscribe();
            floating.unplaced.send_modify(|all| all.extend(devices.iter().cloned()));
            floating.wanted.send_modify(|all| all.extend(devices.iter().cloned()));
            let placed = async { unplaced.wait_for(|all| all.is_disjoint(&devices)).await.is_ok() };
            let _ = timeout(PLACED_WITHIN, placed).await;
        }
    }

    /// The nodes that hold an address: this one first, and then the one that got it last. More than one is a split.
    pub(crate) fn holders(&self, address: IpAddr) -> Vec<NodeId> {
        let (mut claims, now) = (self.floating.claims.lock(), Instant::now());
        holdings::expire(&mut claims, now);
        let here = self.floating.current().holds(address).then(|| self.port.here());
        here.into_iter()
            .chain(holdings::claimants(&claims, address, now))
            .collect()
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(CLAIM, move |from, mut claim: Claim| {
        let addresses = Address::all(&shared.port.local().view()).unwrap_or_default();
        let may_hold = |ip: &IpAddr| addresses.iter().any(|of| of.ip == *ip && of.candidates.contains(&from));
        claim.held.retain(|ip, _| may_hold(ip));
        claim.valid_ms = claim.valid_ms.min(millis(INTERVALS[1] * VALIDITY));
        shared.floating.claims.lock().insert(from, (Instant::now(), claim));
        shared.floating.has_claim.notify_one();
        std::future::ready(Ok(()))
    });
    let shared = Arc::clone(services);
    services
        .peers
        .handle(INHERITED, move |from, (sent, mut all): (u64, Inheritances)| {
            let now = unix_s();
            for (_, contact) in all.values_mut().flatten() {
                contact.expiry = now.saturating_add(contact.expiry.saturating_sub(sent));
            }
            shared.floating.inherited.lock().insert(from, all);
            std::future::ready(Ok(()))
        });
}

/// Runs until the map stops.
pub(super) async fn follow(services: &Arc<Services>) {
    let matters = |change: &Change| {
        matches!(change, Change::NodePut { .. } | Change::NodeDeleted { .. })
            || Follower::is_of(change, &[FloatingAddress::NAME])
    };
    loop {
        let snapshot = services.port.local();
        let (revision, plan) = (snapshot.revision, Plan::read(&snapshot.view(), services.port.here()));
        drop(snapshot);
        let watch = async {
            match plan {
                Ok(plan) => plan.run(services).await,
                Err(error) => tracing::warn!(%error, "failed to read the floating addresses"),
            }
            std::future::pending().await
        };
        tokio::select! {
            () = watch => {}
            is_running = Follower::changed(&*services.port, revision, matters) => if !is_running {
                return;
            },
        }
    }
}

/// What this node has to watch, and whom to report it to.
struct Plan {
    addresses: Vec<Address>,
    /// Each other member with its interval.
    peers: Vec<(NodeId, Duration)>,
    is_drained: bool,
}

impl Plan {
    fn read(view: &MapView<'_>, here: NodeId) -> Result<Self, StoreError> {
        let addresses = Address::all(view)?;
        let nodes = if addresses.is_empty() {
            Vec::new()
        } else {
            view.nodes()?
        };
        let nodes = || nodes.iter().map(|node| &node.value);
        let is_fellow = |id| (addresses.iter()).any(|of| [here, id].iter().all(|node| of.candidates.contains(node)));
        let others = nodes().filter(|node| node.id != here && !is_edge(node));
        Ok(Self {
            peers: Vec::from_iter(others.map(|node| (node.id, INTERVALS[usize::from(!is_fellow(node.id))]))),
            is_drained: nodes().any(|node| node.id == here && node.state == NodeState::Draining),
            addresses,
        })
    }

    async fn run(self, services: &Arc<Services>) {
        let mut own = self.addresses.clone();
        own.retain(|address| address.candidates.contains(&services.port.here()));
        (services.floating.own).send_if_modified(|before| std::mem::replace(before, own.clone()) != own);
        if own.is_empty() {
            return self.update(services, &[]);
        }
        let (changes, mut senders) = (host::Changes::subscribe(), JoinSet::new());
        loop {
            match interfaces() {
                Ok(own) => self.update(services, &Vec::from_iter(own.iter().map(|(network, _)| network.addr()))),
                Err(error) => tracing::debug!(%error, "failed to read this host's addresses"),
            }
            if senders.is_empty() {
                for (node, interval) in &self.peers {
                    senders.spawn(report(Arc::clone(services), *node, *interval, self.is_drained));
                }
            }
            tokio::select! {
                () = changes.next() => {}
                () = services.floating.has_claim.notified() => {}
                () = sleep(INTERVALS[0]) => {}
            }
        }
    }

    fn update(&self, services: &Services, own: &[IpAddr]) {
        let (floating, now, here) = (&services.floating, Instant::now(), services.port.here());
        let before = floating.current();
        let mut claims = floating.claims.lock();
        holdings::expire(&mut claims, now);
        let begin = || {
            let all = floating.inherited.lock();
            let others = all.iter().filter(|(node, _)| **node != here);
            Tenure {
                began: now,
                since: services.port.applied(),
                released: BTreeSet::new(),
                inherited: Arc::new(others.flat_map(|(_, contacts)| contacts.clone()).collect()),
            }
        };
        let held = (self.addresses.iter()).map(|of| (of.ip, of.candidates.contains(&here) && own.contains(&of.ip)));
        let after = before.next(held, &claims, begin);
        drop(claims);
        for Address { ip: address, .. } in &self.addresses {
            match (before.holds(*address), after.holds(*address)) {
                (false, true) => tracing::info!(%address, "this server holds a floating address"),
                (true, false) => tracing::info!(%address, "this server no longer holds a floating address"),
                _ => {}
            }
        }
        if after != *before {
            floating.holdings.send_replace(Arc::new(after));
        }
    }
}

/// Keeps one node informed. A node that does not answer delays no other.
async fn report(services: Arc<Services>, node: NodeId, interval: Duration, is_drained: bool) {
    let (floating, here) = (&services.floating, services.port.here());
    let (mut holdings, mut sent) = (floating.holdings.subscribe(), None::<(Instant, Inheritances)>);
    loop {
        let current = Arc::clone(&holdings.borrow_and_update());
        let claim = Claim {
            held: (current
                .held()
                .map(|(address, tenure)| (address, millis(tenure.began.elapsed()))))
            .collect(),
            is_ready: !is_drained && services.ami().is_some(),
            valid_ms: millis(interval * VALIDITY),
        };
        let limit = INTERVALS[0] + services.port.round_trip(node);
        let reply = services.peers.ask(node, CLAIM, &claim, limit).await;
        if !matches!(reply, Err(PeerError::Unreachable(_))) {
            floating.note_answer(Witness::Node);
        }
        if reply.is_err() {
            // It may be restarting.
            sent = None;
        } else if interval == INTERVALS[0] && sent.as_ref().is_none_or(|(at, _)| at.elapsed() > INTERVALS[1]) {
            let own = (
                unix_s(),
                floating.inherited.lock().get(&here).cloned().unwrap_or_default(),
            );
            let is_known = sent.as_ref().is_some_and(|(_, known)| *known == own.1);
            if is_known || services.peers.ask(node, INHERITED, &own, limit).await.is_ok() {
                sent = Some((Instant::now(), own.1));
            }
        }
        let _ = timeout(interval, holdings.changed()).await;
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

fn unix_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
