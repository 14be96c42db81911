//! Originates and hangs up calls. The node that takes the request authorizes and audits it; the node beside the phone
//! or channel carries it out.

use std::time::Duration;

use fed_ari::client::{AriClient, AriError, HangupReason};
use fed_ari::services::{PeerError, Services};
use fed_core::ids::{DeviceId, NodeId, Number};
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;
use serde::{Deserialize, Serialize};

use super::records::lookup::found;
use super::records::write;
use super::{ApiService, Caller, ServiceError, ServiceResult};

const SERVICE: &str = "calls";
/// Allows for two ARI requests at their default timeout.
const TIMEOUT: Duration = Duration::from_secs(12);

#[derive(Serialize, Deserialize)]
enum Action {
    Originate {
        device: DeviceId,
        to: Number,
        timeout_s: u32,
    },
    Hangup {
        channel: String,
    },
}

#[derive(Serialize, Deserialize)]
enum Outcome {
    Done { channel: String },
    NotFound,
    Unknown(String),
}

/// Carries out the requests of this node and its peers.
pub(crate) fn serve(services: &Services) {
    let ari = services.ari.clone();
    services.peers.serve_json(SERVICE, move |_, action: Action| {
        let ari = ari.clone();
        async move {
            let Some(ari) = ari else {
                return Err("it has no Asterisk with ARI".to_owned());
            };
            match perform(&ari, action).await {
                Ok(channel) => Ok(channel.map_or(Outcome::NotFound, |channel| Outcome::Done { channel })),
                Err(error @ AriError::Timeout { .. }) => Ok(Outcome::Unknown(error.to_string())),
                Err(error) => Err(error.to_string()),
            }
        }
    });
}

/// Returns the channel's unique id, or `None` if Asterisk has no such endpoint or channel.
async fn perform(ari: &AriClient, action: Action) -> Result<Option<String>, AriError> {
    match action {
        Action::Originate { device, to, timeout_s } => {
            let channel = ari.originate(device.as_str(), to.as_str(), timeout_s).await?;
            Ok(channel.map(|channel| channel.id))
        }
        Action::Hangup { channel } => {
            // A name contains a slash, so it cannot be part of an ARI path.
            let channels = ari.channels().await?;
            let Some(live) = channels
                .into_iter()
                .find(|live| live.id == channel || live.name == channel)
            else {
                return Ok(None);
            };
            Ok(ari.hangup(&live.id, HangupReason::Normal).await?.then_some(live.id))
        }
    }
}

/// The binding to ring. A user's first device usually has the user's id, so that name does not rule out the others.
fn phone<'a>(from: &str, place: &'a pb::WhereReply) -> Option<&'a pb::Binding> {
    let devices = place
        .devices
        .iter()
        .filter_map(|record| Some((record.device.as_ref()?, &record.bindings)));
    let only_named = from != place.user && devices.clone().any(|(device, _)| device.id == from);
    devices
        .filter(|(device, _)| device.technology == "pjsip" && (!only_named || device.id == from))
        .flat_map(|(_, bindings)| bindings)
        .filter(|binding| binding.live)
        .max_by_key(|binding| (binding.device == from, binding.revision))
}

impl ApiService {
    pub(crate) async fn originate(
        &self,
        caller: &Caller,
        request: pb::OriginateRequest,
    ) -> ServiceResult<pb::OriginateReply> {
        let run = async {
            let from = &request.from;
            write::name(from).map_err(|why| BadRequest::field("the call", "from", why))?;
            let to = request
                .to
                .parse::<Number>()
                .map_err(|why| BadRequest::field("the call", "to", why))?;
            let timeout_s = match request.timeout_s {
                0 => 30,
                seconds @ 1..=300 => seconds,
                _ => return Err(BadRequest::field("the call", "timeout_s", "must be 1 to 300 seconds").into()),
            };
            let place = self.read(pb::Consistency::Linearizable as i32, false, |reader| {
                reader.whereabouts(from)
            });
            let place = found("user, device or number", from, place.await?)?;
            let binding = phone(from, &place)
                .ok_or_else(|| ServiceError::failed_precondition(format!("{from} has no registered PJSIP phone")))?;
            let device = write::parse("device", &binding.device)?;
            let action = Action::Originate { device, to, timeout_s };
            Ok(pb::OriginateReply {
                channel: self
                    .act_at(caller, NodeId(binding.node), &binding.node_name, action)
                    .await?,
                node: binding.node_name.clone(),
                device: binding.device.clone(),
            })
        };
        self.call(caller, "Originate", run).await
    }

    pub(crate) async fn hangup(&self, caller: &Caller, request: pb::HangupRequest) -> ServiceResult<pb::HangupReply> {
        let run = async {
            let pb::HangupRequest { node, channel } = request;
            write::node_name(&node)?;
            if !(1..=255).contains(&channel.len()) || channel.contains(char::is_control) {
                return Err(BadRequest::field("the call", "channel", "must be a channel's name or unique id").into());
            }
            let record = self.read(pb::Consistency::Local as i32, false, |reader| reader.node_named(&node));
            let at = found("node", &node, record.await?.and_then(|record| record.node))?;
            self.act_at(caller, NodeId(at.id), &at.name, Action::Hangup { channel })
                .await?;
            Ok(pb::HangupReply {})
        };
        self.call(caller, "Hangup", run).await
    }

    async fn act_at(&self, caller: &Caller, node: NodeId, name: &str, action: Action) -> ServiceResult<String> {
        let (note, object) = match &action {
            Action::Originate { device, to, .. } => {
                (format!("originate {device} to {to}"), format!("endpoint {device}"))
            }
            Action::Hangup { channel } => (format!("hangup {channel}"), format!("channel {channel}")),
        };
        // Noted first: a client that disconnects cancels this future, but not the action.
        self.0.door.did(&caller.who, &format!("requested at {name}: {note}"));
        match self
            .0
            .services
            .peers
            .request_json(node, SERVICE, &action, TIMEOUT)
            .await
        {
            Ok(Outcome::Done { channel }) => Ok(channel),
            Ok(Outcome::NotFound) => Err(ServiceError::not_found(format!("node {name} has no {object}"))),
            Ok(Outcome::Unknown(why)) | Err(PeerError::Unreachable(why)) => Err(ServiceError::deadline_exceeded(
                format!("node {name} did not confirm the request, but may have carried it out: {why}"),
            )),
            Err(error) => Err(ServiceError::failed_precondition(format!("node {name}: {error}"))),
        }
    }
}
