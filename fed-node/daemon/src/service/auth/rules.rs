//! Looks up the role that an operation declares, and decides what single requests need beyond it. An unknown operation
//! is denied.

use fed_core::records::Role;
use fed_node_base::records::settings;
use fed_proto::client as pb;
use pb::change::What;

use crate::features::api::Denial;
use crate::features::{RULES, apis};

/// What the path of every call begins with.
const PACKAGE: &str = "/federated.client.v1.";

/// The page of metrics, which is no call of a service and has a port of its own.
pub(crate) const METRICS: (&str, Role) = ("/metrics", Role::Reader);

/// Whether the call of this path changes something.
pub(crate) fn is_change(path: &str) -> bool {
    let mut rpcs = apis().flat_map(|api| api.roles.iter().zip(api.denials));
    operation(path).is_some_and(|(name, _)| rpcs.any(|(rpc, denial)| rpc.0 == name && *denial == Denial::Audited))
}

/// Whether the call of this path is answered with a list of whatever there is.
pub(crate) fn is_list(path: &str) -> bool {
    path.rsplit('/')
        .next()
        .is_some_and(|call| call.starts_with("List") || call == "SearchUsers")
}

/// Digests are as good as passwords: who may read them.
pub(crate) const CREDENTIALS: Role = Role::Admin;

/// Who hears of changes of tokens.
pub(crate) const TOKENS: Role = Role::Admin;

/// The least role for the call of this path, such as `/federated.client.v1.Federation/GetUser`, or for `/metrics`.
#[must_use]
pub fn rule(path: &str) -> Option<Role> {
    if path == METRICS.0 {
        return Some(METRICS.1);
    }
    if path.starts_with("/grpc.reflection.") {
        return Some(Role::Reader);
    }
    operation(path).map(|(_, role)| role)
}

/// The path of an operation such as `GetUser`. No rule matches the path of an unknown operation.
pub(crate) fn path_of(operation: &str) -> String {
    let service = RULES
        .iter()
        .find(|(_, calls)| calls.iter().any(|(name, _)| *name == operation));
    format!("{PACKAGE}{}/{operation}", service.map_or("", |(name, _)| name))
}

/// The name and the minimum role of the operation at `path`.
pub(crate) fn operation(path: &str) -> Option<(&'static str, Role)> {
    let (service, call) = path.strip_prefix(PACKAGE)?.split_once('/')?;
    let (_, calls) = RULES.iter().find(|(name, _)| *name == service)?;
    calls.iter().find(|(name, _)| *name == call).copied()
}

/// The least role for one change, wherever it comes in.
pub(crate) fn of_change(change: &pb::Change) -> Role {
    let key = match &change.what {
        Some(What::PutSetting(put)) => &put.key,
        Some(What::DeleteSetting(delete)) => &delete.id,
        _ => return Role::Operator,
    };
    of_setting(key)
}

/// The least role for changing a setting: what the federation reads decides who may call, from where and whereto; the others are notes.
pub(crate) fn of_setting(key: &str) -> Role {
    if settings::known(key).is_some() {
        Role::Admin
    } else {
        Role::Operator
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    /// Every call of the client API that the .proto files know.
    pub(crate) fn calls() -> Vec<String> {
        let files = prost_types::FileDescriptorSet::decode(fed_proto::DESCRIPTORS)
            .unwrap()
            .file;
        let client = files.iter().filter(|file| file.package() == "federated.client.v1");
        let services = client.flat_map(|file| &file.service);
        services
            .flat_map(|service| {
                let methods = service.method.iter();
                methods.map(|method| format!("/federated.client.v1.{}/{}", service.name(), method.name()))
            })
            .collect()
    }

    #[test]
    fn every_call_has_a_rule_and_every_rule_a_call() {
        let calls = calls();
        assert!(calls.len() > 20, "{calls:?}");
        for call in &calls {
            assert!(
                rule(call).is_some(),
                "{call} has no rule: say in rules.rs who may make it"
            );
        }
        for (service, rules) in RULES {
            for (name, _) in *rules {
                let path = format!("{PACKAGE}{service}/{name}");
                assert!(calls.contains(&path), "{path} is no call");
                assert_eq!(
                    rules.iter().filter(|(other, _)| other == name).count(),
                    1,
                    "{path} has two rules"
                );
            }
        }
    }

    #[test]
    fn what_a_reader_may_not_do_is_a_change_or_only_looks() {
        // Neither changes anything nor hands out what opens lines.
        const LOOKS: [&str; 12] = [
            "GetPhoneActivity",
            "ListRefusals",
            "SurveyHome",
            "CheckBatches",
            "GetCall",
            "ListMessages",
            "PlanMembers",
            "ListAudit",
            "Drift",
            "Logs",
            "Perf",
            "Replicas",
        ];
        for call in calls() {
            let name = call.rsplit('/').next().unwrap();
            let looks = rule(&call) == Some(Role::Reader) && name != "Pipeline" || LOOKS.contains(&name);
            assert_eq!(
                is_change(&call),
                !looks,
                "{call}: say in rules.rs whether it changes something"
            );
        }
    }

    #[test]
    fn what_is_no_call_has_no_rule() {
        for path in [
            "",
            "/",
            "/federated.client.v1.Federation/",
            "/federated.peer.v1.Peer/Propose",
            "GetUser",
        ] {
            assert_eq!(rule(path), None, "{path}");
        }
    }

    #[test]
    fn settings_that_the_federation_reads_are_the_admins() {
        for known in settings::KNOWN {
            assert_eq!(of_setting(known.key), Role::Admin, "{}", known.key);
        }
        assert_eq!(of_setting("x-note-of-mine"), Role::Operator);
    }
}
