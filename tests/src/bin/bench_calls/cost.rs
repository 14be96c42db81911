//! What certificates and tokens cost: two federations of the same kind, one without them, asked in turns.

use std::time::Duration;

use anyhow::Result;
use fed_tests::lab::Lab;
use fed_tests::load::fleet::Fleet;

use crate::calls::{Pair, in_turns};
use crate::registers::{DEVICES, KINDS, WORKERS, register_load};
use crate::{PAIRS, median, versions};

pub(crate) fn compare(secured: &Lab, clear: &Lab, calls: usize, rounds: usize, time: Duration) -> Result<()> {
    println!("call set-up, INVITE to 180 at the caller, {calls} calls each in turns (ms)\n");
    println!(
        "{:<10} {:<26} {:>12} {:>8} {:>12} {:>8} {:>10}",
        "servers", "way", "secured, p50", "p99", "clear, p50", "p99", "p50 more"
    );
    for servers in PAIRS {
        let pairs = [
            (secured, Pair::register(secured, servers)?),
            (clear, Pair::register(clear, servers)?),
        ];
        for (index, (way, _)) in pairs[0].1.ways().iter().enumerate() {
            let figures = in_turns::<2>(calls, |side| {
                let (lab, pair) = &pairs[side];
                pair.ring(lab, &pair.caller, &pair.ways()[index].1)
            })?;
            let [secured, clear] = figures.map(|mut figures| (figures.percentile(0.5), figures.percentile(0.99)));
            println!(
                "{:<10} {way:<26} {:>12.2} {:>8.2} {:>12.2} {:>8.2} {:>+10.2}",
                versions(pairs[0].0, servers),
                secured.0,
                secured.1,
                clear.0,
                clear.1,
                secured.0 - clear.0
            );
        }
    }
    println!("\nREGISTERs a second, {WORKERS} at a time, {rounds} rounds of {time:?} in turns, medians\n");
    println!(
        "{:<8} {:<20} {:>8} {:>8} {:>6} {:>7}",
        "server", "phones", "secured", "clear", "ratio", "failed"
    );
    let devices = register_load(secured, DEVICES)?;
    register_load(clear, DEVICES)?;
    for at in [0, 2] {
        for (kind, words) in KINDS {
            let (mut rates, mut failed) = ([Vec::new(), Vec::new()], 0);
            let fleet = |lab: &Lab| Fleet::open(lab, lab.hosts[at].sip(), &devices, WORKERS);
            let mut fleets = [fleet(secured)?, fleet(clear)?];
            for round in 0..=rounds {
                for (fleet, rates) in fleets.iter_mut().zip(&mut rates) {
                    let rate = fleet.register(kind, time)?;
                    if round > 0 {
                        rates.push(rate.per_second);
                        failed += rate.failed;
                    }
                }
            }
            let [secured_rate, clear_rate] = rates.map(median);
            println!(
                "{:<8} {words:<20} {secured_rate:>8.0} {clear_rate:>8.0} {:>6.2} {failed:>7}",
                secured.hosts[at].asterisk.version().number(),
                secured_rate / clear_rate
            );
        }
    }
    Ok(())
}
