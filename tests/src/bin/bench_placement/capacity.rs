//! Measures the unit costs of `capacity plan`, one kind of work at a time, on 1 and 3 servers. Then compares the plan
//! with the CPU time of a mixed workload on 1, 2 and 4 servers. No mixed run contributes to the costs.

use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result};
use fed_tests::lab::{Host, Lab, Version, fed_node_binary};
use fed_tests::machine::processor_time;
use fed_tests::phone::{Phone, Transport};
use fed_tests::{eventually, join};
use serde_json::{Value, json};

use crate::{DEADLINE, import, paced, size, with_lab};

/// With `QUALIFY` and the rates below, these few phones send as much as a few hundred would.
const PHONES: u32 = 48;
const QUALIFY: u32 = 4;
/// Call lengths in seconds.
const SHORT: f64 = 0.3;
const MIXED: f64 = 1.5;
const LONG: f64 = 3.0;
/// Calls in each round: every pair of 1, 2 or 4 servers equally often.
const CALLS: usize = 16;
/// As many, when only the first server calls: what the others spend on each is far below the noise of their idle work.
const LONE_CALLS: usize = 100;
const ROUND: Duration = Duration::from_secs(5);

/// The work of one round.
#[derive(Clone, Copy, Default)]
struct Work {
    registers: usize,
    /// The length of the calls, if there are any.
    call_seconds: Option<f64>,
    /// How many servers after the caller's the callee is; `None` takes each distance in turn.
    distance: Option<usize>,
    /// Whether only the first server calls.
    is_lone: bool,
}

const MIX: Work = Work {
    registers: 60,
    call_seconds: Some(MIXED),
    distance: None,
    is_lone: false,
};

fn calls(seconds: f64, distance: usize) -> Work {
    Work {
        registers: 0,
        call_seconds: Some(seconds),
        distance: Some(distance),
        is_lone: false,
    }
}

/// Achieved rates, per second.
struct Sample {
    registers: f64,
    calls: f64,
    /// Of Asterisk and fed-node, by server.
    cpu_ms: Vec<f64>,
}

impl Sample {
    fn total(&self) -> f64 {
        self.cpu_ms.iter().sum()
    }
}

struct Bench<'a> {
    lab: &'a Lab,
    rounds: u32,
    processes: Vec<[u32; 2]>,
    /// User `n` registers at server `n` modulo their number.
    users: Vec<String>,
    /// Holds every user's registration.
    callee: Phone,
    /// By server.
    callers: Vec<Phone>,
}

pub(crate) fn run() -> Result<()> {
    let (mut costs, alone) = with_servers(1, |bench| {
        let idle = bench.measure(Work::default())?.total();
        let base = bench.register_all()?.total();
        let registers = bench.measure(Work {
            registers: 150,
            ..Work::default()
        })?;
        let (short, long) = (
            bench.per_call(calls(SHORT, 0), base)?,
            bench.per_call(calls(LONG, 0), base)?,
        );
        let media = (long - short) / (LONG - SHORT);
        let costs = std::collections::BTreeMap::from([
            ("idle", idle),
            ("qualify", (base - idle) * f64::from(QUALIFY) / f64::from(PHONES)),
            ("register", (registers.total() - base) / registers.registers),
            ("local_call", short - SHORT * media),
            ("media", media),
        ]);
        Ok((costs, bench.measure(MIX)?))
    })?;
    with_servers(3, |bench| {
        let resting = bench.register_all()?;
        let base = resting.total();
        let qualify = costs["qualify"] * f64::from(PHONES) / f64::from(QUALIFY);
        let media = SHORT * costs["media"];
        let lone = bench.measure(Work {
            is_lone: true,
            ..calls(SHORT, 0)
        })?;
        let others = |sample: &Sample| sample.total() - sample.cpu_ms[0];
        let two_peers = ((others(&lone) - others(&resting)) / lone.calls).max(0.0);
        let local_call = bench.per_call(calls(SHORT, 0), base)? - media - two_peers;
        let trunk_call = bench.per_call(calls(SHORT, 1), base)? - 2.0 * media - two_peers;
        let peer = (base - qualify - 3.0 * costs["idle"]) / 2.0;
        costs.extend([
            ("peer", peer),
            ("local_call", local_call.midpoint(costs["local_call"])),
            ("call_per_peer", two_peers / 2.0),
            ("trunk_call", trunk_call),
        ]);
        Ok(())
    })?;
    // Noise can make a small difference negative.
    costs
        .values_mut()
        .for_each(|ms| *ms = (ms.max(0.0) * 100.0).round() / 100.0);
    let mut costs = json!(costs);
    costs["source"] = source()?.into();
    let file = std::env::var("OUT").unwrap_or_else(|_| "costs.json".to_owned());
    fs::write(&file, format!("{costs:#}\n")).context("OUT")?;
    println!(
        "unit costs in ms, written to {file}: {costs:#}\n\nCPU ms per second and server (goal: error within 15 %)"
    );
    compare(&alone, &file)?;
    for servers in [2, 4] {
        let sample = with_servers(servers, |bench| bench.register_all().and_then(|_| bench.measure(MIX)))?;
        compare(&sample, &file)?;
    }
    Ok(())
}

