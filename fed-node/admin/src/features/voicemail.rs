//! Checks that voicemail audio has enough copies.

use std::time::Duration;

use tokio::time::timeout;

use super::Feature;
use crate::client::voicemail::VoicemailView;
use crate::doctor::{Finding, Known, Probe, fail, ok, skipped, warn};

pub(super) const FEATURE: Feature = Feature::checking(&[Probe {
    name: "voicemail copies",
    why: "audio is not in the map: it is lost with the last node that has it",
    run: |known| Box::pin(check(known)),
}]);

const TIMEOUT: Duration = Duration::from_secs(10);

/// `None` without voicemail.
async fn check(known: &Known) -> Option<Finding> {
    Some(
        match timeout(TIMEOUT, VoicemailView::fetch(known.client.as_ref()?)).await {
            Ok(Ok(copies)) => judge(&copies?),
            Ok(Err(failure)) => skipped(failure.message),
            Err(_) => skipped("the node does not answer"),
        },
    )
}

fn judge(copies: &VoicemailView) -> Finding {
    match copies.problem() {
        None => ok(format!("{} recording(s), all with enough copies", copies.messages)),
        Some(problem) if copies.without_copy > 0 => fail(
            problem,
            "start the nodes that are down; if the audio is lost: fed-node voicemail messages USER, then \
             fed-node voicemail erase USER MESSAGE",
        ),
        Some(problem) => warn(
            problem,
            "the nodes copy it by themselves; if this persists, check that two nodes are up and have free space",
        ),
    }
}
