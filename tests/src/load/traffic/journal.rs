//! What everybody did and saw, noted as it happens.

use std::time::Instant;

use anyhow::Error;
use fed_chaos::registration::{RegistrationReport, check};
use parking_lot::Mutex;

use super::notes::{Failed, Fault, Lookup, Notes, Registration};

/// Notes of everybody.
pub struct Journal {
    began: Instant,
    notes: Mutex<Notes>,
}

/// What the notes come to.
#[derive(Debug)]
pub struct Judgement {
    /// Whether every lookup and every ringing phone was where it may have been.
    pub places: RegistrationReport,
    /// Calls that had to be answered and were not.
    pub failed_calls: Vec<String>,
    /// Calls to movers, and to neighbours at the same host.
    pub calls: (usize, usize),
    /// Lookups that would have shown a registration behind a cut that was lost at healing.
    pub held: usize,
    /// Registrations.
    pub registrations: usize,
    /// Questions that a redirect server did not answer, or with 503.
    pub unanswered: usize,
}

impl Journal {
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            notes: Mutex::default(),
        }
    }

    /// Notes that these hosts are about to be cut off; `lost`: for certain, from a majority.
    pub fn cut(&self, hosts: &[usize], lost: bool) {
        self.notes.lock().faults.push(Fault {
            hosts: hosts.to_vec(),
            lost,
            since: Instant::now(),
            until: None,
        });
    }

    /// Notes that nothing is cut off any more.
    pub fn healed(&self) {
        if let Some(last) = self.notes.lock().faults.last_mut() {
            last.until = Some(Instant::now());
        }
    }

    /// The cut that lasts.
    pub(super) fn cut_off(&self) -> Option<Fault> {
        self.notes
            .lock()
            .faults
            .last()
            .cloned()
            .filter(|fault| fault.until.is_none())
    }

    /// Whether a device stays where it is, because it registered there behind a cut.
    pub(super) fn is_held(&self, device: &str) -> bool {
        self.notes.lock().is_held(device, Instant::now())
    }

    pub(super) fn registered(&self, device: &str, host: usize, sent: Instant, ok: Instant) {
        self.notes.lock().registrations.push(Registration {
            device: device.to_owned(),
            host,
            sent,
            ok,
        });
    }

    pub(super) fn found(&self, asked_at: usize, device: &str, found: Vec<usize>, from: Instant, to: Instant) {
        self.notes.lock().lookups.push(Lookup {
            asked_at,
            device: device.to_owned(),
            found,
            from,
            to,
        });
    }

    pub(super) fn unanswered(&self) {
        self.notes.lock().unanswered += 1;
    }

    pub(super) fn local_call(&self, at: usize, from: Instant, outcome: Result<(), Error>) {
        let mut notes = self.notes.lock();
        notes.local_calls += 1;
        if let Err(why) = outcome {
            notes.failed.push(Failed {
                at,
                device: None,
                from,
                to: Instant::now(),
                why: format!("{why:#}"),
            });
        }
    }

    /// Each phone that rang was taken for the place where the user is, whether it answered or a later one did.
    pub(super) fn call(
        &self,
        at: usize,
        device: &str,
        rang: Vec<usize>,
        from: Instant,
        outcome: Result<Instant, Error>,
    ) {
        let mut notes = self.notes.lock();
        notes.calls += 1;
        let to = *outcome.as_ref().unwrap_or(&Instant::now());
        for place in rang {
            notes.lookups.push(Lookup {
                asked_at: at,
                device: device.to_owned(),
                found: vec![place],
                from,
                to,
            });
        }
        if let Err(why) = outcome {
            notes.failed.push(Failed {
                at,
                device: Some(device.to_owned()),
                from,
                to,
                why: format!("{why:#}"),
            });
        }
    }

    /// What all of it comes to, once everybody is quiet and everything is healed.
    pub fn judge(&self, hosts: &[String]) -> Judgement {
        let notes = self.notes.lock();
        let failed = notes.failed.iter().filter(|failed| notes.had_to_work(failed));
        Judgement {
            places: check(&notes.sightings(self.began, hosts)),
            failed_calls: failed
                .map(|failed| {
                    format!(
                        "{:.1} s: {} called {}: {}",
                        (failed.from - self.began).as_secs_f64(),
                        hosts[failed.at],
                        failed.device.as_deref().unwrap_or("its neighbour"),
                        failed.why
                    )
                })
                .collect(),
            calls: (notes.calls, notes.local_calls),
            held: notes.held(),
            registrations: notes.registrations.len(),
            unanswered: notes.unanswered,
        }
    }
}
