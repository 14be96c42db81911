//! Checks that every registered phone has a site, and every site a way to its own dispatcher.

use std::time::Duration;

use fed_core::features::site::{Site, Sites};
use fed_core::kinds::{Schema, Trunk};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::sql_client::SqlClient;
use tokio::time::timeout;

use super::Feature;
use crate::client::{Client, records, sites};
use crate::doctor::{Finding, Grade, Known, Probe, ok, skipped, warn};

pub(super) const FEATURE: Feature = Feature::checking(&[
    Probe {
        name: "site routes",
        why: WHY,
        run: |known| Box::pin(check(known, true)),
    },
    Probe {
        name: "phone sites",
        why: WHY,
        run: |known| Box::pin(check(known, false)),
    },
]);

const TIMEOUT: Duration = Duration::from_secs(10);
const LISTED: usize = 10;

const WHY: &str = "an emergency call could otherwise reach another region's dispatcher";

/// Checks the routes, or else the phones. `None` without sites.
async fn check(known: &Known, of_routes: bool) -> Option<Finding> {
    let client = known.client.as_ref()?;
    let sites = timeout(TIMEOUT, sites::all(client))
        .await
        .ok()?
        .ok()
        .filter(|sites| !sites.is_empty())?;
    let found = match of_routes {
        true => {
            let is_routed = super::outbound::check(known)
                .await
                .is_some_and(|found| found.grade == Grade::Ok);
            timeout(TIMEOUT, routes(client, &sites, is_routed)).await
        }
        false => timeout(TIMEOUT, phones(client)).await,
    };
    Some(
        found
            .ok()
            .and_then(Result::ok)
            .unwrap_or_else(|| skipped("the node does not answer")),
    )
}

/// `is_routed` tells whether an outbound route or another site carries emergency calls.
async fn routes(client: &Client, sites: &Sites, is_routed: bool) -> Outcome<Finding> {
    let trunks = records::list(client, Schema::of::<Trunk>(), false).await?.into_iter();
    let enabled = trunks.filter(|trunk| trunk.body.get("disabled") != Some(&true.into()));
    let enabled = Vec::from_iter(enabled.map(|trunk| trunk.id));
    let unrouted = sites.iter().filter(|(_, site)| !has_route(site, &enabled, is_routed));
    Ok(judge(
        Vec::from_iter(unrouted.map(|(id, _)| id.to_owned())),
        ["every site has one", "sites without one"],
        "fed-node site set SITE --emergency-trunk TRUNK --callback NUMBER",
    ))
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
