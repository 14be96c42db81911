//! Checks that every registered phone has a site, and every site a way to its own dispatcher.

use std::time::Duration;

use fed_core::features::site::Site;
use fed_core::kinds::{Schema, Trunk};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::sql_client::SqlClient;
use tokio::time::timeout;

use super::{Facts, Finding, Row, ok, skipped, warn};
use crate::client::access::Access;
use crate::client::{Client, records, sites};

const TIMEOUT: Duration = Duration::from_secs(10);
const LISTED: usize = 10;

/// None without sites. `is_routed` tells whether an outbound route or another site carries emergency calls.
pub async fn rows(facts: &Facts, access: &Access, is_routed: bool) -> Vec<Row> {
    let read = async {
        facts.node.as_ref().ok()?;
        let client = access.client(facts.config.as_ref().ok()).await.ok()?;
        let sites = sites::all(&client).await.ok().filter(|sites| !sites.is_empty())?;
        Some((client, sites))
    };
    let Ok(Some((client, sites))) = timeout(TIMEOUT, read).await else {
        return Vec::new();
    };
    let routes = async {
        let trunks = records::list(&client, Schema::of::<Trunk>(), false).await?.into_iter();
        let enabled = trunks.filter(|trunk| trunk.body.get("disabled") != Some(&true.into()));
        let enabled = Vec::from_iter(enabled.map(|trunk| trunk.id));
        let unrouted = sites.iter().filter(|(_, site)| !has_route(site, &enabled, is_routed));
        Ok(judge(
            Vec::from_iter(unrouted.map(|(id, _)| id.to_owned())),
            ["every site has one", "sites without one"],
            "fed-node site set SITE --emergency-trunk TRUNK --callback NUMBER",
        ))
    };
    let checks = [
        ("site routes", timeout(TIMEOUT, routes).await),
        ("phone sites", timeout(TIMEOUT, phones(&client)).await),
    ];
    let row = |(check, found): (_, Result<Outcome<Finding>, _>)| {
        let found = found.ok().and_then(Result::ok);
        let Finding { grade, seen, mend } = found.unwrap_or_else(|| skipped("the node does not answer"));
        Row {
            check,
            why: "an emergency call could otherwise reach another region's dispatcher",
            grade,
            seen,
            mend,
        }
    };
    checks.map(row).into()
}

/// A shared trunk is enough if the site's callback number tells the provider where the caller is.
fn has_route(site: &Site, enabled: &[String], is_routed: bool) -> bool {
    match site.emergency_trunk.is_empty() {
        true => is_routed && site.callback.is_some(),
        false => site.emergency_trunk.iter().any(|trunk| enabled.contains(trunk)),
    }
}

async fn phones(client: &Client) -> Outcome<Finding> {
    let request = pb::SqlRequest {
        sql: "SELECT DISTINCT device FROM bindings WHERE live AND site IS NULL".to_owned(),
        consistency: pb::Consistency::Local as i32,
        ..Default::default()
    };
    let reply = SqlClient::new(client.channel())
        .query(request)
        .await
        .map_err(Failure::of_read)?;
    let rows: Vec<[String; 1]> = serde_json::from_str(&reply.get_ref().rows).map_err(Failure::failed)?;
    Ok(judge(
        rows.into_iter().flatten().collect(),
        ["every registered phone has one", "phones without one"],
        "fed-node site set SITE --network NETWORK, or: fed-node location add DEVICE --site SITE",
    ))
}

fn judge(names: Vec<String>, [good, bad]: [&str; 2], remedy: &str) -> Finding {
    let more = if names.len() > LISTED { " and others" } else { "" };
    match names.chunks(LISTED).next() {
        None => ok(good),
        Some(first) => warn(format!("{bad}: {}{more}", first.join(", ")), remedy),
    }
}
