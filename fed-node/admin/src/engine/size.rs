//! Leads to realtime provisioning before an import makes pushing slow.

use fed_node_base::records::shape::DEVICE;
use fed_proto::client as pb;

use super::Change;
use crate::client::Client;

/// With more pushed devices than this, adding users and restarting Asterisk take many seconds.
pub(crate) const PUSH_LIMIT: u64 = 2_000;
/// Asterisk lists all endpoints for each new aor, so it takes minutes to add this many beyond the limit.
const MANY: u64 = 100;

pub(super) async fn advice(client: &Client, changes: &[Change]) -> Option<String> {
    let new = changes
        .iter()
        .filter(|change| change.shape.name == DEVICE && change.before.is_none());
    let added = Some(new.count() as u64).filter(|added| *added >= MANY)?;
    let status = client.api.clone().status(pb::StatusRequest {}).await.ok()?;
    let devices = status.into_inner().counts?.devices + added;
    (devices > PUSH_LIMIT).then(|| {
        format!(
            "this makes {devices} devices. Above {PUSH_LIMIT}, a server with push provisioning takes minutes to add \
             more: run `fed-node asterisk-config --write --provisioning realtime` there, and restart Asterisk"
        )
    })
}
