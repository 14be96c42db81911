//! `make bench-rate`: the highest call rate and the most calls with audio, beside the same Asterisks without fed-node.
//!
//! | Variable | Meaning |
//! | --- | --- |
//! | `ROWS` | any of `rate`, `cpu`, `audio`, `overload`, `soak` and `users`, with commas; by default the first four |
//! | `SERVERS` | the sizes of the federation; by default `2,4,8` |
//! | `SECONDS` | the length of each step of a search; by default 10 |
//! | `RATE` | the highest rate of all servers together, instead of searching for it |
//! | `SOAK` | the length of `soak` in seconds; by default 3,600, and at most 5,400 |
//! | `USERS` | how many `users` imports; by default 10,000 |

mod office;
mod overload;
mod search;
mod table;
mod usage;
mod users;

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::available;
use fed_tests::parameter;

use office::{Kind, Office};
use table::{Figure, Table};

const ROWS: [&str; 6] = ["rate", "cpu", "audio", "overload", "soak", "users"];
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
    let users: Vec<usize> = list("USERS", "10000")?;
    for servers in list::<usize>("SERVERS", "2,4,8")? {
        ensure!((2..=9).contains(&servers), "SERVERS: {servers} is not between 2 and 9");
        let mut table = Table::default();
        for kind in [Kind::Plain, Kind::Federated, Kind::FewerEvents] {
            let (is_federated, is_default) = (kind != Kind::Plain, kind == Kind::Federated);
            if !is_default && !["rate", "cpu", "audio"].into_iter().any(wants) {
                continue;
            }
            println!("\n{servers} servers, {}", kind.name());
            let mut note = |figure, value| table.0.insert((figure, kind), value);
            Office::with(servers, kind, |office| {
                if wants("cpu") || is_default && wants("users") {
                    let set_up = usage::per_call(office, step)?;
                    note(Figure::SetUp, set_up.cpu_ms);
                    note(Figure::Ring, set_up.ring_ms);
                    if is_federated {
                        note(Figure::NodeSetUp, set_up.node_ms);
                    }
                }
                if wants("cpu") {
                    note(Figure::Audio, usage::per_second_of_audio(office, step)?);
                }
                if wants("audio") && kind != Kind::FewerEvents {
                    note(Figure::Calls, search::most_calls(office)?);
                }
                let is_stressed = is_default && (wants("overload") || wants("soak"));
                let mut rate = given.first().copied();
                if rate.is_none() && (wants("rate") || is_stressed) {
                    note(Figure::Rate, *rate.insert(search::highest_rate(office, step)?));
                }
                if let Some(rate) = rate.filter(|_| is_default && wants("overload")) {
                    overload::check(office, rate, step)?;
                }
                if let Some(rate) = rate.filter(|_| is_default && wants("soak")) {
                    usage::soak(office, rate / 2.0, soak)?;
                }
                // These two are last, because their changes stay.
                if let Some(users) = users.first().filter(|_| is_default && wants("users")) {
                    users::import(office, *users)?;
                    note(Figure::SetUpBesideUsers, usage::per_call(office, step)?.cpu_ms);
                }
                if kind == Kind::FewerEvents && wants("cpu") {
                    note(Figure::OneHopAudio, usage::with_one_hop(office, step)?);
                }
                Ok(())
            })?;
        }
        table.print();
    }
    Ok(())
}

/// A comma-separated variable of the environment.
fn list<T: FromStr>(name: &str, default: &str) -> Result<Vec<T>> {
    let text = parameter(name, default.to_owned())?;
    let parse = |item: &str| {
        item.parse()
            .ok()
            .with_context(|| format!("{name}: {item} is not valid"))
    };
    text.split_terminator(',').map(parse).collect()
}

fn seconds(name: &str, default: &str) -> Result<Duration> {
    let value = list::<u64>(name, default)?.first().copied().filter(|value| *value > 0);
    Ok(Duration::from_secs(
        value.with_context(|| format!("{name} must be positive"))?,
    ))
}
