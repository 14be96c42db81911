//! Service methods for draining servers and for their load. They use the map, not the Raft membership.

pub(crate) mod load;

use std::collections::BTreeSet;
use std::time::Duration;

use fed_core::command::{Command, Expect};
use fed_core::ids::{NodeId, UserId};
use fed_core::kinds::{Assignment, Domain, RecordCommand};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::records::{Node, NodeState, Record};
use fed_proto::client as pb;
use futures::future::join_all;

use crate::service::records::lookup::found;
use crate::service::records::read::Reader;
use crate::service::records::write;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

const MAX_USERS: usize = 50_000;

impl ApiService {
    pub(crate) async fn set_node_state(
        &self,
        caller: &Caller,
        request: pb::SetNodeStateRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            write::node_name(&request.node)?;
            let read = self.read(pb::Consistency::Linearizable as i32, false, |reader| {
                Ok((node_named(&reader.view, &request.node)?, in_service(&reader.view)?))
            });
            let (record, in_service) = read.await?;
            let Record {
                modified,
                value: mut node,
                ..
            } = found("node", &request.node, record)?;
            if request.draining && !request.force && in_service == [node.id] {
                return Err(ServiceError::failed_precondition(format!(
                    "node {} is the last server in service, so its phones have nowhere to go: start or undrain \
                     another server, or use --force",
                    node.name
                )));
            }
            if request.dry_run {
                return Ok(pb::WriteReply::default());
            }
            node.state = if request.draining {
                NodeState::Draining
            } else {
                NodeState::Up
            };
            let expect = Expect::Revision(modified);
            self.propose(caller, Command::PutNode { node, expect }).await
        };
        self.call(caller, "SetNodeState", run).await
    }

    pub(crate) async fn list_phones(
        &self,
        caller: &Caller,
        request: pb::ListPhonesRequest,
    ) -> ServiceResult<pb::ListPhonesReply> {
        let run = async {
            if request.users.len() > MAX_USERS {
                return Err(ServiceError::invalid_argument(format!(
                    "name at most {MAX_USERS} users"
                )));
            }
            let users: Vec<UserId> = request
                .users
                .iter()
                .map(|id| write::parse("user", id))
                .collect::<Result<_, _>>()?;
            let read = self.read_many(request.consistency, false, |reader| {
                let node = node_named(&reader.view, &request.node)?.map(|node| node.value.id);
                Ok((node, phones(reader, node, &users)?, reader.freshness))
            });
            let (node, phones, freshness) = read.await?;
            let mut channels = None;
            if !request.node.is_empty() {
                write::node_name(&request.node)?;
                let node = found("node", &request.node, node)?;
                channels = load::of(&self.0.services, node, Duration::ZERO).await.channels;
            }
            Ok(pb::ListPhonesReply {
                phones,
                channels,
                freshness: Some(freshness),
            })
        };
        self.call(caller, "ListPhones", run).await
    }

    pub(crate) async fn get_capacity(
        &self,
        caller: &Caller,
        request: pb::GetCapacityRequest,
    ) -> ServiceResult<pb::GetCapacityReply> {
        let run = async {
            let period = Duration::from_secs(request.seconds.max(1).into());
            if period > load::MAX_PERIOD {
                return Err(ServiceError::invalid_argument("seconds: use 1 to 60"));
            }
            let listed = self
                .read_many(request.consistency, false, |reader| reader.nodes())
                .await?;
            let mut samples = Vec::new();
            for node in listed.nodes.into_iter().filter_map(|record| record.node) {
                if !node.asterisk_version.is_empty() {
                    samples.push(async move {
                        let load = load::of(&self.0.services, NodeId(node.id), period).await;
                        pb::ServerLoad {
                            node: Some(node),
                            ..load
                        }
                    });
                }
            }
            Ok(pb::GetCapacityReply {
                servers: join_all(samples).await,
                freshness: listed.freshness,
            })
        };
        self.call(caller, "GetCapacity", run).await
    }
}

fn node_named(view: &MapView<'_>, name_or_id: &str) -> Result<Option<Record<Node>>, StoreError> {
    match (view.node_by_name(name_or_id)?, name_or_id.parse()) {
        (None, Ok(id)) => view.node(id),
        (named, _) => Ok(named),
    }
}

/// The live, undrained nodes that have an Asterisk.
fn in_service(view: &MapView<'_>) -> Result<Vec<NodeId>, StoreError> {
    let mut nodes = Vec::new();
    for Record { value: node, .. } in view.nodes()? {
        if node.asterisk_version.is_some() && node.state == NodeState::Up && view.session_of(node.id)?.is_some() {
            nodes.push(node.id);
        }
    }
    Ok(nodes)
}

fn phones(reader: &Reader<'_>, node: Option<NodeId>, users: &[UserId]) -> Result<Vec<pb::RegisteredPhone>, StoreError> {
    let view = &reader.view;
    let mut devices = BTreeSet::new();
    if let Some(node) = node {
        devices.extend(view.bindings_at(node)?.into_iter().map(|binding| binding.value.device));
    }
    for user in users {
        devices.extend(view.device_ids_of(user)?);
    }
    let mut phones = Vec::new();
    for id in devices {
        let Some(device) = view.device(&id)? else { continue };
        let mut bindings = view.live_bindings_of(&id)?;
        // An Asterisk keeps serving its phones while its fed-node is down.
        if bindings.is_empty() {
            bindings = view.bindings_of(&id)?;
        }
        for binding in bindings {
            phones.push(pb::RegisteredPhone {
                user: device.value.user.to_string(),
                binding: Some(reader.binding(&binding.value, binding.modified)?),
            });
        }
    }
    Ok(phones)
}

/// Why a domain or an assignment cannot be stored, beyond what its body shows.
pub(super) fn objection(put: &RecordCommand, view: &MapView<'_>) -> Result<Option<String>, StoreError> {
    let mut nodes = Vec::from_iter(put.value::<Assignment>().map(|assignment| assignment.node));
    if let Some(domain) = put.value::<Domain>() {
        let is_label = |label: &str| {
            let plain = label.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-'));
            plain && !label.is_empty() && label.trim_matches('-') == label
        };
        if !put.record.id.split('.').all(is_label) {
            return Ok(Some(
                "use a lower-case DNS name without a final dot, such as sip.example.com".to_owned(),
            ));
        }
        nodes.extend(domain.addresses.into_keys().chain(domain.exclude));
    }
    for name in nodes {
        if view.node_by_name(&name)?.is_none() {
            return Ok(Some(format!("node {name} does not exist")));
        }
    }
    Ok(None)
}
