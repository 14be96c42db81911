//! `capacity plan`: the servers that a workload needs, with the arithmetic. It needs no running node.

use clap::{Args, value_parser};
use fed_node_base::{Failure, Outcome};
use serde::Serialize;

use super::model::{Assumptions, Costs, Term, Workload, quantity, rounded};
use crate::cli::args::Output;
use crate::cli::output::{Show, fields, print, table};

const MAX_SERVERS: u32 = 1_000;
/// With more phones, giving every device to every Asterisk is too slow.
const MAX_PUSHED: f64 = 3_000.0;
const MAX_MEMBERS: u32 = 20;

#[derive(Debug, Args)]
pub(crate) struct PlanArgs {
    /// Number of users
    #[arg(long, value_name = "COUNT")]
    users: u32,
    /// New calls per second in the busy hour
    #[arg(long, value_name = "RATE", value_parser = quantity)]
    calls_per_second: f64,
    /// Servers that may fail at once
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u32).range(0..=3))]
    survive: u32,
    /// Evaluate this many servers instead of finding the fewest
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=i64::from(MAX_SERVERS)))]
    servers: Option<u32>,
    /// Hardware threads of one server
    #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = value_parser!(u32).range(1..=1024))]
    cores: u32,
    /// Registered phones per user
    #[arg(long, value_name = "NUMBER", default_value_t = 1.0, value_parser = quantity)]
    phones_per_user: f64,
    /// Time between a phone's REGISTERs
    #[arg(long, value_name = "SECONDS", default_value_t = 60.0, value_parser = quantity)]
    refresh: f64,
    /// The setting qualify_frequency; 0 is off
    #[arg(long, value_name = "SECONDS", default_value_t = 25)]
    qualify: u32,
    #[command(flatten)]
    assumed: Assumptions,
}

/// The load is that of one server after the failures.
#[derive(Serialize)]
struct Plan {
    servers: u32,
    surviving: u32,
    sufficient: bool,
    phones_per_server: f64,
    cpu_ms_per_second: f64,
    budget_ms_per_second: f64,
    terms: [Term; 8],
    costs: String,
    notes: Vec<String>,
    #[serde(skip)]
    arithmetic: String,
}

pub(crate) fn plan(args: &PlanArgs, output: Output) -> Outcome {
    print(output, &compute(args, &Costs::load(args.assumed.costs.as_deref())?)?)
}

fn compute(args: &PlanArgs, costs: &Costs) -> Outcome<Plan> {
    let &PlanArgs {
        users,
        survive,
        cores,
        phones_per_user,
        refresh,
        qualify,
        ..
    } = args;
    let Assumptions {
        call_seconds,
        max_cpu,
        max_phones,
        ..
    } = args.assumed;
    if refresh < 1.0 {
        return Err(Failure::usage("--refresh must be at least 1"));
    }
    let phones = (f64::from(users) * phones_per_user).round();
    let load = Workload {
        registers: phones / refresh,
        qualifies: if qualify == 0 { 0.0 } else { phones / f64::from(qualify) },
        calls: args.calls_per_second,
        call_seconds,
    };
    let budget = f64::from(cores * 10 * max_cpu);
    let phones_at = |n: u32| (phones / f64::from(n)).ceil();
    // Why `n` surviving servers are too few.
    let shortage = |n: u32| match costs.total(&load, n.max(1)) {
        _ if n <= survive => Some("the survivors would not be a majority".to_owned()),
        cpu if cpu > budget => Some(format!("each survivor would need {cpu:.0} ms of CPU per second")),
        _ if phones_at(n) > f64::from(max_phones) => Some(format!("each survivor would have {} phones", phones_at(n))),
        _ => None,
    };
    let surviving = match args.servers {
        Some(servers) if servers <= survive => return Err(Failure::usage("--servers must be greater than --survive")),
        Some(servers) => servers - survive,
        None => (1..=MAX_SERVERS).find(|n| shortage(*n).is_none()).ok_or_else(|| {
            let why = shortage(MAX_SERVERS).unwrap_or_default();
            Failure::failed(format!(
                "even with {MAX_SERVERS} servers {why}: raise --cores or --max-phones, or split the federation"
            ))
        })?,
    };
    let (servers, voters) = (surviving + survive, 2 * survive + 1);
    let too_few = |n| (n > 0).then_some(format!("{} would be too few: {}.", n + survive, shortage(n)?));
    let notes = [
        too_few(surviving).or_else(|| too_few(surviving - 1)),
        (survive > 1).then(|| format!("Set raft.voters to {voters}.")),
        (phones > MAX_PUSHED)
            .then(|| "Use `asterisk-config --provisioning realtime`, and --costs measured with it.".to_owned()),
        (servers > MAX_MEMBERS).then(|| format!("Add the servers beyond {MAX_MEMBERS} with `join --edge`.")),
    ];
    let rate = |interval: f64, rate| match interval > 0.0 {
        true => format!("{phones} / {interval} s = {} per second", rounded(rate)),
        false => "off".to_owned(),
    };
    let arithmetic = fields(&[
        (
            "phones",
            format!("{users} users x {phones_per_user} = {phones}; at most {max_phones} per server"),
        ),
        ("REGISTER", rate(refresh, load.registers)),
        ("qualify", rate(qualify.into(), load.qualifies)),
        (
            "calls",
            format!(
                "{} per second x {call_seconds} s = {:.0} at once",
                load.calls,
                load.calls * call_seconds
            ),
        ),
        (
            "CPU budget",
            format!("{cores} cores x 1000 ms x {max_cpu} % = {budget} ms per second and server"),
        ),
        ("unit costs", costs.source.escape_debug().to_string()),
    ]);
    Ok(Plan {
        servers,
        surviving,
        sufficient: shortage(surviving).is_none(),
        phones_per_server: phones_at(surviving),
        cpu_ms_per_second: costs.total(&load, surviving),
        budget_ms_per_second: budget,
        terms: costs.terms(&load, surviving),
        costs: costs.source.clone(),
        notes: notes.into_iter().flatten().collect(),
        arithmetic,
    })
}

impl Show for Plan {
    fn text(&self) -> String {
        let rows = self.terms.iter().map(|term| {
            let [rate, unit, cpu] = [term.per_second, term.unit_ms, term.cpu_ms_per_second].map(|n| format!("{n:.2}"));
            [term.work.to_owned(), term.formula.clone(), rate, unit, cpu]
        });
        let text = format!(
            "{}\n\n{}\n\nEach surviving server has {} phones and uses {:.0} of {} ms.\n\
             Servers: {} ({} for the load + {} that may fail)\n{}",
            self.arithmetic,
            table(
                [
                    "WORK PER SERVER",
                    "RATE",
                    "= PER SECOND",
                    "x MS EACH",
                    "= MS PER SECOND"
                ],
                rows
            ),
            self.phones_per_server,
            self.cpu_ms_per_second,
            self.budget_ms_per_second,
            self.servers,
            self.surviving,
            self.servers - self.surviving,
            self.notes.join("\n")
        );
        text.trim_end().to_owned()
    }
}