fn source() -> Result<String> {
    let info = fs::read_to_string("/proc/cpuinfo")?;
    let model = info
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let build = if cfg!(debug_assertions) { "debug" } else { "release" };
    let mode = std::env::var("FED_LAB_PROVISIONING").unwrap_or_else(|_| "push".to_owned());
    Ok(format!(
        "Asterisk 22, {mode} provisioning, {build} build, {}",
        model.map_or("unknown CPU", |(_, name)| name)
    ))
}

fn compare(sample: &Sample, costs: &str) -> Result<()> {
    let servers = sample.cpu_ms.len();
    let line = format!(
        "-o json capacity plan --users {PHONES} --calls-per-second {} --call-seconds {MIXED} --refresh {} \
         --qualify {QUALIFY} --survive 0 --servers {servers} --costs",
        sample.calls,
        f64::from(PHONES) / sample.registers
    );
    let args: Vec<&str> = line.split(' ').chain([costs]).collect();
    let plan: Value = serde_json::from_str(&fed_tests::lab::run(&fed_node_binary()?.to_string_lossy(), &args)?)?;
    let planned = plan["cpu_ms_per_second"].as_f64().context("the plan has no CPU time")?;
    let measured = sample.total() / servers as f64;
    let error = 100.0 * (planned / measured - 1.0);
    println!(
        "{servers} servers: planned {planned:.0}, measured {measured:.0} {:.0?}, error {error:+.1} %",
        sample.cpu_ms
    );
    Ok(())
}

fn with_servers<T>(servers: usize, run: impl FnOnce(&Bench<'_>) -> Result<T>) -> Result<T> {
    let rounds = size("ROUNDS", 6)?;
    with_lab(&vec![Version::V22; servers], |lab| {
        let processes = lab.hosts.iter_mut().map(Host::pids).collect::<Result<_>>()?;
        lab.hosts[0]
            .node()?
            .run(&["setting", "set", "qualify_frequency", &QUALIFY.to_string()])?;
        let users = import(lab, PHONES)?;
        let callers = users[..servers]
            .iter()
            .map(|id| lab.phone_of(id, Transport::Udp))
            .collect::<Result<_>>()?;
        let callee = lab.phone_of(&users[0], Transport::Udp)?;
        run(&Bench {
            lab,
            rounds,
            processes,
            users,
            callee,
            callers,
        })
    })
}

impl Bench<'_> {
    fn register(&self, turn: usize) -> Result<()> {
        let server = self.lab.hosts[turn % self.callers.len()].sip();
        self.callee
            .register_line(server, &self.users[turn % self.users.len()])
            .map(drop)
    }

    /// Returns a sample with the phones registered and idle.
    fn register_all(&self) -> Result<Sample> {
        (0..self.users.len()).try_for_each(|user| eventually(DEADLINE, || self.register(user)))?;
        eventually(DEADLINE, || self.lab.hosts[0].node()?.run(&["drift"]))?;
        self.measure(Work::default())
    }

    fn per_call(&self, work: Work, base: f64) -> Result<f64> {
        self.measure(work).map(|sample| (sample.total() - base) / sample.calls)
    }

    fn cpu(&self) -> Vec<Duration> {
        self.processes
            .iter()
            .map(|pids| processor_time(pids[0]) + processor_time(pids[1]))
            .collect()
    }

    fn measure(&self, work: Work) -> Result<Sample> {
        let (started, before, servers) = (Instant::now(), self.cpu(), self.callers.len());
        let registers = work.registers * self.rounds as usize;
        let per_round = if work.is_lone { LONE_CALLS } else { CALLS };
        let calls = work.call_seconds.map_or(0, |_| per_round * self.rounds as usize);
        thread::scope(|scope| {
            let refresh = move || {
                paced(work.registers, ROUND)
                    .take(registers)
                    .try_for_each(|turn| self.register(turn))
            };
            let mut threads = vec![scope.spawn(refresh)];
            for turn in paced(per_round, ROUND).take(calls) {
                let from = if work.is_lone { 0 } else { turn % servers };
                let to = (from + work.distance.unwrap_or(turn / servers)) % servers;
                let callee = &self.users[(1 + turn % (self.users.len() / servers - 1)) * servers + to];
                let mut call = self.callers[from].call(self.lab.hosts[from].sip(), callee)?;
                call.wait_answer(DEADLINE)?;
                let incoming = self.callee.incoming(DEADLINE)?;
                threads.push(scope.spawn(move || {
                    // The conversation.
                    thread::sleep(Duration::from_secs_f64(work.call_seconds.unwrap_or(0.0)));
                    call.hang_up()?;
                    incoming.wait_end(DEADLINE)
                }));
            }
            threads.into_iter().try_for_each(join)
        })?;
        // A sample without work takes as long as the others.
        thread::sleep((ROUND * self.rounds).saturating_sub(started.elapsed()));
        let seconds = started.elapsed().as_secs_f64();
        let used = self
            .cpu()
            .into_iter()
            .zip(before)
            .map(|(after, before)| after.saturating_sub(before));
        Ok(Sample {
            registers: registers as f64 / seconds,
            calls: calls as f64 / seconds,
            cpu_ms: used.map(|time| time.as_secs_f64() * 1e3 / seconds).collect(),
        })
    }
}
