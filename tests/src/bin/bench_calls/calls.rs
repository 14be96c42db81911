//! Time from the INVITE to the 180 at the caller: by a static `Dial`, by `fed-users`, and by `Dial(PJSIP/callee)`.
//! The ways alternate, so that other load on the machine affects all three alike.

use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use fed_tests::figures::Figures;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Phone, Transport};

use crate::{PAIRS, baseline, versions};

pub(crate) const SOON: Duration = Duration::from_secs(5);
/// The pause after a call, so that its teardown does not delay the next one.
pub(crate) const TEARDOWN: Duration = Duration::from_millis(10);

/// Adds a user with these flags, and returns the registered phone and the user's number.
pub(crate) fn new_phone(lab: &Lab, host: usize, flags: &[&str]) -> Result<(Phone, String)> {
    static NEXT: AtomicU32 = AtomicU32::new(2001);
    let number = NEXT.fetch_add(1, Ordering::Relaxed).to_string();
    let id = format!("user{number}");
    lab.add_user(0, &id, &[&["--number", &number], flags].concat())?;
    Ok((lab.registered(&id, Transport::Udp, host)?, number))
}

/// A caller and a phone that rings, at the same host or at two.
pub(crate) struct Pair {
    from: usize,
    pub(crate) caller: Phone,
    pub(crate) callee: Phone,
    pub(crate) number: String,
}

impl Pair {
    pub(crate) fn register(lab: &Lab, (from, to): (usize, usize)) -> Result<Self> {
        let ((caller, _), (callee, number)) = (new_phone(lab, from, &[])?, new_phone(lab, to, &[])?);
        callee.behave(Behaviour::Ring);
        Ok(Self {
            from,
            caller,
            callee,
            number,
        })
    }

    /// The federation's ways to the callee, each with what the caller dials.
    pub(crate) fn ways(&self) -> [(&'static str, String); 2] {
        [
            ("fed-users", self.number.clone()),
            ("plain Dial, by redirect", format!("7{}", self.callee.id())),
        ]
    }

    /// Measures the time until `caller` hears ringing, and cancels the call.
    pub(crate) fn ring(&self, lab: &Lab, caller: &Phone, dialled: &str) -> Result<Duration> {
        let server = &lab.hosts[self.from];
        let mut call = caller.call(server.sip(), dialled)?;
        let rang = call
            .wait_ringing(SOON)
            .with_context(|| format!("dialling {dialled} at {}", server.name))?;
        let incoming = self.callee.incoming(SOON)?;
        call.cancel()?;
        incoming.wait_cancel(SOON)?;
        thread::sleep(TEARDOWN);
        Ok(rang - call.invited)
    }
}

/// Measures each of `N` ways `calls` times, in turns, after a round that warms up.
pub(crate) fn in_turns<const N: usize>(
    calls: usize,
    measure: impl Fn(usize) -> Result<Duration>,
) -> Result<[Figures; N]> {
    let mut figures: [Figures; N] = std::array::from_fn(|_| Figures::default());
    for turn in 0..=calls {
        for (way, figures) in figures.iter_mut().enumerate() {
            let took = measure(way)?;
            if turn > 0 {
                figures.add(took);
            }
        }
    }
    Ok(figures)
}

pub(crate) fn compare(lab: &mut Lab, calls: usize) -> Result<()> {
    println!("time until the phone rings, INVITE to 180 at the caller, {calls} calls each in turns (ms)\n");
    println!(
        "{:<10} {:<26} {:>8} {:>8} {:>10}",
        "servers", "way", "p50", "p99", "p50 more"
    );
    for (from, to) in PAIRS.into_iter().chain([(2, 3), (0, 0), (2, 2)]) {
        let (pair, static_caller) = (Pair::register(lab, (from, to))?, baseline::caller(lab, from)?);
        let mut ways = vec![("static Dial", &static_caller, baseline::number(&pair.callee, to))];
        ways.extend(pair.ways().map(|(way, dialled)| (way, &pair.caller, dialled)));
        let mut figures = in_turns::<3>(calls, |way| pair.ring(lab, ways[way].1, &ways[way].2))?;
        let (servers, baseline) = (versions(lab, (from, to)), figures[0].percentile(0.5));
        for ((way, ..), figures) in ways.iter().zip(&mut figures) {
            let (p50, p99) = (figures.percentile(0.5), figures.percentile(0.99));
            println!(
                "{servers:<10} {way:<26} {p50:>8.2} {p99:>8.2} {:>+10.2}",
                p50 - baseline
            );
        }
    }
    println!("\ngoal: at most +5 ms at the median through fed-users\n");
    Ok(())
}
