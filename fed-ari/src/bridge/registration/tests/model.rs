//! Two nodes and one device. Every event, request, response and replica update is a move that a test can delay.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{
    command::{Command, Expect, Reply},
    event::{Change, UnboundWhy},
    ids::{ContactUri, DeviceId, NodeId, Revision, SessionId, UserId},
    records::{self, Device, DigestCredentials, NodeState, User},
};
use futures::FutureExt;

use crate::{
    bridge::registration::{
        queue::Queue,
        state::{
            Action, Age, Ages, Arrival, DeviceBindings, Effect, Failure, Input, Job, Listing, Outcome, Rival, When,
            step,
        },
    },
    client::{Contact, Ended, Fields, has_run_out},
    port::{MapEvent, MapPort, MapSnapshot, MapWatch, memory::MemoryMap},
};

/// Something that happens at one node. Contacts are named by a letter.
#[derive(Clone, Copy, Debug)]
pub(super) enum Move {
    /// The registrar accepts a contact and removes the one it replaces.
    Register(char),
    /// The registrar accepts a contact and keeps the others.
    Add(char),
    Unregister(char),
    /// Asterisk reports a contact as present, whether it is or not.
    Announce(char),
    /// The oldest event arrives.
    Event,
    LoseEvent,
    /// The oldest event may be a qualify, so it is withheld while its contact is read.
    DoubtEvent,
    /// The running job takes effect or, if it has, its response arrives.
    Work,
    /// The running job, or its response, times out.
    Fail,
    /// The replica catches up and its changes are dispatched.
    Replicate,
    RequestCheck,
    /// A due check reads the contacts or, if it has, its listing is applied.
    Check,
    /// Events in flight are lost, the session ends and a full resync is requested.
    Reconnect,
    Wait(u64),
}

pub(super) struct Node {
    id: NodeId,
    contacts: Vec<(ContactUri, Fields)>,
    /// Contact, whether it is present, and timestamp.
    pub(super) events: VecDeque<(ContactUri, bool, Instant)>,
    queue: Queue,
    session: Option<SessionId>,
    pub(super) watermark: Option<Revision>,
    replica: MapSnapshot,
    changes: Box<dyn MapWatch>,
    pub(super) job: Option<Job>,
    response: Option<Outcome>,
    listing: Option<Listing>,
}

impl Node {
    pub(super) fn is_busy(&self) -> bool {
        self.job.is_some() || self.response.is_some()
    }

    fn read(&self, uri: &ContactUri) -> Option<Fields> {
        Some(self.contacts.iter().find(|(found, _)| found == uri)?.1.clone())
    }

    fn write(&mut self, uri: &ContactUri, fields: Fields, now: Instant) {
        self.contacts.retain(|(found, _)| found != uri);
        self.contacts.push((uri.clone(), fields));
        self.events.push_back((uri.clone(), true, now));
    }

    fn remove(&mut self, now: Instant, which: impl Fn(&ContactUri, &Fields) -> bool) {
        let removed = self.contacts.extract_if(.., |(uri, fields)| which(uri, fields));
        self.events.extend(removed.map(|(uri, _)| (uri, false, now)));
    }

    fn purge(&mut self, now: Instant) {
        self.remove(now, |_, fields| has_run_out(fields));
    }

    fn bindings(&self) -> DeviceBindings {
        DeviceBindings::read(&self.replica, &alice(), self.id, self.session)
    }

    /// Where this node's replica has the device.
    pub(super) fn bound(&self) -> Vec<(usize, char)> {
        let bindings = self.replica.view().live_bindings_of(&alice()).expect("readable");
        bindings
            .iter()
            .map(|b| (b.value.node.0 as usize - 1, letter(&b.value.contact)))
            .collect()
    }
}

pub(super) struct World {
    pub(super) map: MemoryMap,
    pub(super) nodes: [Node; 2],
    now: Instant,
    /// The moves so far, and the jobs they started as `<node> <action> <contact>`.
    pub(super) trace: Vec<String>,
}

fn alice() -> DeviceId {
    DeviceId::new("alice").expect("an id")
}

fn uri(letter: char) -> ContactUri {
    ContactUri::new(format!("sip:{letter}@h")).expect("a contact")
}

fn letter(uri: &ContactUri) -> char {
    uri.as_str().as_bytes()[4].into()
}

fn fields(expiry: usize) -> Fields {
    Fields(vec![
        ("expiration_time".into(), expiry.to_string()),
        ("user_agent".into(), "phone".into()),
    ])
}

