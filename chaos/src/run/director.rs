//! Carries out the steps of a plan on an arena, at their times, and writes down what was really done to whom.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::arena::Arena;
use super::clients::Clients;
use super::clocks::Rated;
use super::done::{Done, names};
use super::journal::{Entry, Journal};
use super::observers::{Watcher, look};
use super::roles::{Roles, needs_leader};
use super::{RunFailure, at, storm};
use crate::plan::{Action, Scenario, Selector};
use crate::seeded::Seeded;
use crate::watch::WatchReport;

/// How old a node's word may be to count as now.
const RECENT_NS: i64 = 400_000_000;
/// What a node says when it has replaced its state by a snapshot of another's.
pub(super) const INSTALLED: &str = "a snapshot was installed";
/// What a node says that gets the rest of a snapshot.
const RESUMED: &str = "resuming an interrupted snapshot transfer";
/// How often processes are looked at.
const INSPECT: Duration = Duration::from_millis(250);

/// Who carries out a plan.
pub(super) struct Director<'a> {
    pub(super) arena: Arena,
    pub(super) journal: Journal,
    pub(super) runtime: &'a Runtime,
    pub(super) random: Seeded,
    stop_looking: CancellationToken,
    interrupted: CancellationToken,
    said: &'a dyn Fn(&str),
    /// Who was paused, and until when.
    pub(super) resumes: Vec<(Instant, usize)>,
    /// Those who work while a plan is played; nobody does in a lab.
    pub(super) clients: Option<Arc<Clients>>,
    /// Clocks that go faster or slower by the last order.
    pub(super) rated: Vec<Rated>,
    looked_at: usize,
    /// Questions to nodes that were cut off.
    pub(super) probes: Vec<JoinHandle<()>>,
    storms: Vec<JoinHandle<()>>,
}

impl<'a> Director<'a> {
    pub(super) fn new(
        arena: Arena,
        journal: Journal,
        seed: u64,
        runtime: &'a Runtime,
        stop_looking: CancellationToken,
        said: &'a dyn Fn(&str),
    ) -> Self {
        let interrupted = CancellationToken::new();
        runtime.spawn(cancel_on_signal(interrupted.clone()));
        let mut director = Director {
            arena,
            journal,
            runtime,
            random: Seeded::new(seed),
            stop_looking,
            interrupted,
            said,
            resumes: Vec::new(),
            clients: None,
            rated: Vec::new(),
            looked_at: 0,
            probes: Vec::new(),
            storms: Vec::new(),
        };
        director.look_at_new();
        director
    }

    /// Tells those who ask whom they may ask.
    pub(super) fn tell_addresses(&self, clients: &Clients, watchers: &[Arc<Watcher>]) {
        let addresses = self.arena.clients_addresses();
        for watcher in watchers {
            watcher.ask(addresses.clone());
        }
        clients.ask(addresses);
    }

    /// Carries out every step at its time.
    pub(super) fn play(
        &mut self,
        Scenario { plan, mishaps, .. }: &Scenario,
        clients: &Arc<Clients>,
        watchers: &[Arc<Watcher>],
    ) -> Result<(), RunFailure> {
        self.clients = Some(clients.clone());
        let begin = Instant::now();
        let mut mishaps = Vec::from_iter(mishaps.iter().filter_map(|mishap| Some((mishap.at()?, *mishap))));
        mishaps.sort_by(|a, b| b.0.total_cmp(&a.0));
        let mut suffer_until = |director: &mut Self, seconds: f64| {
            while let Some((at, mishap)) = mishaps.pop_if(|(at, _)| *at <= seconds) {
                director.wait_until(begin + Duration::from_secs_f64(at))?;
                director.suffer(mishap)?;
            }
            director.wait_until(begin + Duration::from_secs_f64(seconds))
        };
        for (number, step) in plan.steps.iter().enumerate() {
            suffer_until(self, step.at)?;
            let next = plan.steps.get(number + 1).map_or(plan.seconds, |next| next.at);
            self.act(&step.action, next - step.at)?;
            self.look_at_new();
            self.tell_addresses(clients, watchers);
        }
        suffer_until(self, plan.seconds)?;
        self.tell_clocks();
        Ok(())
    }

