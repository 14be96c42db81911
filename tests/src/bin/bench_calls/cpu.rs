//! CPU time per answered call, in Asterisk and fed-node at the servers that take part.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use fed_tests::lab::Lab;
use fed_tests::machine::processor_time;
use fed_tests::phone::{Behaviour, Phone};

use crate::calls::{Pair, SOON};
use crate::{baseline, versions};

/// The kernel counts CPU time in ticks of 10 ms, so the ways alternate in batches of this many calls.
const BATCH: usize = 20;
/// The pause after a batch, so that its deferred work, such as lamps, counts towards it.
const DRAIN: Duration = Duration::from_millis(200);

pub(crate) fn compare(lab: &mut Lab, calls: usize) -> Result<()> {
    let batches = calls.div_ceil(BATCH);
    println!("CPU per answered call, Asterisk + fed-node, {batches} batches of {BATCH} calls each in turns (ms)\n");
    println!(
        "{:<10} {:>16} {:>16} {:>6}",
        "servers", "static Dial", "fed-users", "ratio"
    );
    for (from, to) in [(0, 1), (2, 3), (0, 0), (2, 2)] {
        let (pair, static_caller) = (Pair::register(lab, (from, to))?, baseline::caller(lab, from)?);
        pair.callee.behave(Behaviour::Answer);
        let ways = [
            (&static_caller, baseline::number(&pair.callee, to)),
            (&pair.caller, pair.number.clone()),
        ];
        let batch = |lab: &Lab, way: usize, calls: usize| {
            let (caller, dialled) = &ways[way];
            let result = (0..calls).try_for_each(|_| short_call(lab, from, caller, dialled, &pair.callee));
            thread::sleep(DRAIN);
            result.with_context(|| format!("dialling {dialled}"))
        };
        // These calls warm up.
        (0..2).try_for_each(|way| batch(lab, way, 2))?;
        let mut totals = [[0.0; 2]; 2];
        for round in 0..batches {
            // Each way goes first in every second round.
            for way in [round % 2, 1 - round % 2] {
                let before = used(lab, from, to)?;
                batch(lab, way, BATCH)?;
                for (process, after) in used(lab, from, to)?.into_iter().enumerate() {
                    totals[way][process] += (after - before[process]).as_secs_f64() * 1e3 / (batches * BATCH) as f64;
                }
            }
        }
        let [plain, federated] = totals.map(|[asterisk, node]| format!("{asterisk:.1} + {node:.1}"));
        let ratio = totals[1].iter().sum::<f64>() / totals[0].iter().sum::<f64>();
        println!(
            "{:<10} {plain:>16} {federated:>16} {ratio:>6.2}",
            versions(lab, (from, to))
        );
    }
    println!("\ngoal: a ratio of at most 1.2\n");
    Ok(())
}

fn short_call(lab: &Lab, from: usize, caller: &Phone, dialled: &str, callee: &Phone) -> Result<()> {
    let mut call = caller.call(lab.hosts[from].sip(), dialled)?;
    call.wait_answer(SOON)?;
    let incoming = callee.incoming(SOON)?;
    call.hang_up()?;
    incoming.wait_hang_up(SOON).map(drop)
}

/// The CPU time so far of the Asterisks and of the fed-nodes at the two hosts, which may be the same.
fn used(lab: &mut Lab, from: usize, to: usize) -> Result<[Duration; 2]> {
    let mut used = [Duration::ZERO; 2];
    for (index, host) in lab.hosts.iter_mut().enumerate() {
        if index == from || index == to {
            let [asterisk, node] = host.pids()?.map(processor_time);
            used = [used[0] + asterisk, used[1] + node];
        }
    }
    Ok(used)
}
