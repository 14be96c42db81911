//! Checks that voicemail audio has enough copies.

use std::time::Duration;

use tokio::time::timeout;

use super::{Facts, Finding, Row, fail, ok, skipped, warn};
use crate::client::access::Access;
use crate::client::voicemail::VoicemailView;

const TIMEOUT: Duration = Duration::from_secs(10);

/// `None` without voicemail.
pub async fn row(facts: &Facts, access: &Access) -> Option<Row> {
    facts.node.as_ref().ok()?;
    let client = access.client(facts.config.as_ref().ok()).await.ok()?;
    let found = match timeout(TIMEOUT, VoicemailView::fetch(&client)).await {
        Ok(Ok(copies)) => judge(&copies?),
        Ok(Err(failure)) => skipped(failure.message),
        Err(_) => skipped("the node does not answer"),
    };
    Some(Row {
        check: "voicemail copies",
        why: "audio is not in the map: it is lost with the last node that has it",
        grade: found.grade,
        seen: found.seen,
        mend: found.mend,
    })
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
