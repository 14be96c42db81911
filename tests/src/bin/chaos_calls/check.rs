//! Compares what the phones experience with the model.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use fed_tests::phone::{Leg, LegState, Subscription, Transport};

use crate::action::{Party, Target};
use crate::expect::Lamp;
use crate::model::{LineId, State};
use crate::office::{MUSIC, Office};
use crate::play::Run;

/// How long after an action everything must be as expected.
const DEADLINE: Duration = Duration::from_secs(8);
/// How long it must then stay so. Longer than the window in which a phone hears tones.
const STEADY: Duration = Duration::from_millis(300);
/// A subscription lasts an hour.
const RESUBSCRIBE: Duration = Duration::from_secs(45 * 60);
const POLL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Promise {
    Calls,
    Audio,
    Displays,
    Lamps,
    NothingLeft,
    Records,
    Events,
    Stories,
}

impl Promise {
    pub(crate) const ALL: [(Self, &str); 8] = [
        (Self::Calls, "the right phones ring, talk and stop"),
        (Self::Audio, "who hears whom"),
        (Self::Displays, "displays"),
        (Self::Lamps, "lamps"),
        (Self::NothingLeft, "nothing is left behind"),
        (Self::Records, "call records"),
        (Self::Events, "the events of calls"),
        (Self::Stories, "stories, and the voices in recordings"),
    ];
}

#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) promise: Promise,
    pub(crate) seen: String,
}

impl Failure {
    pub(crate) fn new(promise: Promise, seen: String) -> Self {
        Self { promise, seen }
    }
}

pub(crate) fn expect(holds: bool, promise: Promise, seen: impl FnOnce() -> String) -> Result<(), Failure> {
    holds.then_some(()).ok_or_else(|| Failure::new(promise, seen()))
}

/// Repeats a check until it has passed for `steady`.
pub(crate) fn within_deadline(steady: Duration, check: impl FnMut() -> Result<(), Failure>) -> Result<(), Failure> {
    within(DEADLINE, steady, check)
}

pub(crate) fn within(
    deadline: Duration,
    steady: Duration,
    mut check: impl FnMut() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (start, mut since) = (Instant::now(), None);
    loop {
        let began = Instant::now();
        match check() {
            Ok(()) if since.get_or_insert(began).elapsed() >= steady => return Ok(()),
            Ok(()) => {}
            Err(failure) if start.elapsed() > deadline => return Err(failure),
            Err(_) => since = None,
        }
        // Only paces the polling: the deadline bounds the loop, and the checks decide the result.
        sleep(POLL.max(2 * began.elapsed()));
    }
}

/// A lamp for each user and parking slot, at every server.
pub(crate) struct Lamps {
    all: Vec<(usize, Target, Subscription)>,
    since: Instant,
    /// The Asterisks that hold them.
    processes: Vec<u32>,
}

impl Lamps {
    pub(crate) fn subscribe(office: &Office<'_>) -> Result<Self> {
        let (phone, mut all) = (
            office.lab().phone_of(&office.id("watcher"), Transport::Udp)?,
            Vec::new(),
        );
        for server in 0..office.servers() {
            for target in Party::USERS
                .map(Target::Person)
                .into_iter()
                .chain([0, 1].map(Target::Slot))
            {
                all.push((
                    server,
                    target,
                    phone.subscribe(office.sip(server), "dialog", &office.number(target))?,
                ));
            }
        }
        let since = Instant::now();
        let processes = office.processes();
        Ok(Self { all, since, processes })
    }

    /// Subscribes again if the subscriptions are old, or an Asterisk has restarted.
    pub(crate) fn renew(&mut self, office: &Office<'_>) -> Result<()> {
        if self.since.elapsed() > RESUBSCRIBE || self.processes != office.processes() {
            *self = Self::subscribe(office)?;
        }
        Ok(())
    }
}

