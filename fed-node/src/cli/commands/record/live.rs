//! What the commands of a record kind report besides the record: its warnings, who is in a queue, and the states
//! of trunks.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use fed_core::kinds::{Kind, Provider, Queue, Schema, Trunk};
use fed_core::records::setting;
use fed_node_admin::client::reads::{all_nodes, value_of};
use fed_node_admin::client::{Client, records};
use fed_node_base::address::Address;
use fed_node_base::{Outcome, talk};
use fed_proto::client as pb;
use fed_proto::client::warnings_client::WarningsClient;
use ipnet::IpNet;
use serde_json::Value;

use crate::cli::Output;
use crate::cli::commands::sql::Rows;
use crate::cli::output::Rendered;

const RESOLVE_WITHIN: Duration = Duration::from_secs(2);

/// Prints why a record cannot work, or all of them if `id` or `kind` is empty. Earlier releases have no warnings.
pub(in super::super) async fn warn(client: &Client, kind: &str, id: &str) {
    let request = pb::ListWarningsRequest {
        kind: kind.to_owned(),
        id: id.to_owned(),
    };
    let reply = WarningsClient::new(client.channel()).list_warnings(request).await;
    for warning in reply.map(|reply| reply.into_inner().warnings).unwrap_or_default() {
        talk!("warning: {} {}: {}", warning.kind, warning.id, warning.text);
    }
    if ["", Provider::NAME].contains(&kind) {
        for warning in captured_names(client, id).await.unwrap_or_default() {
            talk!("warning: {warning}");
        }
    }
}

/// A node refuses a source that covers the address of a server, but cannot resolve host names while it checks a write.
async fn captured_names(client: &Client, id: &str) -> Outcome<Vec<String>> {
    let mut sources = Vec::new();
    for record in records::list(client, Schema::of::<Provider>(), false).await? {
        let (name, provider) = (record.id.clone(), record.typed::<Provider>()?);
        if (id.is_empty() || id == name) && !provider.is_iax2() {
            let networks = provider.sources().iter().filter_map(|source| network(source));
            sources.extend(networks.map(|network| (name.clone(), network)));
        }
    }
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let nodes = all_nodes(client)
        .await?
        .into_iter()
        .filter_map(|record| Some(record.node?.sip_address));
    let peers = value_of(client, setting::SIP_PEERS).await.unwrap_or_default();
    let mut lookups = tokio::task::JoinSet::new();
    for server in nodes.chain(peers.split(',').map(|peer| peer.trim().to_owned())) {
        if let Ok(address) = server.parse::<Address>().or_else(|_| Address::new(&server, 0)) {
            lookups.spawn(async move { (server, tokio::time::timeout(RESOLVE_WITHIN, address.resolve()).await) });
        }
    }
    let mut servers = Vec::new();
    for (server, found) in lookups.join_all().await {
        servers.extend(
            found
                .into_iter()
                .flatten()
                .flatten()
                .map(|found| (server.clone(), found.ip())),
        );
    }
    servers.sort();
    servers.dedup();
    Ok(captures(&sources, &servers))
}

fn network(source: &str) -> Option<IpNet> {
    source
        .parse()
        .ok()
        .or_else(|| Some(source.parse::<IpAddr>().ok()?.into()))
}

/// A warning for each source of a provider that covers an address of a server. No other server calls from loopback.
fn captures(sources: &[(String, IpNet)], servers: &[(String, IpAddr)]) -> Vec<String> {
    let warning = |(id, source): &(String, IpNet)| {
        let (server, ip) = servers
            .iter()
            .find(|(_, ip)| !ip.is_loopback() && source.contains(ip))?;
        Some(format!(
            "provider {id}: the source {source} covers {server} ({ip}), which is a node or in sip_peers: list the \
             provider's own addresses"
        ))
    };
    sources.iter().filter_map(warning).collect()
}

/// Adds the waiting callers and the members to what `queue show` prints. The record is shown even if that fails.
pub(super) async fn add_to(shown: &mut Rendered<Value>, client: &Client, schema: &Schema, id: &str) {
    let callers = "SELECT position, caller_number AS number, caller_name AS name, wait FROM queue_callers WHERE queue = ? ORDER BY position";
    let members = "SELECT user AS member, priority, state FROM queue_members WHERE queue = ? ORDER BY priority, user";
    for (key, sql) in [("callers", callers), ("members", members)]
        .into_iter()
        .filter(|_| schema.name == Queue::NAME)
    {
        match Rows::query(client, sql, &[id]).await {
            Ok(rows) => {
                if let Err(gap) = rows.completeness() {
                    talk!("{key}: {}", gap.message);
                }
                if !rows.objects().is_empty() {
                    shown.text = format!("{}\n\n{}", shown.text, rows.table());
                }
                shown.data[key] = rows.objects().into();
            }
            Err(error) => talk!("the {key} are unknown: {}", error.message),
        }
    }
}

/// The states of each trunk at the servers that run it, for the table of `trunk list`. That is shown even if this fails.
pub(super) async fn states(client: &Client, schema: &Schema, output: Output) -> Option<BTreeMap<String, String>> {
    if schema.name != Trunk::NAME || output != Output::Table {
        return None;
    }
    let sql = "SELECT t.id AS trunk, group_concat(DISTINCT h.state) AS state \
               FROM trunks t LEFT JOIN trunk_health h ON h.trunk = t.id GROUP BY t.id";
    let rows = Rows::query(client, sql, &[]).await;
    let rows = (rows.inspect_err(|error| talk!("the states are unknown: {}", error.message))).ok()?;
    // No server runs a trunk without a row, unless it is one that did not answer.
    let gap = rows.completeness().inspect_err(|gap| talk!("states: {}", gap.message));
    let absent = if gap.is_ok() { "failed" } else { "unknown" };
    let state = |row: &Value| {
        let state = row["state"].as_str().unwrap_or(absent);
        Some((row["trunk"].as_str()?.to_owned(), state.to_owned()))
    };
    Some(rows.objects().iter().filter_map(state).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_that_covers_a_resolved_server_is_reported() {
        let servers = [("pbx1:5060", "192.0.2.7"), ("own:5060", "127.0.1.1")];
        let servers = servers.map(|(name, ip)| (name.to_owned(), ip.parse().unwrap()));
        for (source, covers) in [
            ("192.0.2.0/24", true),
            ("192.0.2.7", true),
            ("192.0.2.8", false),
            ("127.0.0.0/8", false),
        ] {
            let found = captures(&[("carrier".to_owned(), network(source).unwrap())], &servers);
            assert_eq!(
                found.concat().contains("covers pbx1:5060 (192.0.2.7)"),
                covers,
                "{source}"
            );
            assert_eq!(found.len(), usize::from(covers), "{source}");
        }
    }
}
