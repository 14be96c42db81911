//! `check`: measures and compares the nodes.

mod perf;
mod replicas;

use fed_node_admin::client::Client;
use fed_node_base::Outcome;

use super::super::args::{CheckCommand, Output};

pub(super) async fn check(client: &Client, command: &CheckCommand, output: Output) -> Outcome {
    match command {
        CheckCommand::Perf(args) => perf::perf(client, args, output).await,
        CheckCommand::Replicas => replicas::replicas(client, output).await,
    }
}