    /// Ends all faults and waits until all members hold the same; the revision they hold then.
    pub(super) fn settle(&mut self, patience: Duration) -> Result<u64, RunFailure> {
        for storm in self.storms.drain(..) {
            let _ = self.runtime.block_on(storm);
        }
        for probe in self.probes.drain(..) {
            let _ = self.runtime.block_on(probe);
        }
        self.heal()?;
        self.heal_disks();
        for (_, node) in std::mem::take(&mut self.resumes) {
            self.arena.resume(node)?;
        }
        self.arena.start_all()?;
        self.journal.write(Entry::Healed {
            at_ns: self.journal.now_ns(),
        });
        let deadline = Instant::now() + patience;
        loop {
            self.look_after()?;
            let recent = self.journal.recent(RECENT_NS);
            let members = self.arena.members();
            let here: Vec<_> = recent
                .iter()
                .filter(|sample| members.contains(&(sample.node - 1)))
                .collect();
            let same = here
                .windows(2)
                .all(|two| (two[0].applied, &two[0].hash) == (two[1].applied, &two[1].hash));
            if here.len() == members.len() && same && here.iter().all(|sample| sample.quorum) {
                self.journal.write(Entry::Equal {
                    at_ns: self.journal.now_ns(),
                });
                break;
            }
            if Instant::now() > deadline {
                break;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        self.runtime
            .block_on(storm::look_for_missing(&self.journal, &self.arena.clients_addresses()));
        Ok(self.revision())
    }

    /// The highest revision that a member has.
    pub(super) fn revision(&self) -> u64 {
        let recent = self.journal.recent(RECENT_NS);
        recent.iter().map(|sample| sample.revision).max().unwrap_or(0)
    }

    /// Writes down the rest.
    pub(super) fn finish(mut self, watched: WatchReport, refused: BTreeMap<String, usize>) -> Result<(), RunFailure> {
        self.look_after()?;
        self.tell_disks();
        self.tell_wires();
        self.journal.write(Entry::Refused { codes: refused });
        for (number, node) in self.arena.nodes.iter_mut().enumerate() {
            let path = node.process.process().log().to_owned();
            let log = std::fs::read(&path).map_err(|error| at(&path, error))?;
            self.journal
                .write(what_is_said(number + 1, &String::from_utf8_lossy(&log)));
        }
        for (number, node) in self.arena.nodes.iter().enumerate() {
            self.journal.write(Entry::Memory {
                node: number + 1,
                bytes: node.memory,
            });
        }
        self.journal.write(Entry::Watched {
            changes: watched.changes,
            faults: watched.faults,
        });
        self.journal.entries().map(drop).map_err(RunFailure::Broken)
    }

    /// What is known of the members now; waits a moment for a leader if there seems to be none.
    pub(super) fn roles(&self) -> Roles {
        let deadline = Instant::now() + Duration::from_secs(3);
        loop {
            let roles = Roles::new(self.arena.members(), &self.journal.recent(RECENT_NS));
            if roles.leader.is_some() || Instant::now() > deadline {
                return roles;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub(super) fn act(&mut self, action: &Action, window: f64) -> Result<(), RunFailure> {
        let roles = if needs_leader(action) {
            self.roles()
        } else {
            Roles::new(self.arena.members(), &[])
        };
        let done = match action {
            Action::Split { shape } => self.split(*shape, &roles, window)?,
            Action::CutOneWay { from, to } => {
                self.one_way(*from, *to, &roles, "nothing passes", |wire| wire.cut = true)?
            }
            Action::Clog { from, to } => self.one_way(*from, *to, &roles, "clogged", |wire| wire.clogged = true)?,
            Action::Unclog { from, to } => {
                self.one_way(*from, *to, &roles, "unclogged", |wire| wire.clogged = false)?
            }
            Action::Wires { wire } => {
                self.arena.rewire(|wires| wires.change_all(|one| *one = *wire))?;
                Done::of(format!("every wire: {wire}"))
            }
            Action::Heal => {
                self.heal()?;
                Done::of("every wire is whole".into())
            }
            Action::Kill { who } => self.kill(*who, &roles, window)?,
            Action::Start { who } => {
                let nodes = self.hit(*who, &roles)?;
                for node in &nodes {
                    self.arena.start_node(*node)?;
                }
                Done::of(format!("start {}", names(&nodes)))
            }
            Action::RestartLoop { who, times, gap_ms } => self.restart_loop(*who, *times, *gap_ms)?,
            Action::Pause { who, ms } => self.pause(*who, *ms, &roles)?,
            Action::Clock { who, offset_s, rate } => self.set_clocks(*who, *offset_s, *rate, &roles)?,
            Action::Add => self.add()?,
            Action::Remove { who } => self.remove(*who, &roles)?,
            Action::Replace { who } => self.replace(*who, &roles)?,
            Action::InterruptedRemove { who, after_ms } => self.interrupted_remove(*who, *after_ms, &roles)?,
            Action::InterruptedSnapshot { who } => self.interrupted_snapshot(*who, &roles)?,
            Action::PowerCut { who, torn } => self.power_cut(*who, *torn, &roles, window)?,
            Action::Disk { who, fault } => self.set_disks(*who, *fault, &roles)?,
            Action::Damage { who, place, torn } => self.damage(*who, *place, *torn, &roles)?,
            Action::Storm { changes } => {
                let (journal, addresses) = (self.journal.clone(), self.arena.clients_addresses());
                let name = format!("s{}", self.storms.len());
                let at_ns = journal.now_ns();
                let storm = storm::storm(journal, addresses, name, *changes, at_ns);
                self.storms.push(self.runtime.spawn(storm));
                let mut done = Done::of(format!("{changes} changes at once"));
                done.at_ns = Some(at_ns);
                done
            }
        };
        self.record(done);
        Ok(())
    }

    pub(super) fn record(&self, done: Done) {
        (self.said)(&done.words);
        self.journal.write(Entry::Fault {
            at_ns: done.at_ns.unwrap_or_else(|| self.journal.now_ns()),
            words: done.words,
            lost_leader: done.lost_leader,
            cover: done.cover,
        });
    }

    /// Who is meant. A step that is done to nobody would prove nothing and look as if it did.
    pub(super) fn hit(&mut self, who: Selector, roles: &Roles) -> Result<Vec<usize>, RunFailure> {
        let nodes = roles.select(who, &mut self.random);
        if nodes.is_empty() {
            let members = names(&roles.members);
            return Err(RunFailure::Plan(format!(
                "a step is for {who}, and that is none of {members}"
            )));
        }
        Ok(nodes)
    }

    /// The one who is meant.
    pub(super) fn hit_one(&mut self, who: Selector, roles: &Roles) -> Result<usize, RunFailure> {
        self.hit(who, roles).map(|nodes| nodes[0])
    }

    /// A number by chance.
    pub(super) fn draw(&mut self) -> u64 {
        self.random.bits()
    }

    /// Looks after the processes until then.
    pub(super) fn wait_until(&mut self, then: Instant) -> Result<(), RunFailure> {
        loop {
            self.look_after()?;
            let now = Instant::now();
            if now >= then {
                return Ok(());
            }
            let resume = self.resumes.iter().map(|(at, _)| *at).min().unwrap_or(then);
            let wake = then.min(resume).min(now + INSPECT);
            std::thread::sleep(wake.saturating_duration_since(now));
        }
    }

    fn look_after(&mut self) -> Result<(), RunFailure> {
        if self.interrupted.is_cancelled() {
            return Err(RunFailure::Interrupted);
        }
        let now = Instant::now();
        let (due, later) = std::mem::take(&mut self.resumes)
            .into_iter()
            .partition(|(at, _)| *at <= now);
        self.resumes = later;
        for (_, node) in due {
            self.arena.resume(node)?;
        }
        let (broken, ended) = self.arena.inspect();
        let at_ns = self.journal.now_ns();
        for words in broken {
            (self.said)(&words);
            self.journal.write(Entry::Broken { at_ns, words });
        }
        for words in ended {
            (self.said)(&words);
            self.journal.write(Entry::Ended { at_ns, words });
        }
        Ok(())
    }

    /// Somebody looks at every node from its beginning on.
    pub(super) fn look_at_new(&mut self) {
        for number in self.looked_at..self.arena.nodes.len() {
            let address = self.arena.nodes[number].process.access();
            self.runtime.spawn(look(
                self.journal.clone(),
                number + 1,
                address,
                self.stop_looking.clone(),
            ));
        }
        self.looked_at = self.arena.nodes.len();
    }
}

/// What the log of a node tells of.
fn what_is_said(node: usize, log: &str) -> Entry {
    let panics = log
        .lines()
        .filter(|line| line.contains("panicked at"))
        .map(str::to_owned);
    Entry::Log {
        node,
        installed: log.lines().filter(|line| line.contains(INSTALLED)).count(),
        resumed: log.lines().filter(|line| line.contains(RESUMED)).count(),
        panics: panics.collect(),
    }
}

async fn cancel_on_signal(interrupted: CancellationToken) {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut interrupt), Ok(mut terminate)) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    interrupted.cancel();
}
