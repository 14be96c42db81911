//! What calls cost the servers: CPU time, and memory, threads and file descriptors over a long run.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use fed_tests::join;
use fed_tests::machine::{memory_kib, processor_time};
use fed_tests::sipp::load::{Load, Outcome};

use crate::office::{Office, calls};

/// Far below the limit, so that the servers do not compete for the CPU.
const LIGHT: f64 = 30.0;
/// Calls whose audio is measured.
const TALKING: f64 = 90.0;
const SETTLING: Duration = Duration::from_secs(2);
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

/// The CPU milliseconds per second of the Asterisks and of the fed-nodes while `during` runs, and how many seconds that
/// took. Only the first server calls, so all but the second take no part.
fn involved(office: &Office<'_>, during: impl FnOnce() -> Result<()>) -> Result<([f64; 2], f64)> {
    let (used, seconds) = cpu(office, during)?;
    let sum = |process: usize| used[..2].iter().filter_map(|server| server.get(process)).sum();
    Ok(([sum(0), sum(1)], seconds))
}

/// The same during a measuring window.
fn during(office: &Office<'_>, window: Duration) -> Result<[f64; 2]> {
    let wait = || {
        thread::sleep(window);
        Ok(())
    };
    Ok(involved(office, wait)?.0)
}

/// Fails while the servers use a tenth of a core or more.
pub(crate) fn are_idle(office: &Office<'_>) -> Result<()> {
    let used: f64 = during(office, SETTLING)?.iter().sum();
    ensure!(used < 100.0, "the servers use {used:.0} ms of CPU a second");
    Ok(())
}

/// Above idle.
pub(crate) struct SetUp {
    pub(crate) cpu_ms: f64,
    /// The part of that in fed-node.
    pub(crate) node_ms: f64,
    /// The median time until the caller hears ringing.
    pub(crate) ring_ms: f64,
}

pub(crate) fn per_call(office: &Office<'_>, step: Duration) -> Result<SetUp> {
    let (idle, mut outcome) = (during(office, step)?, Outcome::default());
    let (busy, seconds) = involved(office, || {
        outcome = office.offer(1, calls(LIGHT, 2 * step))?;
        ensure!(
            outcome.completed == outcome.calls,
            "calls failed at a light load: {outcome:?}"
        );
        Ok(())
    })?;
    let [asterisk_ms, node_ms] = [0, 1].map(|of| (busy[of] - idle[of]) * seconds / outcome.calls as f64);
    Ok(SetUp {
        cpu_ms: asterisk_ms + node_ms,
        node_ms,
        ring_ms: outcome.rings.percentile(0.5),
    })
}

/// The CPU milliseconds above idle for each second of a call's audio.
pub(crate) fn per_second_of_audio(office: &Office<'_>, step: Duration) -> Result<f64> {
    let (idle, ramp) = (during(office, step)?, Duration::from_secs_f64(TALKING / LIGHT));
    let load = Load {
        rate: LIGHT,
        time: ramp,
        length: ramp + step + 2 * SETTLING,
        has_audio: true,
    };
    let (busy, outcome) = thread::scope(|scope| {
        let run = scope.spawn(|| office.offer(1, load));
        thread::sleep(ramp + SETTLING);
        (all_are_up(office).and_then(|()| during(office, step)), join(run))
    });
    let outcome = outcome?;
    ensure!(
        outcome.completed == outcome.calls,
        "calls with audio failed: {outcome:?}"
    );
    Ok((busy?.iter().sum::<f64>() - idle.iter().sum::<f64>()) / outcome.calls as f64)
}

fn all_are_up(office: &Office<'_>) -> Result<()> {
    let channels = office.lab.hosts[0].asterisk.cli("core show channels concise")?;
    let up = channels.matches("!Up!").count() / 2;
    ensure!(up as f64 >= TALKING, "only {up} of {TALKING} calls are up");
    Ok(())
}

/// The same when the callee's server steps out.
pub(crate) fn with_one_hop(office: &Office<'_>, step: Duration) -> Result<f64> {
    let run = |line: &str| office.lab.hosts[0].node()?.run(&Vec::from_iter(line.split(' ')));
    let callee = &office.callers[1].device;
    run("setting set trunk_media one-hop")?;
    run("profile add direct --set direct_media=yes")?;
    run(&format!("device set {callee} --profile direct"))?;
    // Its idle window lets the servers apply that.
    per_second_of_audio(office, step)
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
