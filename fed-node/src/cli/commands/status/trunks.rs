//! The trunks in `status`.

use fed_core::kinds::{Kind, Trunk};
use fed_node_admin::client::Client;
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::sql_client::SqlClient;
use serde::{Deserialize, Serialize};

use crate::cli::output::table;

const QUERY: &str = "SELECT t.id, h.node, coalesce(h.state, 'failed'), coalesce(h.channels, 0), iif(h.node IS NULL, \
    'no node reports it: check that a node of its --node or --zone is up', h.problem) \
    FROM trunks t LEFT JOIN trunk_health h ON h.trunk = t.id ORDER BY 1, 2";

/// A row of [`QUERY`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TrunkView {
    trunk: String,
    node: Option<String>,
    state: String,
    channels: u64,
    problem: Option<String>,
}

/// Needs no quorum. Without trunks, as on a node of an older version, no query runs.
pub(super) async fn fetch(client: &Client) -> Outcome<Vec<TrunkView>> {
    let consistency = pb::Consistency::Local as i32;
    let request = pb::ListRecordsRequest {
        kind: Trunk::NAME.to_owned(),
        limit: 1,
        consistency,
        ..Default::default()
    };
    let listed = client.records.clone().list_records(request).await;
    if listed.map_or(true, |reply| reply.into_inner().records.is_empty()) {
        return Ok(Vec::new());
    }
    let request = pb::SqlRequest {
        sql: QUERY.to_owned(),
        consistency,
        ..Default::default()
    };
    let reply = SqlClient::new(client.channel())
        .query(request)
        .await
        .map_err(Failure::of_read)?;
    serde_json::from_str(&reply.into_inner().rows).map_err(Failure::failed)
}

/// A table and one line for each problem; nothing without trunks.
pub(super) fn text(trunks: &[TrunkView]) -> String {
    if trunks.is_empty() {
        return String::new();
    }
    let rows = trunks.iter().map(|one| {
        [
            one.trunk.clone(),
            one.node.clone().unwrap_or_default(),
            one.state.clone(),
            one.channels.to_string(),
        ]
    });
    let problems = trunks.iter().filter_map(|one| {
        let place = one.node.as_ref().map(|node| format!(" at {node}")).unwrap_or_default();
        Some(format!("\ntrunk {}{place}: {}", one.trunk, one.problem.as_ref()?))
    });
    format!(
        "\n\n{}{}",
        table(["TRUNK", "NODE", "STATE", "CALLS"], rows),
        problems.collect::<String>()
    )
}
