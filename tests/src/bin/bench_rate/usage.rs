//! What calls cost the servers: CPU time, and memory, threads and file descriptors over a long run.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use fed_tests::machine::{memory_kib, processor_time};

use crate::office::{Office, calls, join};

/// Far below the limit, so that the servers do not compete for the CPU.
const LIGHT: f64 = 30.0;
const SAMPLES: u32 = 6;

/// The CPU milliseconds per second of each process while `during` runs, and how many seconds that took.
fn cpu(office: &Office<'_>, during: impl FnOnce() -> Result<()>) -> Result<(Vec<Vec<f64>>, f64)> {
    let read = |pids: &Vec<u32>| pids.iter().map(|pid| processor_time(*pid)).collect::<Vec<_>>();
    let (started, before) = (
        std::time::Instant::now(),
        Vec::from_iter(office.processes.iter().map(read)),
    );
    during()?;
    let seconds = started.elapsed().as_secs_f64();
    let used = office.processes.iter().map(read).zip(before).map(|(after, before)| {
        let used = after.into_iter().zip(before);
        used.map(|(after, before)| (after - before).as_secs_f64() * 1e3 / seconds)
            .collect()
    });
    Ok((used.collect(), seconds))
}

/// Only the first server calls, so all but the second take no part.
pub(crate) fn per_call(office: &Office<'_>, step: Duration) -> Result<()> {
    let (idle, _) = cpu(office, || {
        // The window in which idle CPU time is measured.
        thread::sleep(step);
        Ok(())
    })?;
    let mut count = 0;
    let (busy, seconds) = cpu(office, || {
        let outcome = office.offer(1, calls(LIGHT, 2 * step))?;
        count = outcome.calls;
        ensure!(outcome.completed == count, "calls failed at a light load: {outcome:?}");
        Ok(())
    })?;
    println!("  CPU ms per call above idle, Asterisk + fed-node:");
    for (index, (busy, idle)) in busy.iter().zip(idle).enumerate() {
        let each = busy.iter().zip(idle);
        let each = each.map(|(busy, idle)| format!("{:.2}", (busy - idle) * seconds / count as f64));
        let part = ["caller's", "callee's"].get(index).unwrap_or(&"uninvolved");
        println!(
            "    server {} ({part}): {}",
            index + 1,
            Vec::from_iter(each).join(" + ")
        );
    }
    Ok(())
}

pub(crate) fn soak(office: &Office<'_>, rate: f64, time: Duration) -> Result<()> {
    println!("  {rate:.0} calls/s; MiB, threads and file descriptors of Asterisk | fed-node at the first server:");
    let outcome = thread::scope(|scope| {
        let run = scope.spawn(|| office.offer(office.callers.len(), calls(rate, time)));
        for sample in 1..=SAMPLES {
            // The sampling interval.
            thread::sleep(time / SAMPLES);
            let mut columns = Vec::new();
            for pid in &office.processes[0] {
                let count = |folder: &str| fs::read_dir(format!("/proc/{pid}/{folder}")).map(Iterator::count);
                columns.push(format!(
                    "{:>5} {:>4} {:>4}",
                    memory_kib(*pid)? >> 10,
                    count("task")?,
                    count("fd")?
                ));
            }
            println!(
                "    {:>5} s {}",
                (time / SAMPLES * sample).as_secs(),
                columns.join(" | ")
            );
        }
        join(run)
    })?;
    let failed = outcome.calls - outcome.completed;
    println!(
        "    {failed} of {} calls failed, {} with 503",
        outcome.calls, outcome.refused
    );
    ensure!(
        failed * 100 < outcome.calls,
        "too many calls failed for these figures to count"
    );
    Ok(())
}
