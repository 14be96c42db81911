//! The measured quality of a call's legs.

use anyhow::Result;
use fed_tests::lab::http_request;
use serde_json::json;

use crate::runner::{Case, full};
use crate::support::Roles;
use crate::support::carrier::contains;
use crate::support::parties::{hear_each_other, speak, speak_for};
use crate::support::sql::expect;
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![full(&OFFICE).both(the_loss_of_a_leg_is_in_the_records_and_that_between_servers_in_the_metrics)]
}

fn the_loss_of_a_leg_is_in_the_records_and_that_between_servers_in_the_metrics(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let mut call = ann.connect(&bob.number)?;
    let answered = bob.incoming()?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
    speak(&call)?;
    // Skips 20 sequence numbers.
    call.rtp().step_back(0_u16.wrapping_sub(20));
    // Until the second reading, by which each server has had the other's RTCP report.
    speak_for(call.rtp(), 650)?;
    call.hang_up()?;

    let call_id = format!("(SELECT call_id FROM cdr_legs WHERE device = '{}')", ann.id);
    let sql = format!(
        "SELECT coalesce(device, peer), received > 400, iif(device IS NOT '{}', lost, NULL), jitter_ms < 500, rtt_ms IS NOT NULL \
         FROM cdr_legs WHERE call_id = {call_id} ORDER BY node != '{}', peer IS NULL",
        bob.id, t.near.name
    );
    let expected = json!([
        [t.far.name, 1, 0, 1, 1],
        [ann.id, 1, 20, 1, 0],
        [t.near.name, 1, 0, 1, 1],
        [bob.id, 1, null, 1, 0]
    ]);
    expect(t, &sql, expected)?;
    let (_, metrics) = http_request(&t.near.namespace, 7402, "GET", "/metrics", None)?;
    contains(
        &metrics,
        &format!("fed_node_audio_round_trip_seconds_count{{peer=\"{}\"}} ", t.far.name),
    )
}
