//! Three nodes and one device. Every event, request, response and replica update is a move that a test can delay.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use fed_core::{
    command::{Command, Expect, Reply},
    event::{Change, UnboundWhy},
    features::floating::FloatingAddress,
    ids::{ContactUri, DeviceId, NodeId, SessionId, UserId},
    kinds::RecordCommand,
    records::{self, Device, DigestCredentials, NodeState, User},
};
use futures::FutureExt;

use super::registrar::Registrar;
use crate::{
    bridge::registration::{
        queue::Queue,
        state::{
            Action, Answer, Answers, Arrival, DeviceBindings, Effect, Event, Failure, Input, Job, Listing, Now,
            Outcome, Rival, When, step,
        },
    },
    client::{ContactStatus, Ended, Fields},
    port::{MapEvent, MapPort, MapSnapshot, MapWatch, memory::MemoryMap},
    runtime::floating::{Holdings, Tenure},
};

pub(super) const NODES: usize = 3;

const FLOATING: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Something that happens at one node. Contacts are named by a letter, and a capital is on the floating address.
#[derive(Clone, Copy, Debug)]
pub(super) enum Move {
    /// The registrar accepts a contact and removes the one it replaces.
    Register(char),
    /// The registrar accepts a contact and keeps the others.
    Add(char),
    Unregister(char),
    /// A slow listing makes Asterisk report a contact that has been removed.
    Announce(char),
    /// Asterisk reports a contact of an aor that was untracked as new, because it loads it for the first time.
    Load(char),
    /// Asterisk probes its contacts, which answer or do not.
    Qualify(bool),
    /// The oldest event arrives.
    Event,
    LoseEvent,
    /// Asterisk dates the waiting events now, as it does if it is behind.
    DelayEvents,
    /// The running job takes effect or, if it has, its response arrives. Or the aor's update takes its next step.
    Work,
    /// The running job, or its response, times out.
    Fail,
    /// The replica catches up and its changes are dispatched.
    Replicate,
    RequestCheck,
    /// A due check reads the contacts or, if it has, its listing is applied.
    Check,
    /// Lists the contacts of a realtime aor that Asterisk does not track.
    Poll,
    /// Provisioning wants to rewrite the aor, which removes its contacts and restores them.
    UpdateAor,
    /// Events in flight are lost, the session ends and a full resync is requested.
    Reconnect,
    RestartAsterisk,
    /// fed-node ends, and keeps only its watermark. Asterisk continues.
    Stop,
    Start,
    /// The node loses the others, which end its session.
    Isolate,
    Heal,
    /// The host gets or loses the floating address.
    Hold(bool),
    /// The claims of the nodes that it reaches arrive, and the others expire.
    Claims,
    Wait(u64),
}

#[derive(PartialEq)]
enum Process {
    Running,
    Isolated,
    Stopped,
}

enum AorUpdate {
    Granted,
    Removed(Vec<(ContactUri, Fields)>),
    Restored(Vec<ContactUri>),
}

pub(super) struct Node {
    id: NodeId,
    pub(super) asterisk: Registrar,
    process: Process,
    /// An earlier release reports no lifetimes.
    pub(super) is_released_version: bool,
    queue: Queue,
    session: Option<SessionId>,
    watermark: Option<Arrival>,
    polled: Option<Arrival>,
    replica: MapSnapshot,
    changes: Box<dyn MapWatch>,
    pub(super) job: Option<Job>,
    response: Option<Outcome>,
    update: Option<AorUpdate>,
    listing: Option<Listing>,
    pub(super) has_address: bool,
    tenure: Option<Tenure>,
}

impl Node {
    fn is_busy(&self) -> bool {
        self.job.is_some() || self.response.is_some()
    }

    fn bindings(&self) -> DeviceBindings {
        let holdings = Holdings(Some([(FLOATING, self.tenure.clone())].into()));
        DeviceBindings::read(&self.replica, &alice(), self.id, self.session, Arc::new(holdings))
    }
}

