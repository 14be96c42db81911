//! Checks that emergency calls leave through an outbound route.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_core::kinds::{Kind, OutboundRoute};
use fed_core::services::{DEFAULT_EMERGENCY_NUMBERS, EMERGENCY_NUMBERS, Patterns, Service};
use fed_proto::client as pb;
use futures::future::try_join_all;
use tokio::time::timeout;

use super::{Facts, Finding, Row, ok, skipped, warn};
use crate::cli::client::Client;
use crate::cli::{Access, sites};

const TIMEOUT: Duration = Duration::from_secs(10);
const MOST_NUMBERS: usize = 30;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Routed,
    Unrouted,
    Internal,
}

/// `None` without outbound routes and sites with trunks: the administrator's own dialplan then has the lines.
pub(super) async fn row(facts: &Facts, access: &Access) -> Option<Row> {
    let mut settings = facts.node.as_ref().ok()?.settings.iter();
    let own = settings.find(|known| known.key == EMERGENCY_NUMBERS && known.set);
    let client = access.client(facts.config.as_ref().ok()).await.ok()?;
    let request = pb::ListRecordsRequest {
        kind: OutboundRoute::NAME.to_owned(),
        limit: 1,
        consistency: pb::Consistency::Local as i32,
        ..Default::default()
    };
    let routes = timeout(TIMEOUT, client.records.clone().list_records(request)).await;
    if routes.ok()?.ok()?.into_inner().records.is_empty() {
        let sites = timeout(TIMEOUT, sites::all(&client)).await.ok()?.ok()?;
        sites.iter().find(|(_, site)| !site.emergency_trunk.is_empty())?;
    }
    let numbers = numbers(own.map_or(DEFAULT_EMERGENCY_NUMBERS, |known| &known.value));
    let fates = try_join_all(numbers.into_iter().map(|number| fate(&client, number)));
    let found = match timeout(TIMEOUT, fates).await {
        Ok(Ok(fates)) => judge(&fates, own.is_none()),
        _ => skipped("the node does not answer"),
    };
    Some(Row {
        check: "emergency routes",
        why: "an emergency call needs an outbound route, and an internal number takes precedence over it",
        grade: found.grade,
        seen: found.seen,
        mend: found.mend,
    })
}

/// The numbers in the setting, and those of up to four digits that match its patterns.
fn numbers(setting: &str) -> BTreeSet<String> {
    let patterns = Patterns::of(setting.split(','));
    let short = (2..=4).flat_map(|width| (0..10_u32.pow(width)).map(move |n| format!("{n:00$}", width as usize)));
    let candidates = setting.split(',').map(|text| text.trim().to_owned()).chain(short);
    let is_number = |text: &str| text.chars().all(|c| c.is_ascii_digit() || "+*#".contains(c));
    candidates
        .filter(|text| is_number(text) && patterns.find(text).is_some())
        .take(MOST_NUMBERS)
        .collect()
}

async fn fate(client: &Client, number: String) -> Result<(String, Fate), tonic::Status> {
    let request = pb::RouteRequest {
        dialled: number.clone(),
        ..Default::default()
    };
    let reply = client.api.clone().route(request).await?.into_inner();
    let fate = match (reply.stages.first(), reply.cause) {
        (Some(stage), _) if Service::at(&stage.outside_context) == Some(Service::Outbound) => Fate::Routed,
        (None, Some(cause)) if cause.sip_status == 404 => Fate::Unrouted,
        _ => Fate::Internal,
    };
    Ok((number, fate))
}

/// The default setting has the numbers of several countries, so any one of them with a route is enough.
fn judge(fates: &[(String, Fate)], is_default: bool) -> Finding {
    let [routed, unrouted, internal] = [Fate::Routed, Fate::Unrouted, Fate::Internal].map(|wanted| {
        let numbers = fates.iter().filter(|(_, fate)| *fate == wanted);
        numbers
            .map(|(number, _)| number.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    });
    let otherwise = format!("or list only your own numbers: fed-node setting set {EMERGENCY_NUMBERS} NUMBER,NUMBER");
    if !internal.is_empty() {
        warn(
            format!("emergency numbers that reach an extension instead: {internal}"),
            format!("give that extension another number, {otherwise}"),
        )
    } else if !unrouted.is_empty() && (routed.is_empty() || !is_default) {
        warn(
            format!("emergency numbers without an outbound route: {unrouted}"),
            format!("fed-node outbound-route add emergency --pattern NUMBER --trunk TRUNK, {otherwise}"),
        )
    } else if routed.is_empty() {
        skipped("the setting has only patterns of long numbers")
    } else {
        ok(format!("routed: {routed}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_stand_for_their_short_numbers() {
        assert!(
            numbers("11[02], 00000, 00[0]")
                .iter()
                .eq(["000", "00000", "110", "112"])
        );
    }
}
