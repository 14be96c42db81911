//! `make bench-calls`: the cost of a call and of a REGISTER in a federation, beside plain Asterisk in the same run.
//!
//! | Variable | Meaning |
//! | --- | --- |
//! | `ROWS` | any of `calls`, `cpu`, `others`, `refreshing` and `changing place`, with commas; by default all |
//! | `CALLS` | calls of each kind; by default 100 |
//! | `ROUNDS`, `SECONDS` | rounds of REGISTERs and their length; by default 30 of 0.5 s |
//! | `TLS=cost` | compares with the same federation without certificates and tokens instead |

mod baseline;
mod calls;
mod cost;
mod cpu;
mod others;
mod registers;

use std::time::Duration;

use anyhow::{Context, Result, bail};
use fed_tests::lab::{Lab, Setup, Version, available};
use fed_tests::parameter;

/// Two hosts of each version: for calls between them, and so that one of them can run without its fed-node.
const HOSTS: [Version; 4] = [Version::V22, Version::V22, Version::V16, Version::V16];
/// Prints a table from this many calls of each kind.
type Table = fn(&mut Lab, usize) -> Result<()>;
const CALL_ROWS: [(&str, Table); 3] = [
    ("calls", calls::compare),
    ("cpu", cpu::compare),
    ("others", others::compare),
];
/// Whose numbers in it call whom.
const PAIRS: [(usize, usize); 3] = [(0, 1), (0, 2), (2, 0)];

fn main() -> Result<()> {
    available().context("the comparison needs real Asterisks")?;
    let calls = parameter("CALLS", 100)?;
    let rounds = parameter("ROUNDS", 30)?;
    let time = Duration::try_from_secs_f64(parameter("SECONDS", 0.5)?).context("SECONDS")?;
    match std::env::var("TLS").as_deref() {
        Err(_) | Ok("") => {
            let rows = rows()?;
            let wanted = |name| rows.contains(&name);
            let kinds: Vec<_> = registers::KINDS.into_iter().filter(|kind| wanted(kind.1)).collect();
            let mut lab = Lab::start_federated(&HOSTS)?;
            let mut tables = CALL_ROWS.into_iter().filter(|row| wanted(row.0));
            let called = baseline::install(&lab).and_then(|()| tables.try_for_each(|row| row.1(&mut lab, calls)));
            let outcome = called.and_then(|()| match kinds.as_slice() {
                [] => Ok(()),
                kinds => registers::compare(&mut lab, kinds, rounds, time),
            });
            keep_logs_of([&mut lab], outcome)
        }
        Ok("cost") => {
            let (mut secured, mut clear) = (
                Lab::start_federated(&HOSTS)?,
                Lab::start_federated(&HOSTS.map(|version| Setup {
                    clear: true,
                    ..Setup::of(version)
                }))?,
            );
            let outcome = cost::compare(&secured, &clear, calls, rounds, time);
            keep_logs_of([&mut secured, &mut clear], outcome)
        }
        Ok(other) => bail!("TLS={other} is nothing that can be measured: leave it out, or say TLS=cost"),
    }
}

/// What `ROWS` wants measured: all, if it says nothing.
fn rows() -> Result<Vec<&'static str>> {
    let known = [&CALL_ROWS.map(|row| row.0)[..], &registers::KINDS.map(|kind| kind.1)].concat();
    let wanted = std::env::var("ROWS").unwrap_or_default();
    if wanted.is_empty() {
        return Ok(known);
    }
    let row = |name: &str| {
        let row = known.iter().copied().find(|row| *row == name.trim());
        row.with_context(|| format!("ROWS={wanted}: there is no `{name}`, only {}", known.join(", ")))
    };
    wanted.split(',').map(row).collect()
}

fn keep_logs_of<const N: usize>(labs: [&mut Lab; N], outcome: Result<()>) -> Result<()> {
    if outcome.is_err() {
        labs.into_iter().for_each(Lab::keep_logs);
    }
    outcome
}

fn versions(lab: &Lab, (from, to): (usize, usize)) -> String {
    let number = |at: usize| lab.hosts[at].asterisk.version().number();
    if from == to {
        return format!("{}, local", number(from));
    }
    format!("{} -> {}", number(from), number(to))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}
