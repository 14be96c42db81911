//! Who moves, and who calls.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fed_chaos::seeded::Seeded;

use super::{Journal, Place};
use crate::phone::Phone;

/// Patience with a call: ringing and answer come within milliseconds, an election may be in between.
const PATIENCE: Duration = Duration::from_secs(5);

/// A user who carries one device from host to host: a socket of its own for each.
pub struct Mover {
    phones: Vec<Phone>,
    at: usize,
}

impl Mover {
    /// One that is registered at that host now.
    pub fn new(phones: Vec<Phone>, at: usize) -> Self {
        Self { phones, at }
    }

    /// Its device.
    pub fn device(&self) -> &str {
        self.phones[0].id()
    }

    /// Where it registered last.
    pub fn at(&self) -> usize {
        self.at
    }

    /// Its phones, by host.
    pub fn phones(&self) -> Vec<Phone> {
        self.phones.clone()
    }

    /// Registers here and there, also at a host that is cut off, after it has moved on the other side even: the later registration counts.
    ///
    /// The first mover stays there until some seconds after the cut is healed, to be looked for. The second goes in and out as it likes.
    pub(super) fn move_about(
        &mut self,
        number: usize,
        places: &[Place],
        journal: &Journal,
        over: &AtomicBool,
    ) -> Result<()> {
        let mut chance = Seeded::new(100 + number as u64);
        let device = self.device().to_owned();
        journal.registered(&device, self.at, Instant::now(), Instant::now());
        while !over.load(Ordering::Relaxed) {
            pause(Duration::from_millis(1_500 + chance.below(2_000)), over);
            if number != 1 && journal.is_held(&device) {
                continue;
            }
            let cut_off = journal.cut_off().map(|cut| cut.hosts).unwrap_or_default();
            let mut others = (0..places.len()).collect::<Vec<_>>();
            others.retain(|place| *place != self.at);
            match number {
                0 if others.iter().any(|place| cut_off.contains(place)) => {
                    others.retain(|place| cut_off.contains(place));
                }
                0 | 1 => {}
                // Whoever was caught at a host that is cut off may come away from it, nobody else goes there.
                _ => others.retain(|place| !cut_off.contains(place)),
            }
            if others.is_empty() {
                continue;
            }
            let to = others[usize::try_from(chance.below(others.len() as u64))?];
            let registered = self.phones[to]
                .register(places[to].sip)
                .with_context(|| format!("{device} registers at {}", places[to].name))?;
            self.at = to;
            journal.registered(&device, to, registered.sent, registered.ok);
        }
        Ok(())
    }
}

/// A phone that stays where it is and calls: its neighbour at the same host, which must always work, and one mover.
pub struct Caller {
    phone: Phone,
    neighbour: Phone,
}

impl Caller {
    /// Both are registered at the same host.
    pub fn new(phone: Phone, neighbour: Phone) -> Self {
        Self { phone, neighbour }
    }

    pub(super) fn call_on(
        &mut self,
        at: usize,
        called: &[Phone],
        places: &[Place],
        journal: &Journal,
        over: &AtomicBool,
    ) -> Result<()> {
        let mut chance = Seeded::new(200 + at as u64);
        while !over.load(Ordering::Relaxed) {
            pause(Duration::from_millis(300 + chance.below(500)), over);
            let began = Instant::now();
            let local = self.call(&places[at], self.neighbour.id());
            self.neighbour.forget_incoming();
            journal.local_call(at, began, local.map(drop));

            let before: Vec<u64> = called.iter().map(Phone::invites).collect();
            let began = Instant::now();
            let outcome = self.call(&places[at], called[0].id());
            let rang = called
                .iter()
                .zip(&before)
                .enumerate()
                .filter(|(_, (phone, before))| phone.invites() > **before)
                .map(|(place, _)| place)
                .collect();
            called.iter().for_each(Phone::forget_incoming);
            journal.call(at, called[0].id(), rang, began, outcome);
        }
        Ok(())
    }

    /// One call until its answer, which is ended at once. Answers when it was answered.
    fn call(&self, place: &Place, callee: &str) -> Result<Instant> {
        let mut call = self.phone.call(place.sip, callee)?;
        let answered = call.wait_answer(PATIENCE)?;
        call.hang_up()?;
        Ok(answered)
    }
}

fn pause(how_long: Duration, over: &AtomicBool) {
    let until = Instant::now() + how_long;
    while Instant::now() < until && !over.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(20));
    }
}
