//! `Bind` and `Unbind`, with which an external registrar reports registrations to its own node.

use fed_core::command::{Command, Reply};
use fed_core::ids::{ContactUri, DeviceId, NodeId, SessionId};
use fed_core::map::MapView;
use fed_core::records::as_it_reads;
use fed_proto::client as pb;
use fed_raft::Proposed;

use super::events::as_it_was;
use super::write::parse;
use crate::security::REFUSED;
use crate::service::auth::caller::Caller;
use crate::service::error::{damaged, not_proposed, refused};
use crate::service::node::NodeView;
use crate::service::{ApiService, ServiceError};

/// What a device says of itself, if it does.
pub(super) fn said(text: &str) -> Option<String> {
    Some(as_it_reads(text)).filter(|text| !text.is_empty())
}

/// Has done what a registrar tells. So much of it has an entry in the audit log, and no more: phones register thousands of times a day, and whoever
/// only tells of them must not push out what others changed.
pub(super) async fn tell(
    service: &ApiService,
    caller: &Caller,
    command: Command,
) -> Result<Proposed<Reply>, ServiceError> {
    let node = &service.0;
    if node.door.registration_is_noted(&caller.who, &command) {
        return service.propose_one(caller, command).await;
    }
    let proposed = node
        .cluster
        .propose(command)
        .await
        .map_err(|error| not_proposed(&error))?;
    if let Reply::Refused(why) = &proposed.reply {
        node.door
            .refused_by_map(&caller.who, format!("{REFUSED} a registration: {why}"));
    }
    Ok(proposed)
}

/// A device is registered here.
pub(crate) async fn bind(
    service: &ApiService,
    caller: &Caller,
    asked: pb::BindRequest,
) -> Result<pb::BindReply, ServiceError> {
    let node = &service.0;
    let here = own(node, asked.node)?;
    let device: DeviceId = parse("device", &asked.device)?;
    let contact: ContactUri = parse("contact", &asked.contact)?;
    let snapshot = node.cluster.local();
    if matches!(MapView::new(&snapshot).device(&device), Ok(Some(_))) {
        node.pending.insert(&device, &contact, snapshot.revision());
    }
    let session = open_session(&MapView::new(&snapshot), here)?;
    let command = Command::Bind {
        device: device.clone(),
        contact,
        node: here,
        session,
        basis: Some(snapshot.revision()),
        user_agent: said(&asked.user_agent),
        path: said(&asked.path),
    };
    let proposed = tell(service, caller, command).await?;
    match proposed.reply {
        Reply::Bound { revision, superseded } => {
            node.pending.remove(&device);
            let gone = superseded
                .into_iter()
                .map(|binding| as_it_was(revision, binding, false));
            Ok(pb::BindReply {
                revision: revision.0,
                superseded: gone.collect(),
            })
        }
        Reply::Refused(why) => Err(refused(&why)),
        other => Err(ServiceError::internal(format!("unexpected reply to a bind: {other:?}"))),
    }
}

/// A device is no longer registered here.
pub(crate) async fn unbind(
    service: &ApiService,
    caller: &Caller,
    asked: pb::UnbindRequest,
) -> Result<pb::WriteReply, ServiceError> {
    let node = &service.0;
    let here = own(node, asked.node)?;
    let command = Command::Unbind {
        device: parse("device", &asked.device)?,
        contact: parse("contact", &asked.contact)?,
        node: here,
    };
    let proposed = tell(service, caller, command).await?;
    super::write::reply(&proposed.reply, proposed.revision.0)
}

pub(super) fn open_session(view: &MapView<'_>, node: NodeId) -> Result<SessionId, ServiceError> {
    view.session_of(node).map_err(|error| damaged(&error))?.ok_or_else(|| {
        ServiceError::unavailable("this node has no open session and cannot accept bindings; try again in a moment")
    })
}

/// The node that may be named: the one asked, where no Asterisk tells its registrations itself.
pub(super) fn own(node: &NodeView, asked: u64) -> Result<NodeId, ServiceError> {
    let here = node.cluster.id();
    if asked != 0 && asked != here.0 {
        return Err(ServiceError::permission_denied(format!(
            "a binding must be reported to its own node: this is node {here}, not {asked}"
        )));
    }
    if node.has_asterisk {
        return Err(ServiceError::failed_precondition(
            "this node gets its registrations from its Asterisk: an external registrar needs a node without one \
             (asterisk.enabled = false)",
        ));
    }
    Ok(here)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_device_calls_itself_is_read_as_it_stands_and_never_refused() {
        assert_eq!(said("Desk \u{202e}7 phone").as_deref(), Some("Desk 7 phone"));
        assert_eq!(said("\u{2066}"), None);
        assert_eq!(said(""), None);
    }
}
