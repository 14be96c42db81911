//! Runs the cases under libtest-mimic, which selects, lists and reports them.
//!
//! Each trial only waits for its case's result: workers choose the order, because they share labs among cases.

mod case;
mod isolation;
mod schedule;
pub(crate) mod tests;
mod worker;

use std::collections::HashMap;
use std::process::ExitCode;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use fed_tests::lab::available;
use libtest_mimic::{Arguments, Completion, Trial};
use parking_lot::Mutex;

use case::Tier;
pub(crate) use case::{Case, Slot, at_edge, bench, full, gate, stress};
use schedule::Queue;
use worker::Worker;

/// A case spends most of its time waiting for audio and timers.
const LABS_PER_TWO_CORES: usize = 3;

type Results = HashMap<String, Sender<Result<Completion, String>>>;

/// Without arguments it runs the gate, and with `--ignored` the other tiers. A filter selects from all of them.
/// `others` are trials that need no lab.
pub(crate) fn main(cases: Vec<Case>, mut trials: Vec<Trial>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    let seed = match std::env::var("FED_LAB_SEED").ok().filter(|seed| !seed.is_empty()) {
        None => None,
        Some(seed) => match seed.parse() {
            Ok(seed) => Some(seed),
            Err(error) => {
                eprintln!("FED_LAB_SEED={seed}: {error}");
                return ExitCode::FAILURE;
            }
        },
    };
    arguments.include_ignored |= arguments.filter.is_some() && !arguments.ignored;
    let is_named = |case: &Case| (arguments.filter.as_ref()).is_some_and(|filter| filter.contains(case.feature()));
    let (mut selected, mut results) = (Vec::new(), Results::new());
    for case in cases
        .into_iter()
        .filter(|case| case.tier != Tier::Bench || is_named(case))
    {
        let (sender, result) = mpsc::channel();
        let trial = Trial::ignorable_test(&case.name, move || Ok(result.recv()??));
        let trial = trial.with_ignored_flag(case.tier != Tier::Gate);
        if !arguments.list && !arguments.is_filtered_out(&trial) && !arguments.is_ignored(&trial) {
            results.insert(case.name.clone(), sender);
            selected.push(case);
        }
        trials.push(trial);
    }
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let labs = arguments.test_threads.unwrap_or(cores * LABS_PER_TWO_CORES / 2).max(1);
    if let Some(seed) = seed.filter(|_| !arguments.list) {
        println!("the order of the cases is that of SEED={seed}");
    }
    if !selected.is_empty() {
        // Hides the cases of the other tiers, and gives each trial that waits a thread.
        trials.retain(|trial| !arguments.is_ignored(trial));
        arguments.test_threads = Some(selected.len() + 1);
    }
    let (conclusion, mut times) = thread::scope(|scope| {
        let running = scope.spawn(move || run(selected, &results, labs, seed));
        let conclusion = libtest_mimic::run(&arguments, trials);
        (conclusion, running.join().unwrap_or_default())
    });
    times.sort();
    let shown = if arguments.show_output { times.len() } else { 5 };
    for (time, name) in times.iter().rev().take(shown) {
        println!("time: {:5.1} s {name}", time.as_secs_f64());
    }
    // `cargo test NAME` passes the name to every test program, so only `make test-lab` insists on a match.
    let count = conclusion.num_passed + conclusion.num_failed + conclusion.num_ignored;
    if count == 0 && !arguments.list && std::env::var_os("FED_LAB_MUST_MATCH").is_some() {
        eprintln!("no case of this tier has that name; `make test-lab CASE=--list` shows all");
        return ExitCode::FAILURE;
    }
    conclusion.exit_code()
}

/// Returns the time of each case, which includes starting its lab.
fn run(cases: Vec<Case>, results: &Results, labs: usize, seed: Option<u64>) -> Vec<(Duration, String)> {
    // The trial has ended only if the program is exiting.
    let report = |case: &Case, result| drop(results[&case.name].send(result));
    if let Some(Err(why)) = cases.first().map(|_| available()) {
        println!("!! SKIPPED: {} cases on real Asterisk: {why:#}", cases.len());
        let result = || match std::env::var("CI").is_ok_and(|ci| ci == "true") {
            true => Err(format!("CI=true: a skipped case is a failure: {why:#}")),
            false => Ok(Completion::ignored_with(&why)),
        };
        cases.iter().for_each(|case| report(case, result()));
        return Vec::new();
    }
    let times = Mutex::new(Vec::new());
    let (alone, together) = cases.into_iter().partition(|case| case.tier.needs_the_machine());
    for (cases, workers) in [(together, labs), (alone, 1)] {
        let queue = Mutex::new(Queue::new(cases, seed));
        let work = || {
            let (mut worker, mut last) = (Worker::default(), None);
            let next = |last| queue.lock().next(last);
            while let Some(case) = next(last) {
                let started = Instant::now();
                report(&case, worker.run(&case).map(|()| Completion::Completed));
                last = Some(case.topology.name);
                times.lock().push((started.elapsed(), case.name));
            }
        };
        thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(work))));
    }
    times.into_inner()
}
