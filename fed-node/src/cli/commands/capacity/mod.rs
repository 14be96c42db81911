//! `capacity`: the load and headroom of each server.

mod model;
mod plan;

use clap::{Args, Command, value_parser};
use fed_proto::client as pb;
use fed_proto::client::placement_client::PlacementClient;
use serde::Serialize;

use self::model::{Assumptions, Costs};
pub(crate) use self::plan::plan;
use crate::cli::args::Output;
use crate::cli::output::{Show, print, table};
use crate::cli::table;
use fed_node_admin::client::Client;
use fed_node_base::Outcome;

#[derive(Debug, Args)]
pub(crate) struct CapacityArgs {
    /// How long to sample the load
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=60))]
    seconds: u32,
    #[command(flatten)]
    assumed: Assumptions,
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    root.subcommand(command())
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<&clap::ArgMatches> {
    table::below(matches, &["capacity"])
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, own: &clap::ArgMatches) -> Outcome {
    match own.subcommand() {
        Some((_, own)) => plan(&table::arguments(own)?, call.intent.output),
        None => capacity(&call.client().await?, &table::arguments(own)?, call.intent.output).await,
    }
}

fn command() -> Command {
    let plan = plan::PlanArgs::augment_args(Command::new("plan"))
        .about("Compute the servers that a workload needs")
        .after_help("Example:\n  fed-node capacity plan --users 20000 --calls-per-second 10 --survive 1");
    CapacityArgs::augment_args(Command::new("capacity"))
        .about("Show the load and headroom of each server, or plan for a workload")
        .after_help("Example:\n  fed-node capacity --seconds 10")
        .args_conflicts_with_subcommands(true)
        .subcommand(plan)
}

#[derive(Serialize)]
struct Server {
    name: String,
    state: String,
    zone: String,
    weight: u32,
    phones: u64,
    channels: Option<u64>,
    calls_per_second: Option<f64>,
    cores: Option<u32>,
    cpu_percent: Option<f64>,
    memory_available_mib: Option<u64>,
    /// Absent for a server that is not in service.
    spare_phones: Option<u64>,
    spare_calls_per_second: Option<f64>,
}

#[derive(Serialize)]
struct Capacity {
    servers: Vec<Server>,
    #[serde(skip)]
    basis: String,
}

pub(crate) async fn capacity(client: &Client, args: &CapacityArgs, output: Output) -> Outcome {
    let Assumptions {
        call_seconds,
        max_cpu,
        max_phones,
        ..
    } = args.assumed;
    let costs = Costs::load(args.assumed.costs.as_deref())?;
    let call = |_, consistency| async move {
        let request = pb::GetCapacityRequest {
            seconds: args.seconds,
            consistency,
        };
        PlacementClient::new(client.channel())
            .max_decoding_message_size(fed_client::LARGEST_REPLY)
            .get_capacity(request)
            .await
    };
    let loads = client.read(call).await?.servers;
    let per_call = costs.per_call(call_seconds, loads.len().max(1) as u32);
    let servers = loads.into_iter().map(|load| {
        let node = load.node.unwrap_or_default();
        let in_service = node.state == "up";
        let cpu = load
            .cores
            .zip(load.cpu_percent)
            .filter(|_| in_service && per_call > 0.0);
        let spare_ms = cpu.map(|(cores, used)| f64::from(cores) * 10.0 * (f64::from(max_cpu) - used).max(0.0));
        Server {
            name: node.name,
            state: node.state,
            zone: node.zone,
            weight: node.weight,
            phones: node.bindings,
            channels: load.channels,
            calls_per_second: load.calls_per_second,
            cores: load.cores,
            cpu_percent: load.cpu_percent,
            memory_available_mib: load.memory_available_mib,
            spare_phones: in_service.then(|| u64::from(max_phones).saturating_sub(node.bindings)),
            spare_calls_per_second: spare_ms.map(|spare| spare / per_call),
        }
    });
    let basis = format!(
        "Headroom is up to {max_phones} phones and {max_cpu} % of the host's CPU, at {per_call:.0} ms of CPU for a \
         call of {call_seconds} s.\nUnit costs: {}",
        costs.source.escape_debug()
    );
    print(
        output,
        &Capacity {
            servers: servers.collect(),
            basis,
        },
    )
}

impl Show for Capacity {
    const STATES: bool = true;

    fn text(&self) -> String {
        if self.servers.is_empty() {
            return "no node has an Asterisk".to_owned();
        }
        let rows = self.servers.iter().map(|server| {
            let headroom = server.spare_phones.map(|phones| match server.spare_calls_per_second {
                Some(calls) => format!("{phones} phones, {calls:.1} calls/s"),
                None => format!("{phones} phones"),
            });
            let cells = [
                Some(server.name.clone()),
                Some(server.state.clone()),
                Some(server.weight.to_string()),
                Some(server.phones.to_string()),
                server.channels.map(|count| count.to_string()),
                server.calls_per_second.map(|rate| format!("{rate:.1}")),
                server
                    .cpu_percent
                    .zip(server.cores)
                    .map(|(used, cores)| format!("{used:.0} % of {cores}")),
                server.memory_available_mib.map(|mib| format!("{mib} MiB")),
                headroom,
            ];
            cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
        });
        let head = [
            "NODE",
            "STATE",
            "WEIGHT",
            "PHONES",
            "CHANNELS",
            "CALLS/S",
            "CPU",
            "FREE MEMORY",
            "HEADROOM",
        ];
        format!("{}\n\n{}", table(head, rows), self.basis)
    }
}
