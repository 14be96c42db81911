//! Checks that the events of calls describe the model's calls, and notes what each call must later tell.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use fed_tests::lab::Following;
use serde_json::Value;

use crate::action::Party;
use crate::check::{Failure, Promise, expect, within_deadline};
use crate::model::{Gesture, Line, LineId, Model, State};
use crate::office::Office;
use crate::play::Run;

/// Each party of a call with its state, sorted.
type Parties = Vec<(Party, String)>;

/// What the model has said about a call while it lasted.
#[derive(Debug, Default)]
pub(crate) struct Expected {
    /// The kinds of steps, each with its party.
    pub(crate) steps: BTreeSet<(&'static str, Party)>,
    pub(crate) is_answered: bool,
    pub(crate) is_emergency: bool,
    /// Whether its caller waited in a queue or menu when it was last seen.
    pub(crate) is_waiting: bool,
    /// Everybody who could be heard in it.
    pub(crate) voices: BTreeSet<Party>,
    /// How long each two parties have talked while a policy named one of them, or had named an earlier party.
    pub(crate) recorded: BTreeMap<[Party; 2], Duration>,
    talking: Option<([Party; 2], Instant)>,
    /// The first two parties who talked to each other, and the last two.
    pub(crate) talkers: Option<[[Party; 2]; 2]>,
    /// Whether another call looked the same at some time, so that these notes are incomplete.
    pub(crate) is_ambiguous: bool,
}

pub(crate) struct Stream {
    server: usize,
    events: Following,
    calls: BTreeMap<String, Parties>,
    /// The calls that have entered a room, or may have before the subscription.
    in_rooms: BTreeSet<String>,
    /// The last event of each call that has ended.
    pub(crate) ended: BTreeMap<String, Value>,
    pub(crate) expected: BTreeMap<String, Expected>,
    /// Whether anybody has paused a recording.
    pub(crate) has_pause: bool,
    has_fault: bool,
    /// The first event that was out of order.
    disorder: Option<String>,
}

/// The phone of a party in an event or story.
pub(crate) fn phone_of(office: &Office<'_>, party: &Value) -> Party {
    let is_own = |phone: &Party| party["device"] == office.id(phone);
    Party::ALL.into_iter().find(is_own).unwrap_or(Party::Outsider)
}

fn watch(office: &Office<'_>, server: usize) -> Result<Following> {
    let users = String::from_iter(Party::USERS.map(|user| format!(" --user {}", office.id(user))));
    let line = format!("-o json call watch --trunk {}{users}", office.id(""));
    office.host(server).node()?.follow(&Vec::from_iter(line.split(' ')))
}

impl Stream {
    pub(crate) fn open(office: &Office<'_>, server: usize) -> Result<Self> {
        Ok(Self {
            server,
            events: watch(office, server)?,
            calls: BTreeMap::new(),
            in_rooms: BTreeSet::new(),
            ended: BTreeMap::new(),
            expected: BTreeMap::new(),
            has_pause: false,
            has_fault: false,
            disorder: None,
        })
    }

    /// Follows a gesture that has been performed. Only a fault of its own server makes it subscribe again.
    pub(crate) fn notice(&mut self, office: &Office<'_>, gesture: Gesture) -> Result<()> {
        self.has_pause |= matches!(gesture, Gesture::Record(_, false));
        self.has_fault |= matches!(gesture, Gesture::Suffer(..));
        if matches!(gesture, Gesture::Suffer(server, _) if server == self.server) {
            (self.events, self.calls) = (watch(office, self.server)?, BTreeMap::new());
        }
        Ok(())
    }

    fn read(&mut self, office: &Office<'_>) {
        while let Ok((_, line)) = self.events.next(Duration::ZERO) {
            let event: Value = serde_json::from_str(&line).unwrap_or_default();
            let [kind, id] = ["kind", "call_id"].map(|field| event[field].as_str().unwrap_or_default());
            let is_in_order = match kind {
                "started" | "ongoing" => !self.calls.contains_key(id) && !self.ended.contains_key(id),
                _ => self.calls.contains_key(id),
            };
            if !is_in_order && !self.has_fault {
                self.disorder.get_or_insert(line.clone());
            }
            let party = |party: &Value| {
                (
                    phone_of(office, party),
                    party["state"].as_str().unwrap_or_default().to_owned(),
                )
            };
            let mut parties = Vec::from_iter(event["parties"].as_array().into_iter().flatten().map(party));
            parties.sort();
            if kind == "ongoing"
                || event["detail"]
                    .as_str()
                    .is_some_and(|detail| detail.starts_with("room "))
            {
                self.in_rooms.insert(id.to_owned());
            }
            match kind {
                "gap" => {}
                "ended" => {
                    self.calls.remove(id);
                    if self.in_rooms.remove(id) {
                        self.in_rooms.extend(event["joined_into"].as_str().map(str::to_owned));
                    }
                    self.ended.insert(id.to_owned(), event.clone());
                }
                _ => drop(self.calls.insert(id.to_owned(), parties)),
            }
        }
    }