impl World {
    pub(super) fn new(max_contacts: u8) -> Self {
        let (map, expect) = (MemoryMap::new(), Expect::Any);
        let user = User::new(UserId::new("alice").expect("an id"));
        let credentials = DigestCredentials {
            realm: "federated".into(),
            md5_ha1: "0".repeat(32),
        };
        let mut device = Device::new(alice(), user.id.clone(), credentials);
        device.max_contacts = max_contacts;
        map.apply(Command::PutUser { user, expect });
        map.apply(Command::PutDevice { device, expect });
        let nodes = [1, 2].map(NodeId).map(|id| {
            let node = records::Node {
                id,
                name: format!("n{id}"),
                peer_address: format!("127.0.0.{id}:7401"),
                client_address: format!("127.0.0.{id}:7400"),
                sip_address: format!("127.0.0.{id}:5060"),
                asterisk_version: None,
                capabilities: Vec::new(),
                state: NodeState::Up,
                weight: 1,
                zone: None,
            };
            map.apply(Command::PutNode { node, expect });
            Node {
                id,
                contacts: Vec::new(),
                events: VecDeque::new(),
                queue: Queue::new(Duration::from_secs(5)),
                session: Some(open_session(&map, id)),
                watermark: None,
                replica: map.snapshot(),
                changes: map.port(id).watch(map.snapshot().revision),
                job: None,
                response: None,
                listing: None,
            }
        });
        Self {
            map,
            nodes,
            now: Instant::now(),
            trace: Vec::new(),
        }
    }

    /// The contacts in both registrars.
    pub(super) fn registered(&self) -> Vec<(usize, char)> {
        let at = |n: usize| self.nodes[n].contacts.iter().map(move |(uri, _)| (n, letter(uri)));
        at(0).chain(at(1)).collect()
    }

    /// Makes a move at node `n`. Returns `None` if there was nothing to do.
    pub(super) fn play(&mut self, n: usize, step: Move) -> Option<()> {
        self.now += Duration::from_millis(1);
        self.trace.push(format!("{n}:{step:?}"));
        let played = self.try_play(n, step);
        if played.is_none() {
            self.trace.pop();
        }
        played
    }

    fn try_play(&mut self, n: usize, step: Move) -> Option<()> {
        let (node, now) = (&mut self.nodes[n], self.now);
        match step {
            Move::Register(contact) | Move::Add(contact) => {
                node.purge(now);
                node.write(&uri(contact), fields(1_000 + self.trace.len()), now);
                node.remove(now, |uri, _| {
                    matches!(step, Move::Register(_)) && letter(uri) != contact
                });
            }
            Move::Unregister(contact) => node.remove(now, |uri, _| letter(uri) == contact),
            Move::Announce(contact) => node.events.push_back((uri(contact), true, now)),
            Move::Event => {
                let basis = node.replica.revision;
                match node.events.pop_front()? {
                    (uri, true, at) => self.feed(n, Input::ContactUp(uri, Arrival { basis, at })),
                    (uri, false, at) => self.feed(n, Input::ContactDown(uri, at)),
                }
            }
            Move::LoseEvent => drop(node.events.pop_front()?),
            Move::DoubtEvent => {
                let (uri, ..) = node.events.pop_front()?;
                node.queue.devices.get_mut(&alice())?.interrupt_eviction(&uri);
            }
            Move::Work => match node.job.take() {
                Some(job) => self.nodes[n].response = Some(self.perform(n, job)),
                None => {
                    let outcome = node.response.take()?;
                    self.feed(n, Input::Done(outcome));
                }
            },
            Move::Fail => {
                node.is_busy().then_some(())?;
                (node.job, node.response) = (None, None);
                self.feed(n, Input::Done(Outcome::Failed(Failure::Unknown)));
            }
            Move::Replicate => return self.replicate(n),
            Move::RequestCheck => node.queue.schedule(&alice(), When::Now, now),
            Move::Check => return self.check(n),
            Move::Reconnect => {
                let session = node.session.take()?;
                (node.listing, node.queue.resync) = (None, true);
                self.map.apply(Command::EndSession { session });
                while self.play(n, Move::Work).is_some() {}
                self.nodes[n].events.clear();
                self.nodes[n].queue.devices.entry(alice()).or_default().disconnected();
            }
            Move::Wait(ms) => self.now += Duration::from_millis(ms),
        }
        Some(())
    }

    /// Plays until both nodes have nothing left to do.
    pub(super) fn settle(&mut self) {
        for _ in 0..1_000 {
            let before = self.trace.len();
            for step in [Move::Event, Move::Replicate, Move::Work, Move::Check] {
                self.play(0, step);
                self.play(1, step);
            }
            if self.trace.len() == before {
                if self.nodes.iter().all(|node| node.queue.is_settled()) {
                    return;
                }
                self.now += Duration::from_millis(500);
            }
        }
        panic!("the nodes never settle: {}", self.trace.join(", "));
    }

