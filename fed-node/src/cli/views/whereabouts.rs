//! What `where` prints: a user's phones, and what keeps calls from them.

use fed_core::features::site::address_of;
use fed_node_admin::client::findings::Finding;
use fed_node_admin::doctor::Grade;
use fed_proto::client as pb;
use serde::Serialize;

use super::{DeviceView, Show, places};

/// A user with its devices.
#[derive(Debug, Serialize)]
pub(crate) struct WhereView {
    /// The user.
    pub(crate) user: String,
    /// Its devices.
    pub(crate) devices: Vec<DeviceView>,
    /// The map's revision.
    pub(crate) revision: u64,
    /// It may be old.
    pub(crate) stale: bool,
    /// Why offline phones were last refused.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) refusals: Vec<RefusalView>,
    /// Those that keep calls from these phones, or their audio.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<Finding>,
}

impl WhereView {
    /// The names of the running nodes at which its phones are registered.
    pub(crate) fn servers(&self) -> Vec<String> {
        let bindings = self.devices.iter().flat_map(|device| &device.bindings);
        bindings.filter(|of| of.live).map(|of| of.node_name.clone()).collect()
    }

    pub(crate) fn add_findings(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            let mut is_relevant = false;
            let bindings = self.devices.iter_mut().flat_map(|device| &mut device.bindings);
            for binding in bindings.filter(|binding| binding.node_name == finding.node) {
                binding.unreachable |= finding.devices.contains(&binding.device);
                let network = finding.subject.parse::<ipnet::IpNet>().ok();
                let is_inside = network
                    .zip(address_of(&binding.contact))
                    .is_some_and(|(of, at)| of.contains(&at));
                is_relevant |= is_inside || finding.is_cause && finding.grade == Grade::Fail;
            }
            let is_own = self.devices.iter().any(|device| finding.devices.contains(&device.id));
            self.findings
                .extend((is_own || is_relevant && finding.is_problem()).then_some(finding));
        }
    }
}

/// See [`pb::RefusedRequest`].
#[derive(Debug, Serialize)]
pub(crate) struct RefusalView {
    account: String,
    time: String,
    node: String,
    source: String,
    reason: String,
}

impl From<pb::RefusedRequest> for RefusalView {
    fn from(refusal: pb::RefusedRequest) -> Self {
        Self {
            account: refusal.account,
            time: fed_node_base::time::utc(refusal.unix_ms / 1_000),
            node: refusal.node,
            source: refusal.source,
            reason: refusal.reason,
        }
    }
}

impl From<pb::WhereReply> for WhereView {
    fn from(reply: pb::WhereReply) -> Self {
        let freshness = reply.freshness.unwrap_or_default();
        Self {
            user: reply.user,
            devices: reply.devices.into_iter().map(Into::into).collect(),
            revision: freshness.revision,
            stale: freshness.stale,
            refusals: Vec::new(),
            findings: Vec::new(),
        }
    }
}

impl Show for WhereView {
    const STATES: bool = true;

    fn text(&self) -> String {
        if self.devices.is_empty() {
            return format!("user {} has no device", self.user);
        }
        let refusals = self.refusals.iter().map(
            |RefusalView {
                 account,
                 time,
                 node,
                 source,
                 reason,
             }| { format!("\n{node} refused {account} from {source} at {time}: {reason}") },
        );
        format!(
            "user {}\n{}{}",
            self.user,
            places(&self.devices),
            String::from_iter(refusals.chain(self.findings.iter().map(|finding| format!(
                "\n{}\n      fix:  {}",
                finding.line(),
                finding.remedy
            ))))
        )
    }
}
