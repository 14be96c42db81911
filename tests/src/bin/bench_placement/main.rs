//! `make bench-capacity` and `make bench-drain`.

mod capacity;
mod drain;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use fed_tests::lab::{Lab, Setup, Version, available};
use fed_tests::parameter;

const DEADLINE: Duration = Duration::from_secs(20);

fn main() -> Result<()> {
    available().context("the benchmark needs real Asterisks")?;
    match std::env::args().nth(1).as_deref() {
        Some("capacity") => capacity::run(),
        Some("drain") => with_lab(&[Version::V22, Version::V16, Version::V22], |lab| drain::run(lab)),
        _ => bail!("usage: bench_placement capacity|drain"),
    }
}

fn with_lab<T>(versions: &[Version], run: impl FnOnce(&mut Lab) -> Result<T>) -> Result<T> {
    let mut lab = Lab::start_federated(&Vec::from_iter(versions.iter().copied().map(Setup::bare)))?;
    run(&mut lab).inspect_err(|_| lab.keep_logs())
}

/// A positive number from the environment.
fn size(name: &str, default: u32) -> Result<u32> {
    let size = parameter(name, default)?;
    ensure!(size > 0, "{name} must be positive");
    Ok(size)
}

/// Adds `count` users, each with a device of the same name.
fn import(lab: &Lab, count: u32) -> Result<Vec<String>> {
    let users: Vec<String> = (0..count).map(|n| format!("user{n}")).collect();
    lab.import_users(&users).map(|()| users)
}

/// Yields 0, 1, 2 and so on, `count` of them in each `period`. A consumer that was delayed catches up.
fn paced(count: usize, period: Duration) -> impl Iterator<Item = usize> {
    let started = Instant::now();
    (0..).inspect(move |turn| {
        // Sets the rate of the load.
        thread::sleep(
            period
                .mul_f64(*turn as f64 / count as f64)
                .saturating_sub(started.elapsed()),
        );
    })
}