impl Run<'_> {
    /// Waits until the office is as the model says. A phone that rings without reason, however briefly, is a failure.
    pub(crate) fn settle(&mut self) -> Result<(), Failure> {
        self.settle_with(DEADLINE, Self::check_lamps)
    }

    /// The same without lamps, which are not reliable while a server is away.
    pub(crate) fn settle_calls(&mut self, deadline: Duration) -> Result<(), Failure> {
        self.settle_with(deadline.max(DEADLINE), |_| Ok(()))
    }

    fn settle_with(&mut self, deadline: Duration, check: fn(&Self) -> Result<(), Failure>) -> Result<(), Failure> {
        let mut stray = Ok(());
        within(deadline, STEADY, || {
            stray = stray.clone().and_then(|()| self.take_incoming());
            if stray.is_err() {
                return Ok(());
            }
            self.check_conversations()?;
            check(self)
        })?;
        stray
    }

    pub(crate) fn check_conversations(&mut self) -> Result<(), Failure> {
        self.check_calls()?;
        self.model.lines.keys().try_for_each(|id| self.check_audio(*id))?;
        self.model.lines.keys().try_for_each(|id| self.check_display(*id))
    }

    fn take_incoming(&mut self) -> Result<(), Failure> {
        for (party, desk) in &self.desks {
            while let Ok(call) = desk.phone.incoming(Duration::ZERO) {
                if call.invite.header("Answer-Mode") == Some("Auto") {
                    call.answer()
                        .map_err(|why| Failure::new(Promise::Calls, format!("{why:#}")))?;
                }
                let mut leg = Leg::Received(call.into());
                if self.model.is_forwarding(*party) {
                    continue;
                }
                let lines = self.model.find(|line| line.party == *party);
                match lines.into_iter().find(|id| !self.legs.contains_key(id)) {
                    Some(id) => drop(self.legs.insert(id, (*party, leg))),
                    None => {
                        let seen = format!("{party} rings and shows {:?}, but should not ring", leg.display());
                        let _ = leg.end();
                        return Err(Failure::new(Promise::Calls, seen));
                    }
                }
            }
        }
        Ok(())
    }

    fn check_calls(&mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        let ids: BTreeSet<LineId> = self.legs.keys().chain(self.model.lines.keys()).copied().collect();
        for id in ids {
            let line = self.model.lines.get(&id);
            let expected = line.map_or(LegState::Ended, |line| match line.is_answered {
                true => LegState::Up,
                false => LegState::Early,
            });
            let Some((party, leg)) = self.legs.get_mut(&id) else {
                let seen = format!("{} does not ring", self.model.lines[&id].party);
                result = result.and(Err(Failure::new(Promise::Calls, seen)));
                continue;
            };
            let state = leg.poll().unwrap_or(LegState::Ended);
            let seen = || format!("the call of {party} is {state:?}, but should be {expected:?}");
            result = result.and(expect(state == expected, Promise::Calls, seen));
            match (state, line) {
                (LegState::Up, _) => drop(self.placed.entry(id).and_modify(|placed| placed.answer())),
                (LegState::Ended, None) => self.remove(id),
                _ => {}
            }
        }
        result
    }

    fn check_audio(&self, id: LineId) -> Result<(), Failure> {
        let (Some(expected), (party, leg)) = (self.model.audio(id), &self.legs[&id]) else {
            return Ok(());
        };
        let mut tones = leg.rtp().tones();
        let music = tones.remove(&MUSIC);
        let voices: BTreeSet<Party> = tones.iter().map(|tone| Party::ALL[tone.0]).collect();
        let holds = voices == expected.voices && expected.music.is_none_or(|expected| expected == music);
        let words = |voices: &BTreeSet<Party>, music: bool| {
            let all = Vec::from_iter(
                voices
                    .iter()
                    .map(Party::to_string)
                    .chain(music.then(|| "music".to_owned())),
            );
            if all.is_empty() {
                "nobody".to_owned()
            } else {
                all.join(" and ")
            }
        };
        expect(holds, Promise::Audio, || {
            let (heard, right) = (
                words(&voices, music),
                words(&expected.voices, expected.music == Some(true)),
            );
            format!("{party} hears {heard}, but should hear {right}")
        })
    }

    fn check_display(&self, id: LineId) -> Result<(), Failure> {
        let (line, (party, leg)) = (&self.model.lines[&id], &self.legs[&id]);
        if let (true, State::Ringing(caller)) = (line.is_emergency, line.state) {
            let (shown, callback) = (leg.display(), self.office.callback(self.model.lines[&caller].party));
            let holds = shown.as_ref().is_some_and(|shown| shown.number == callback);
            return expect(holds, Promise::Displays, || {
                format!("the dispatcher sees {shown:?}, not {callback}")
            });
        }
        let Some(other) = self.model.display(id) else {
            return Ok(());
        };
        let party_shown = if other.is_mobile { Party::AGENT } else { other.party };
        let target = match party_shown {
            Party::Outsider if other.is_emergency => Target::Emergency,
            party => Target::Person(party),
        };
        let (number, name) = (self.office.number(target), party_shown.display_name());
        // A provider names only callers.
        let has_name = party_shown != Party::Outsider || other.is_placed;
        let shown = leg.display();
        // A name keeps its prefix until the display is updated.
        let needs_prefix = self.office.has_features && matches!(other.state, State::Queued(1, _));
        let is_named = |shown: &str| match shown.strip_prefix(Target::NAME_PREFIX) {
            Some(rest) => rest == name,
            None => shown == name && !needs_prefix,
        };
        let holds =
            (shown.as_ref()).is_some_and(|shown| shown.number == number && (!has_name || is_named(&shown.name)));
        let seen = || format!("{party} sees {shown:?}, but should see {}", other.party);
        expect(holds, Promise::Displays, seen)
    }

    fn check_lamps(&self) -> Result<(), Failure> {
        self.lamps.all.iter().try_for_each(|(server, target, subscription)| {
            let body = subscription.latest();
            let states = [
                ("early", Lamp::Ringing),
                ("confirmed", Lamp::InUse),
                ("terminated", Lamp::Idle),
            ];
            let shown = states
                .into_iter()
                .find(|(state, _)| body.contains(&format!(">{state}</state>")));
            let shown = shown.map(|(_, lamp)| lamp);
            let right = match *target {
                Target::Slot(slot) => self.model.slot_lamp(slot),
                Target::Person(user) => self.model.lamp(user),
                _ => Vec::new(),
            };
            expect(shown.is_some_and(|lamp| right.contains(&lamp)), Promise::Lamps, || {
                format!(
                    "the lamp of {target} at server {} is {shown:?}, but should be {right:?}",
                    server + 1
                )
            })
        })
    }

    /// The channels that carry one of the office's names or caller numbers.
    pub(crate) fn channels(&self) -> Result<Vec<(usize, String)>> {
        let mut marks = Party::ALL
            .map(|party| format!("!{}!", self.office.number(Target::Person(party))))
            .to_vec();
        marks.push(self.office.id(""));
        let mut found = Vec::new();
        for host in 0..self.office.servers() {
            let listing = self.office.host(host).asterisk.cli("core show channels concise")?;
            let ours = listing
                .lines()
                .filter(|line| marks.iter().any(|mark| line.contains(mark)));
            found.extend(ours.filter_map(|line| Some((host, line.split_once('!')?.0.to_owned()))));
        }
        Ok(found)
    }

    pub(crate) fn check_nothing_left(&mut self) -> Result<(), Failure> {
        within_deadline(Duration::ZERO, || {
            // A call that was on its way when its caller hung up.
            for desk in self.desks.values() {
                while let Ok(call) = desk.phone.incoming(Duration::ZERO) {
                    let _ = Leg::Received(call.into()).end();
                }
            }
            let left = self
                .channels()
                .map_err(|why| Failure::new(Promise::NothingLeft, format!("{why:#}")))?;
            let names = Vec::from_iter(
                left.iter()
                    .map(|(host, channel)| format!("{channel} at server {}", host + 1)),
            );
            expect(left.is_empty(), Promise::NothingLeft, || {
                format!("after all have hung up: {names:?}")
            })?;
            self.check_lamps()
        })
    }
}
