//! `make bench-rate`: the highest call rate and the most calls with audio, beside the same Asterisks without fed-node.
//!
//! | Variable | Meaning |
//! | --- | --- |
//! | `ROWS` | any of `rate`, `cpu`, `audio`, `overload` and `soak`, with commas; by default all but `soak` |
//! | `SERVERS` | the sizes of the federation; by default `2,4,8` |
//! | `SECONDS` | the length of each step of a search; by default 10 |
//! | `RATE` | the highest rate of all servers together, instead of searching for it |
//! | `SOAK` | the length of `soak` in seconds; by default 3,600, and at most 5,400 |

mod office;
mod overload;
mod search;
mod usage;

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::available;

use office::Office;

const ROWS: [&str; 5] = ["rate", "cpu", "audio", "overload", "soak"];
/// SIPp registers once, for two hours, and the other rows come first.
const LONGEST_SOAK: Duration = Duration::from_secs(5_400);

fn main() -> Result<()> {
    available().context("the benchmark needs real Asterisks")?;
    let rows: Vec<String> = list("ROWS", "rate,cpu,audio,overload")?;
    for row in &rows {
        ensure!(
            ROWS.contains(&row.as_str()),
            "ROWS: no `{row}`, only {}",
            ROWS.join(", ")
        );
    }
    let wants = |row: &str| rows.iter().any(|wanted| wanted == row);
    let (step, soak) = (seconds("SECONDS", "10")?, seconds("SOAK", "3600")?);
    ensure!(soak <= LONGEST_SOAK, "SOAK: at most {} seconds", LONGEST_SOAK.as_secs());
    let given: Vec<f64> = list("RATE", "")?;
    for servers in list::<usize>("SERVERS", "2,4,8")? {
        ensure!((2..=9).contains(&servers), "SERVERS: {servers} is not between 2 and 9");
        for is_federated in [false, true] {
            if !is_federated && !["rate", "cpu", "audio"].into_iter().any(wants) {
                continue;
            }
            let kind = if is_federated {
                "federated"
            } else {
                "static trunks, no fed-node"
            };
            println!("\n{servers} servers, {kind}");
            Office::with(servers, is_federated, |office| {
                if wants("cpu") {
                    usage::per_call(office, step)?;
                }
                if wants("audio") {
                    search::most_calls(office)?;
                }
                let is_stressed = is_federated && (wants("overload") || wants("soak"));
                let rate = match given.first() {
                    Some(rate) => *rate,
                    None if wants("rate") || is_stressed => search::highest_rate(office, step)?,
                    None => return Ok(()),
                };
                if is_federated && wants("overload") {
                    overload::check(office, rate, step)?;
                }
                if is_federated && wants("soak") {
                    usage::soak(office, rate / 2.0, soak)?;
                }
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// A comma-separated variable of the environment.
fn list<T: FromStr>(name: &str, default: &str) -> Result<Vec<T>> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty());
    let items = text.as_deref().unwrap_or(default).split_terminator(',');
    let parse = |item: &str| {
        item.parse()
            .ok()
            .with_context(|| format!("{name}: {item} is not valid"))
    };
    items.map(parse).collect()
}

fn seconds(name: &str, default: &str) -> Result<Duration> {
    let value = list::<u64>(name, default)?.first().copied().filter(|value| *value > 0);
    Ok(Duration::from_secs(
        value.with_context(|| format!("{name} must be positive"))?,
    ))
}
