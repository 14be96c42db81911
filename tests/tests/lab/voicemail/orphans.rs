//! A pending message whose recording is gone.

use anyhow::{Context, Result};
use fed_tests::lab::Lab;

use super::{leave, stored};
use crate::support::Roles;

pub(super) fn a_lost_pending_message_takes_no_quota_and_is_dropped(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "")?);
    t.run(&format!("voicemail add {} --max-messages 2", bob.id))?;
    leave(&ann, &bob)?;
    let message = stored(t.near, &bob, &["new"])?.remove(0);
    let first = message["id"].as_str().context("no id")?;
    // What the collector commits before it stores the audio. Ids begin with a hash of the user.
    let lost = format!("{}{:016x}", &first[..9], 0);
    let node = t.near.node()?.json(&["status"])?["node"].to_string();
    t.run(&format!(
        "voicemail-receipts set {node} --messages {lost} --messages {first}"
    ))?;
    t.run(&format!(
        "voicemail-message add {lost} --user {} --sha256 {:064x} --pending",
        bob.id, 0
    ))?;
    leave(&ann, &bob)?;
    stored(t.near, &bob, &["new", "new"]).map(drop)
}