    fn feed(&mut self, n: usize, input: Input) {
        let node = &mut self.nodes[n];
        let map = node.bindings();
        for effect in step(node.queue.devices.entry(alice()).or_default(), input, &map, self.now) {
            match effect {
                Effect::Run(job) => {
                    assert!(!node.is_busy(), "two jobs at once");
                    let name = match &job.action {
                        Action::Propose(command) => match **command {
                            Command::Bind { basis: Some(_), .. } => "bind",
                            Command::Bind { .. } => "offer",
                            _ => "unbind",
                        },
                        Action::SyncReplica => "sync",
                        Action::AskPeers(_) => "ask",
                        Action::ReadContact => "read",
                        Action::ExpireContact => "expire",
                        Action::PurgeContact | Action::DeleteContact(_) => "delete",
                        Action::RestoreContact(_) => "restore",
                    };
                    self.trace.push(format!("{n} {name} {}", letter(&job.uri)));
                    node.job = Some(job);
                }
                Effect::Check(when) => node.queue.schedule(&alice(), when, self.now),
                Effect::RerouteCalls => {}
            }
        }
    }

    fn perform(&mut self, n: usize, Job { uri, action, .. }: Job) -> Outcome {
        let (node, now) = (&mut self.nodes[n], self.now);
        match action {
            Action::Propose(command) => Outcome::Committed(self.map.apply(*command)),
            Action::SyncReplica => {
                node.replica = self.map.snapshot();
                Outcome::Synced
            }
            Action::AskPeers(rivals) => Outcome::Ages(self.ages(1 - n, rivals)),
            Action::ReadContact => Outcome::Read(node.read(&uri)),
            Action::ExpireContact => {
                Outcome::Written(node.read(&uri).inspect(|_| node.write(&uri, fields(1), now)).is_some())
            }
            Action::PurgeContact => {
                node.purge(now);
                Outcome::Ended(node.read(&uri).map_or(Ended::Gone, |_| Ended::Renewed))
            }
            // This registrar refuses to expire only a contact that is missing.
            Action::DeleteContact(_) => Outcome::Ended(node.read(&uri).map_or(Ended::NotThere, |_| Ended::Renewed)),
            Action::RestoreContact(fields) => {
                node.write(&uri, fields, now);
                Outcome::Written(true)
            }
        }
    }

    fn ages(&self, n: usize, rivals: Vec<Rival>) -> Ages {
        let (asked, round_trip) = (self.now, Duration::ZERO);
        let answer = |rival: Rival| {
            let (_, (device, uri)) = &rival;
            let age = asked - self.nodes[n].queue.devices.get(device)?.registered(uri)?;
            Some((rival, Age { asked, round_trip, age }))
        };
        rivals.into_iter().filter_map(answer).collect()
    }

    fn replicate(&mut self, n: usize) -> Option<()> {
        self.nodes[n].replica = self.map.snapshot();
        let MapEvent::Changes { changes, .. } = self.nodes[n].changes.next().now_or_never()? else {
            panic!("the watch ended")
        };
        for change in changes {
            if let Change::Unbound { binding, why } = change
                && binding.node == self.nodes[n].id
            {
                match why {
                    UnboundWhy::Superseded => self.feed(n, Input::Superseded(binding.contact)),
                    UnboundWhy::Dead => self.nodes[n].queue.schedule(&alice(), When::Now, self.now),
                    _ => {}
                }
            }
        }
        Some(())
    }

    fn check(&mut self, n: usize) -> Option<()> {
        let (node, now) = (&mut self.nodes[n], self.now);
        if let Some(listing) = node.listing.take() {
            node.session.get_or_insert_with(|| open_session(&self.map, node.id));
            node.replica = self.map.snapshot();
            let rivals = node.bindings().rivals();
            let ages = Arc::new(self.ages(1 - n, rivals));
            self.feed(n, Input::Listed(Listing { ages, ..listing }));
            return Some(());
        }
        node.queue.expire(node.replica.revision, now);
        let full = node.queue.next_batch(now)?.full;
        node.purge(now);
        let contacts = node
            .contacts
            .iter()
            .map(|(uri, fields)| Contact::from_fields("alice", uri.as_str(), fields));
        node.listing = Some(Listing {
            contacts: contacts.collect(),
            started: now,
            full,
            watermark: node.watermark,
            ages: Arc::default(),
        });
        Some(())
    }
}

fn open_session(map: &MemoryMap, node: NodeId) -> SessionId {
    match map.apply(Command::OpenSession { node }).reply {
        Reply::SessionOpened { session } => session,
        other => panic!("no session: {other:?}"),
    }
}
