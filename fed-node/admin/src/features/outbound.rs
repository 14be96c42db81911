//! Checks that emergency calls leave through an outbound route.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_ari::client::AriClient;
use fed_ari::services::Check;
use fed_core::kinds::{Class, Kind, Trunk};
use fed_core::services::{DEFAULT_EMERGENCY_NUMBERS, EMERGENCY_NUMBERS, Patterns, Service};
use fed_proto::client as pb;
use futures::future::try_join_all;
use tokio::time::timeout;

use super::Feature;
use crate::client::Client;
use crate::doctor::{Finding, Grade, Known, Probe, fail, ok, records_exist, skipped, warn};

pub(super) const FEATURE: Feature = Feature::checking(&[Probe {
    name: "emergency routes",
    why: "an emergency call needs an outbound route, and an internal number takes precedence over it",
    run: |known| Box::pin(check(known)),
}]);

const TIMEOUT: Duration = Duration::from_secs(10);
/// Of those that match a pattern.
const MOST_NUMBERS: usize = 30;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Routed,
    Unrouted,
    WithoutTrunk,
    TrunksFail,
    NotInAsterisk,
    Internal,
}

/// `None` without trunks and classes: the administrator's own dialplan then has the lines, and nothing here bars a call.
pub(super) async fn check(
    Known {
        facts,
        client,
        findings,
    }: &Known,
) -> Option<Finding> {
    let mut settings = facts.node.as_ref().ok()?.settings.iter();
    let own = settings.find(|known| known.key == EMERGENCY_NUMBERS && known.set);
    let client = client.as_ref()?;
    let has_trunks = records_exist(client, Trunk::NAME).await;
    if !has_trunks && (own.is_some() || !records_exist(client, Class::NAME).await) {
        return None;
    }
    let is_connected = facts
        .asterisk
        .as_ref()
        .is_some_and(|asterisk| matches!(asterisk.modules, Some(Ok(_))));
    let config = facts.config.as_ref().ok().filter(|_| is_connected);
    let ari = config.and_then(|config| AriClient::new(config.asterisk.ari()).ok());
    let numbers = numbers(own.map_or(DEFAULT_EMERGENCY_NUMBERS, |known| &known.value));
    let failed = findings
        .iter()
        .filter(|of| of.check == Check::TRUNKS.name && of.grade == Grade::Fail);
    let failed = Vec::from_iter(failed.map(|of| format!(": trunk {} at {},", of.subject, of.node)));
    let fates = try_join_all(
        numbers
            .into_iter()
            .map(|number| fate(client, ari.as_ref(), &failed, number)),
    );
    Some(match timeout(TIMEOUT, fates).await {
        Ok(Ok(fates)) if own.is_none() => not_chosen(&fates),
        Ok(Ok(fates)) => judge(&fates),
        _ => skipped("the node does not answer"),
    })
}

/// The numbers in the setting, and those of up to four digits that match its patterns.
fn numbers(setting: &str) -> BTreeSet<String> {
    let patterns = Patterns::of(setting.split(','));
    let short = (2..=4).flat_map(|width| (0..10_u32.pow(width)).map(move |n| format!("{n:00$}", width as usize)));
    let is_number = |text: &str| text.chars().all(|c| c.is_ascii_digit() || "+*#".contains(c));
    let is_listed = |text: &String| is_number(text) && patterns.find(text).is_some();
    let named = setting.split(',').map(|text| text.trim().to_owned());
    named
        .filter(is_listed)
        .chain(short.filter(is_listed).take(MOST_NUMBERS))
        .collect()
}

/// `failed` has the part of an attempt's explanation that names each trunk that fails.
async fn fate(
    client: &Client,
    ari: Option<&AriClient>,
    failed: &[String],
    number: String,
) -> Result<(String, Fate), tonic::Status> {
    let request = pb::RouteRequest {
        dialled: number.clone(),
        ..Default::default()
    };
    let reply = client.api.clone().route(request).await?.into_inner();
    let attempts = Vec::from_iter(reply.explanation.iter().filter(|line| line.starts_with("attempt ")));
    let all_fail = attempts
        .iter()
        .all(|line| failed.iter().any(|trunk| line.contains(trunk)));
    let fate = match (reply.stages.first(), reply.cause) {
        (Some(stage), _) if Service::at(&stage.outside_context) == Some(Service::Outbound) => match ari {
            _ if attempts.is_empty() => Fate::WithoutTrunk,
            _ if all_fail => Fate::TrunksFail,
            Some(ari)
                if ari
                    .get_global(&format!("FED_SOS_{number}"))
                    .await
                    .is_ok_and(|legs| legs.is_empty()) =>
            {
                Fate::NotInAsterisk
            }
            _ => Fate::Routed,
        },
        (None, Some(cause)) if cause.sip_status == 404 => Fate::Unrouted,
        _ => Fate::Internal,
    };
    Ok((number, fate))
}

fn listed(fates: &[(String, Fate)], wanted: Fate) -> Option<String> {
    let numbers = Vec::from_iter(
        fates
            .iter()
            .filter(|(_, fate)| *fate == wanted)
            .map(|(number, _)| number.as_str()),
    );
    (!numbers.is_empty()).then(|| numbers.join(", "))
}

/// The default has the numbers of several countries, so a route for one of them proves nothing.
fn not_chosen(fates: &[(String, Fate)]) -> Finding {
    let hidden = listed(fates, Fate::Internal).map(|numbers| format!("; {numbers} reach an extension instead"));
    warn(
        format!(
            "the emergency numbers have not been chosen{}",
            hidden.unwrap_or_default()
        ),
        format!("fed-node setting set {EMERGENCY_NUMBERS} NUMBER,NUMBER"),
    )
}

fn judge(fates: &[(String, Fate)]) -> Finding {
    let problems = [
        (
            Fate::Internal,
            "that reach an extension instead",
            "give that extension another number",
        ),
        (
            Fate::Unrouted,
            "without an outbound route",
            "fed-node outbound-route add emergency-NUMBER --pattern NUMBER [--strip DIGITS] --trunk TRUNK",
        ),
        (
            Fate::WithoutTrunk,
            "whose trunks run at no live node",
            "fed-node route NUMBER --explain",
        ),
        (Fate::TrunksFail, "whose trunks all fail", "first correct \"trunks\""),
        (
            Fate::NotInAsterisk,
            "that this Asterisk cannot dial without fed-node",
            "see fed-node status; list numbers instead of a wide pattern",
        ),
    ];
    let found = |(fate, what, remedy)| Some((format!("emergency numbers {what}: {}", listed(fates, fate)?), remedy));
    let (seen, remedies): (Vec<_>, Vec<_>) = problems.into_iter().filter_map(found).unzip();
    match listed(fates, Fate::Routed) {
        _ if listed(fates, Fate::TrunksFail).is_some() => fail(seen.join("; "), remedies.join("; ")),
        _ if !seen.is_empty() => warn(seen.join("; "), remedies.join("; ")),
        Some(routed) => ok(format!("routed: {routed}")),
        None => skipped("the setting has only patterns of long numbers"),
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
