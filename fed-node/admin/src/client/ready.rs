//! Waiting, after a change, until the Asterisks have it: whoever was told "added" may register.

use std::time::Duration;

use fed_proto::client as pb;
use pb::change::What;
use tonic::Code;

use super::Client;

/// Whether Asterisks are written to because of it.
pub fn reaches_asterisk(change: &What) -> bool {
    matches!(
        change,
        What::PutUser(_) | What::DeleteUser(_) | What::PutDevice(_) | What::DeleteDevice(_)
    )
}

/// How many objects that an Asterisk refuses are told; an import may have thousands.
const TOLD: usize = 5;

/// The users and devices that are made or changed by these.
pub fn changed<'a>(changes: impl IntoIterator<Item = &'a What>) -> Vec<String> {
    let id = |change: &What| match change {
        What::PutUser(put) => put.user.as_ref().map(|user| user.id.clone()),
        What::PutDevice(put) => put.device.as_ref().map(|device| device.id.clone()),
        _ => None,
    };
    let mut ids: Vec<String> = changes.into_iter().filter_map(id).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Whether every Asterisk has a change, and otherwise what is missing.
#[derive(Default)]
pub struct Provisioned {
    pub is_complete: bool,
    pub notes: Vec<String>,
}

/// Waits, no longer than `patience`, until every Asterisk has the map as of this revision, and reports which do not, and what of the changed
/// users and devices one of them does not take. The change itself stands, whatever comes of it.
pub async fn wait_for_asterisks(
    client: &Client,
    revision: u64,
    changed: Vec<String>,
    patience: Duration,
) -> Provisioned {
    let request = pb::ReadyRequest {
        revision,
        patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
        changed,
    };
    match client.operations.clone().ready(request).await {
        Ok(reply) => {
            let nodes = reply.into_inner().nodes;
            Provisioned {
                is_complete: nodes.iter().all(|node| node.ready && node.refused.is_empty()),
                notes: nodes.iter().flat_map(notes).collect(),
            }
        }
        // An older node, which cannot say.
        Err(status) if status.code() == Code::Unimplemented => Provisioned::default(),
        Err(status) => Provisioned {
            is_complete: false,
            notes: vec![format!(
                "the change was applied, but its provisioning status is unknown: {}",
                status.message()
            )],
        },
    }
}

fn notes(node: &pb::Readiness) -> Vec<String> {
    let name = &node.node_name;
    let mut notes = Vec::from_iter((!node.ready).then(|| format!("not yet provisioned on {name}: {}", node.why)));
    notes.extend(
        node.refused
            .iter()
            .take(TOLD)
            .map(|refused| format!("not provisioned on {name}: {refused}")),
    );
    if node.refused.len() > TOLD {
        let more = node.refused.len() - TOLD;
        notes.push(format!(
            "not provisioned on {name}: {more} more; `fed-node status` lists them all"
        ));
    }
    notes
}
