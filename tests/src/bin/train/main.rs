//! The workload by which `make dist` optimises fed-node: an office's day on three real Asterisks, in a few minutes.
//!
//! `scripts/train` runs it with an instrumented fed-node. The compiler optimises code that never runs here for size.

mod api;
mod calls;
mod registrars;
mod registrations;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fed_tests::lab::{Lab, Provisioning, Setup, Version, available};

const DEADLINE: Duration = Duration::from_secs(60);

const SERVER: Setup = Setup {
    call_records: true,
    ..Setup::of(Version::V22)
};
const SERVERS: [Setup; 3] = [
    SERVER,
    Setup {
        provisioning: Some(Provisioning::Realtime),
        ..SERVER
    },
    Setup {
        version: Version::V16,
        ..SERVER
    },
];

type Stage = fn(&Lab) -> Result<()>;

const STAGES: [(&str, Stage); 5] = [
    ("registrations and moves", registrations::run),
    ("calls with hold and transfer", calls::converse),
    ("a busy hour", calls::busy_hour),
    ("an administrator's commands", administer),
    ("writes and reads", api::run),
];

fn main() -> Result<()> {
    available().context("the training needs real Asterisks")?;
    let mut lab = Lab::start_federated(&SERVERS)?;
    train(&mut lab).inspect_err(|_| lab.keep_logs())
}

fn train(lab: &mut Lab) -> Result<()> {
    let began = Instant::now();
    for (name, stage) in STAGES {
        eprintln!("train: {} s: {name}", began.elapsed().as_secs());
        stage(lab).context(name)?;
    }
    eprintln!("train: {} s: external registrars", began.elapsed().as_secs());
    registrars::run(lab).context("external registrars")?;
    // A process writes its profile only when it exits normally.
    for host in &mut lab.hosts {
        host.node_mut()?.process()?.stop(DEADLINE)?;
    }
    Ok(())
}

fn administer(lab: &Lab) -> Result<()> {
    const COMMANDS: [&[&str]; 6] = [
        &["status"],
        &["node", "list"],
        &["user", "list"],
        &["sql", "SELECT node, count(*) FROM channels GROUP BY node"],
        &[
            "sql",
            "SELECT u.name, b.node FROM users u LEFT JOIN bindings b ON b.user = u.id",
        ],
        &["sql", "SELECT * FROM cdr ORDER BY started DESC"],
    ];
    for host in &lab.hosts {
        for command in COMMANDS {
            host.node()?.run(command)?;
        }
    }
    Ok(())
}