    fn note(&mut self, model: &Model, calls: &[(Parties, Vec<LineId>)]) {
        for (id, parties) in &self.calls {
            let expected = self.expected.entry(id.clone()).or_default();
            let alike = Vec::from_iter(calls.iter().filter(|(of_model, _)| of_model == parties));
            let before = expected.talking.take();
            match alike[..] {
                [(_, lines)] => expected.note(model, lines, before),
                _ => expected.is_ambiguous = true,
            }
        }
    }
}

impl Expected {
    fn note(&mut self, model: &Model, lines: &[LineId], before: Option<([Party; 2], Instant)>) {
        let lines = Vec::from_iter(lines.iter().map(|id| &model.lines[id]));
        self.is_waiting = lines
            .iter()
            .any(|line| matches!(line.state, State::Queued(..) | State::Menu));
        for line in &lines {
            let step = match line.state {
                _ if line.is_placed => "started",
                State::Ringing(_) => "ringing",
                _ => "answered",
            };
            self.steps.extend(
                [(step, line.party)]
                    .into_iter()
                    .chain(is_holding(line).then_some(("held", line.party))),
            );
            self.is_emergency |= line.is_emergency;
            self.is_answered |= matches!(line.state, State::Talking(_) | State::Room(_) | State::Paged(_));
            let mates = model.find(|other| matches!(line.state, State::Room(_)) && other.state == line.state);
            self.voices
                .extend(mates.iter().map(|id| model.lines[id].party).chain([line.party]));
        }
        if let [one, other] = lines[..]
            && matches!(one.state, State::Talking(_))
        {
            let pair = [one.party.min(other.party), one.party.max(other.party)];
            self.talkers = Some([self.talkers.map_or(pair, |[first, _]| first), pair]);
            let is_named = |party: &Party| *party == Party::Outsider || Party::RECORDED.contains(&party.user());
            if pair.iter().any(is_named) || !self.recorded.is_empty() {
                let talked = self.recorded.entry(pair).or_default();
                self.talking = (!one.is_held && !other.is_held).then(|| (pair, Instant::now()));
                let before = before.filter(|(earlier, _)| *earlier == pair && self.talking.is_some());
                *talked += before.map_or(Duration::ZERO, |(_, since)| since.elapsed());
            }
        }
    }
}

/// A mobile's hold does not pass the Local channel that asks for its key.
fn is_holding(line: &Line) -> bool {
    line.is_held && !line.is_mobile
}

/// The model's calls. Each member of a room has one of its own.
fn calls_of(model: &Model) -> Vec<(Parties, Vec<LineId>)> {
    let mut calls = BTreeMap::<LineId, (Parties, Vec<LineId>)>::new();
    for (id, line) in &model.lines {
        let (first, state) = match line.state {
            State::Ringing(caller) => (caller, "ringing"),
            State::Paged(pager) => (pager, "active"),
            State::Talking(other) => (other.min(*id), "active"),
            _ => (*id, "active"),
        };
        let (parties, lines) = calls.entry(first).or_default();
        parties.push((line.party, if is_holding(line) { "holding" } else { state }.to_owned()));
        parties.sort();
        lines.push(*id);
    }
    calls.into_values().collect()
}

impl Run<'_> {
    pub(crate) fn check_stream(&mut self) -> Result<(), Failure> {
        let (Some(stream), calls) = (&mut self.stream, calls_of(&self.model)) else {
            return Ok(());
        };
        let mut right = Vec::from_iter(calls.iter().map(|(parties, _)| parties));
        right.sort();
        let members = self.model.find(|line| matches!(line.state, State::Room(_))).len();
        within_deadline(Duration::ZERO, || {
            stream.read(self.office);
            let entered = stream.calls.keys().filter(|id| stream.in_rooms.contains(*id)).count();
            expect(entered >= members, Promise::Events, || {
                format!("{entered} of {members} calls have entered their room")
            })?;
            let mut reported = Vec::from_iter(stream.calls.values());
            reported.sort();
            expect(reported == right, Promise::Events, || {
                format!("the events describe {:?}, not {right:?}", stream.calls)
            })
        })?;
        stream.note(&self.model, &calls);
        let disorder = stream.disorder.as_deref();
        expect(disorder.is_none(), Promise::Events, || {
            format!("out of order: {}", disorder.unwrap_or_default())
        })
    }
}
