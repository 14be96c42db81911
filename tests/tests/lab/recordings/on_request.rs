//! Recordings that a user starts with `*32`.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{converse, only_recording, policy, speaker};
use crate::support::parties::speak;
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles};

pub(super) fn a_user_starts_a_recording_only_if_a_policy_allows_it(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (speaker(t, t.near, 0)?, speaker(t, t.far, 1)?);
    let name = policy(t, &format!("--on-request true --user {}", bob.id))?;
    for is_bob in [false, true] {
        let mut call = ann.connect(&bob.number)?;
        let answered = bob.incoming()?;
        converse(&call, &answered, [0, 1])?;
        if is_bob { answered.rtp() } else { call.rtp() }.press("*32")?;
        speak(&call)?;
        converse(&call, &answered, [0, 1])?;
        call.hang_up()?;
        answered.wait_hang_up(DEADLINE)?;
    }
    let (id, parts) = only_recording(t, &name)?;
    ensure!(parts == [[0, 1]], "{parts:?}");
    expect(
        t,
        &format!("SELECT number, other_number FROM recordings WHERE id = '{id}'"),
        json!([[bob.number, ann.number]]),
    )
}

/// Both would be bridged natively.
pub(super) fn a_user_starts_a_recording_of_a_local_or_transferred_call(t: &Roles<'_>) -> Result<()> {
    for is_local in [false, true] {
        let ann = speaker(t, if is_local { t.far } else { t.near }, 0)?;
        let (bob, cat) = (speaker(t, t.far, 1)?, speaker(t, t.far, 2)?);
        let name = policy(t, &format!("--on-request true --user {}", cat.id))?;
        let mut call = ann.connect(if is_local { &cat.number } else { &bob.number })?;
        if !is_local {
            let first = bob.incoming()?;
            converse(&call, &first, [0, 1])?;
            first.transfer(&format!("sip:{}@{}", cat.number, t.far.ip))?;
        }
        let answered = cat.incoming()?;
        converse(&call, &answered, [0, 2])?;
        answered.rtp().press("*32")?;
        speak(&call)?;
        converse(&call, &answered, [0, 2])?;
        call.hang_up()?;
        let (_, parts) = only_recording(t, &name).with_context(|| format!("local: {is_local}"))?;
        ensure!(parts == [[0, 2]], "{parts:?}");
    }
    Ok(())
}
