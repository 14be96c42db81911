//! `make bench-capacity` and `make bench-drain`.

mod capacity;
mod drain;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use fed_tests::lab::{Lab, Setup, Version, available, password_of};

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
    let text = std::env::var(name).unwrap_or_else(|_| default.to_string());
    text.parse()
        .ok()
        .filter(|size| *size > 0)
        .with_context(|| format!("{name}={text}: expected a positive number"))
}

/// Adds `count` users, each with a device of the same name.
fn import(lab: &Lab, count: u32) -> Result<Vec<String>> {
    let users: Vec<String> = (0..count).map(|n| format!("user{n}")).collect();
    let rows: String = users
        .iter()
        .map(|id| format!("{id},{id},{}\n", password_of(id)))
        .collect();
    let file = lab.folder().join("users.csv");
    fed_tests::write_private(&file, &format!("user,device,password\n{rows}"))?;
    lab.hosts[0].node()?.run(&["user", "import", &file.to_string_lossy()])?;
    Ok(users)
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

fn join<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
