//! What a node holds outside the map, and what becomes of it when the node leaves.

use fed_core::features::recording::RecordingPolicy;
use fed_core::ids::NodeId;
use fed_core::kinds::Schema;

use super::sql::cdr;
use super::{NodeView, ServiceError};

/// For the plan of this node's own removal: the steps that hand something over, and warnings for what stays.
pub(super) async fn of_this_node(node: &NodeView) -> Result<[Vec<String>; 2], ServiceError> {
    let (services, mut steps) = (&node.services, Vec::from_iter(node.voicemail.plan_handover().await?));
    let recordings = services.recordings().await;
    let recordings = recordings.map_err(|error| ServiceError::internal(format!("its recordings: {error}")))?;
    if !recordings.is_empty() {
        let count = recordings.len();
        steps.push(format!(
            "its {count} call recording(s) move to other nodes; if none accepts one, the node stays"
        ));
    }
    let mut warnings = services.spool_faults();
    if services.is_recording().await {
        warnings.push(
            "calls are being recorded: those that outlast the handover stay in Asterisk's spool; drain the node first"
                .to_owned(),
        );
    }
    if cdr::has_records(cdr::path(&node.data_dir)).await {
        steps.push("its call records move to another node; if none accepts them, the node stays".to_owned());
    }
    Ok([steps, warnings])
}

/// The warning for the removal of another node, which cannot hand anything over.
pub(super) fn of_another(node: &NodeView, other: NodeId) -> Option<String> {
    let snapshot = node.services.port.local();
    let has_asterisk = snapshot.view().node(other).ok()??.value.asterisk_version.is_some();
    let what = match snapshot.view().record_count(Schema::of::<RecordingPolicy>()) {
        Ok(0) => "call records (cdr.db)",
        _ => "call records (cdr.db) and call recordings (recordings/)",
    };
    has_asterisk.then(|| format!("the {what} of node {other} stay only in its data folder"))
}