pub(super) struct World {
    pub(super) map: MemoryMap,
    pub(super) nodes: [Node; NODES],
    start: Instant,
    elapsed: Duration,
    /// How long each move takes.
    pub(super) tick: Duration,
    /// The moves so far, and the jobs they started as `<node> <action> <contact>`.
    pub(super) trace: Vec<String>,
}

fn alice() -> DeviceId {
    DeviceId::new("alice").expect("an id")
}

fn uri(letter: char) -> ContactUri {
    let transport = format!(";x-ast-txp={}", FloatingAddress::transport(FLOATING, "udp"));
    let parameter = if letter.is_ascii_uppercase() { &transport } else { "" };
    ContactUri::new(format!("sip:{letter}@h{parameter}")).expect("a contact")
}

fn letter(uri: &ContactUri) -> char {
    uri.as_str().as_bytes()[4].into()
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
        let mut floating = FloatingAddress::default();
        floating.candidate = Vec::from(["n1", "n2", "n3"].map(String::from));
        let put = RecordCommand::put(&FloatingAddress::id(FLOATING), &floating, expect);
        map.apply(put.expect("a record").into());
        let nodes = [1, 2, 3].map(NodeId).map(|id| {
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
                asterisk: Registrar::new(),
                process: Process::Running,
                is_released_version: false,
                queue: Queue::new(Duration::from_secs(5)),
                session: Some(open_session(&map, id)),
                watermark: None,
                polled: None,
                replica: map.snapshot(),
                changes: map.port(id).watch(map.snapshot().revision),
                job: None,
                response: None,
                update: None,
                listing: None,
                has_address: false,
                tenure: None,
            }
        });
        Self {
            map,
            nodes,
            start: Instant::now(),
            elapsed: Duration::ZERO,
            tick: Duration::from_millis(1),
            trace: Vec::new(),
        }
    }

    /// Changes the device's limit, which keeps its bindings.
    pub(super) fn limit(&self, max_contacts: u8) {
        let stored = self.map.snapshot().view().device(&alice()).expect("reads");
        let (mut device, expect) = (stored.expect("a device").value, Expect::Any);
        device.max_contacts = max_contacts;
        self.map.apply(Command::PutDevice { device, expect });
    }

    /// The hosts' wall clocks are hours apart, and their seconds begin at different times.
    fn now(&self, n: usize) -> Now {
        Now {
            instant: self.start + self.elapsed,
            wall: SystemTime::UNIX_EPOCH + Duration::from_millis(1_000_000_000 + 7_200_300 * n as u64) + self.elapsed,
        }
    }

    /// The contacts in all registrars.
    pub(super) fn registered(&self) -> Vec<(usize, char)> {
        let at = |n: usize| {
            self.nodes[n]
                .asterisk
                .uris()
                .into_iter()
                .map(move |uri| (n, letter(&uri)))
        };
        sorted((0..NODES).flat_map(at))
    }

    pub(super) fn bound(&self) -> Vec<(usize, char)> {
        bound(&self.map.snapshot())
    }

    /// Makes a move at node `n`. Returns `None` if there was nothing to do.
    pub(super) fn play(&mut self, n: usize, step: Move) -> Option<()> {
        self.elapsed += self.tick;
        self.trace.push(format!("{n}:{step:?}"));
        let played = self.play_at_asterisk(n, step).or_else(|| self.play_at_node(n, step));
        if played.is_none() {
            self.elapsed -= self.tick;
            self.trace.pop();
        }
        played
    }

    fn play_at_asterisk(&mut self, n: usize, step: Move) -> Option<()> {
        let now = self.now(n);
        let asterisk = &mut self.nodes[n].asterisk;
        match step {
            Move::Register(contact) => {
                asterisk.register(&uri(contact), now);
                asterisk.remove(now, |uri, _| letter(uri) != contact);
            }
            Move::Add(contact) => asterisk.register(&uri(contact), now),
            Move::Unregister(contact) => asterisk.remove(now, |uri, _| letter(uri) == contact),
            Move::Announce(contact) if asterisk.read(&uri(contact)).is_none() => {
                asterisk.report(&uri(contact), ContactStatus::NonQualified, now);
            }
            Move::Load(contact) => asterisk.report(&uri(contact), ContactStatus::NonQualified, now),
            Move::Qualify(answers) => {
                asterisk.qualify(
                    [ContactStatus::Unreachable, ContactStatus::Reachable][usize::from(answers)],
                    now,
                );
                // Nothing tells a write in the same millisecond from a copy of this event.
                self.elapsed += Duration::from_millis(1);
            }
            Move::LoseEvent => drop(asterisk.events.pop_front()?),
            Move::DelayEvents => asterisk.events.iter_mut().for_each(|event| event.2 = now),
            Move::Wait(ms) => self.elapsed += Duration::from_millis(ms),
            _ => return None,
        }
        Some(())
    }

    fn play_at_node(&mut self, n: usize, step: Move) -> Option<()> {
        let now = self.now(n);
        let node = &mut self.nodes[n];
        match step {
            Move::Start if node.process == Process::Stopped => {
                (node.process, node.queue) = (Process::Running, Queue::new(Duration::from_secs(5)));
                (node.replica, node.queue.resync) = (self.map.snapshot(), true);
                node.changes = self.map.port(node.id).watch(node.replica.revision);
                node.asterisk.events.clear();
                node.tenure = None;
                self.read_addresses(n);
            }
            Move::Hold(has_address) if node.has_address != has_address => {
                node.has_address = has_address;
                self.read_addresses(n);
            }
            _ if node.process == Process::Stopped => return None,
            Move::Claims => {
                let reaches = |other: &&Node| [other, &&self.nodes[n]].iter().all(|of| of.process == Process::Running);
                let released = self.nodes.iter().filter(reaches).filter(|other| !other.has_address);
                let released = released.map(|other| other.id).collect();
                let tenure = self.nodes[n].tenure.as_mut().filter(|own| own.released != released)?;
                tenure.released = released;
                self.feed(n, Input::Holdings);
            }
            Move::Event => {
                let (uri, status, at) = node.asterisk.events.pop_front()?;
                let millis = at
                    .wall
                    .duration_since(SystemTime::UNIX_EPOCH)
                    .expect("after 1970")
                    .as_millis();
                let event = Event {
                    status,
                    timestamp: Some(SystemTime::UNIX_EPOCH + Duration::from_millis(millis as u64)),
                    arrival: Arrival {
                        basis: node.replica.revision,
                        at: at.instant,
                    },
                };
                self.feed(n, Input::Event(uri, event));
            }
            Move::Work if node.update.is_some() => self.update_aor(n),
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
            Move::Replicate if node.process == Process::Running => return self.replicate(n),
            Move::RequestCheck => node.queue.schedule(&alice(), When::Now, now.instant),
            Move::Check if node.process == Process::Running => return self.check(n),
            Move::Poll => {
                let listing = Listing {
                    contacts: node.asterisk.list(now),
                    started: now.instant,
                    after: node.polled.replace(Arrival {
                        basis: node.replica.revision,
                        at: now.instant,
                    }),
                    is_check: false,
                };
                self.feed(n, Input::Listed(listing));
            }
            Move::UpdateAor => self.feed(n, Input::Reserve),
            Move::Reconnect | Move::RestartAsterisk | Move::Stop => {
                self.end_session(n);
                while self.play(n, Move::Work).is_some() {}
                let node = &mut self.nodes[n];
                node.asterisk.events.clear();
                node.queue.devices.entry(alice()).or_default().disconnected();
                match step {
                    Move::RestartAsterisk => node.asterisk.restart(),
                    Move::Stop => node.process = Process::Stopped,
                    _ => {}
                }
            }
            Move::Isolate => {
                node.process = Process::Isolated;
                self.end_session(n);
            }
            Move::Heal if node.process == Process::Isolated => node.process = Process::Running,
            _ => return None,
        }
        Some(())
    }

    fn read_addresses(&mut self, n: usize) {
        let began = self.now(n).instant;
        let node = &mut self.nodes[n];
        node.tenure = node.has_address.then(|| Tenure {
            began,
            since: node.replica.revision,
            released: Default::default(),
            inherited: Arc::default(),
        });
        if node.process != Process::Stopped {
            self.feed(n, Input::Holdings);
        }
    }

    fn end_session(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        (node.listing, node.queue.resync) = (None, true);
        if let Some(session) = node.session.take() {
            self.map.apply(Command::EndSession { session });
        }
    }

    /// Plays until the nodes that can work have nothing left to do.
    pub(super) fn settle(&mut self) {
        for _ in 0..2_000 {
            let before = self.trace.len();
            for step in [Move::Event, Move::Replicate, Move::Work, Move::Check, Move::Claims] {
                for n in 0..NODES {
                    self.play(n, step);
                }
            }
            if self.trace.len() == before {
                if self
                    .nodes
                    .iter()
                    .all(|node| node.process != Process::Running || node.queue.is_settled())
                {
                    return;
                }
                self.elapsed += Duration::from_millis(250);
            }
        }
        panic!("the nodes never settle: {}", self.trace[..300].join(", "));
    }

    fn feed(&mut self, n: usize, input: Input) {
        let now = self.now(n);
        let node = &mut self.nodes[n];
        let map = node.bindings();
        for effect in step(node.queue.devices.entry(alice()).or_default(), input, &map, now) {
            match effect {
                Effect::Run(job) => {
                    assert!(!node.is_busy() && node.update.is_none(), "two jobs at once");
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
                        Action::Survey => "survey",
                        Action::PlaceContact(_) => "place",
                    };
                    self.trace.push(format!("{n} {name} {}", letter(&job.uri)));
                    node.job = Some(job);
                }
                Effect::Grant => {
                    assert!(!node.is_busy() && node.update.is_none(), "two writers at once");
                    node.update = Some(AorUpdate::Granted);
                }
                Effect::Check(when) => node.queue.schedule(&alice(), when, now.instant),
                Effect::RerouteCalls => {}
            }
        }
    }

    pub(super) fn record_watermark(&mut self, n: usize) {
        let (basis, at) = (self.map.snapshot().revision, self.now(n).instant);
        self.nodes[n].watermark = Some(Arrival { basis, at });
    }

    fn update_aor(&mut self, n: usize) {
        let now = self.now(n);
        let Node { asterisk, update, .. } = &mut self.nodes[n];
        match update.take().expect("an update") {
            AorUpdate::Granted => {
                asterisk.purge(now);
                let saved = asterisk
                    .uris()
                    .into_iter()
                    .filter_map(|uri| Some((uri.clone(), asterisk.read(&uri)?)));
                *update = Some(AorUpdate::Removed(saved.collect()));
                asterisk.remove(now, |_, _| true);
            }
            AorUpdate::Removed(mut saved) => {
                saved.retain(|(uri, _)| asterisk.read(uri).is_none());
                *update = Some(AorUpdate::Restored(saved.iter().map(|(uri, _)| uri.clone()).collect()));
                saved
                    .into_iter()
                    .for_each(|(uri, fields)| asterisk.write(&uri, fields, now));
            }
            AorUpdate::Restored(uris) => self.feed(n, Input::Release(uris)),
        }
    }

    fn perform(&mut self, n: usize, Job { uri, action, .. }: Job) -> Outcome {
        let now = self.now(n);
        let node = &mut self.nodes[n];
        let asterisk = &mut node.asterisk;
        match action {
            Action::AskPeers(rivals) => Outcome::Answers(self.answers(n, rivals)),
            Action::Propose(_) | Action::SyncReplica if node.process == Process::Isolated => {
                Outcome::Failed(Failure::Unknown)
            }
            Action::Propose(command) => Outcome::Committed(self.map.apply(*command)),
            Action::SyncReplica => {
                node.replica = self.map.snapshot();
                Outcome::Synced
            }
            Action::ReadContact => Outcome::Read(asterisk.read(&uri)),
            Action::Survey => {
                let listing = Listing {
                    contacts: asterisk.list(now),
                    started: now.instant,
                    after: None,
                    is_check: false,
                };
                Outcome::Surveyed(Some((listing, Fields::default())))
            }
            Action::PlaceContact(fields) => {
                asterisk.write(&uri, fields.clone(), now);
                Outcome::Read(Some(fields))
            }
            Action::ExpireContact => Outcome::Written(asterisk.expire(&uri, now)),
            Action::PurgeContact => {
                asterisk.purge(now);
                Outcome::Ended(asterisk.read(&uri).map_or(Ended::Gone, |_| Ended::Renewed))
            }
            Action::DeleteContact(expected) => Outcome::Ended(match asterisk.read(&uri) {
                Some(fields) if asterisk.is_classic && fields == expected => {
                    asterisk.remove(now, |other, _| *other == uri);
                    Ended::Gone
                }
                found => found.map_or(Ended::NotThere, |_| Ended::Renewed),
            }),
            Action::RestoreContact(_) if asterisk.is_classic => Outcome::Written(false),
            Action::RestoreContact(fields) => {
                asterisk.write(&uri, fields, now);
                Outcome::Written(true)
            }
        }
    }

    fn answers(&self, asker: usize, rivals: Vec<Rival>) -> Answers {
        let answer = |rival: Rival| {
            let n = rival.0.0 as usize - 1;
            [asker, n]
                .iter()
                .all(|n| self.nodes[*n].process == Process::Running)
                .then_some(())?;
            let mut evidence = self.nodes[n]
                .queue
                .devices
                .get(&alice())?
                .evidence(&rival.1, self.now(n));
            evidence.remaining_us.take_if(|_| self.nodes[n].is_released_version);
            let (asked, round_trip) = (self.now(asker).instant, Duration::ZERO);
            Some((
                rival,
                Answer {
                    asked,
                    round_trip,
                    evidence,
                },
            ))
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
                    UnboundWhy::Dead => drop(self.play_at_node(n, Move::RequestCheck)),
                    _ => {}
                }
            }
        }
        if self.nodes[n].tenure.is_some() {
            self.feed(n, Input::Holdings);
        }
        Some(())
    }

    fn check(&mut self, n: usize) -> Option<()> {
        let now = self.now(n);
        let node = &mut self.nodes[n];
        if let Some(listing) = node.listing.take() {
            node.session.get_or_insert_with(|| open_session(&self.map, node.id));
            node.replica = self.map.snapshot();
            self.feed(n, Input::Listed(listing));
            return Some(());
        }
        node.queue.expire(node.replica.revision, now.instant);
        node.queue.next_batch(now.instant)?;
        node.listing = Some(Listing {
            contacts: node.asterisk.list(now),
            started: now.instant,
            after: node.watermark,
            is_check: true,
        });
        Some(())
    }
}

fn bound(snapshot: &MapSnapshot) -> Vec<(usize, char)> {
    let bindings = snapshot.view().live_bindings_of(&alice()).expect("readable");
    sorted(
        bindings
            .iter()
            .map(|b| (b.value.node.0 as usize - 1, letter(&b.value.contact))),
    )
}

pub(super) fn sorted(places: impl IntoIterator<Item = (usize, char)>) -> Vec<(usize, char)> {
    let mut places = Vec::from_iter(places);
    places.sort_unstable();
    places
}

fn open_session(map: &MemoryMap, node: NodeId) -> SessionId {
    match map.apply(Command::OpenSession { node }).reply {
        Reply::SessionOpened { session } => session,
        other => panic!("no session: {other:?}"),
    }
}
