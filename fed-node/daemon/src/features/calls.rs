//! Originates and hangs up calls. The node that takes the request authorizes and audits it; the node beside the phone
//! or channel carries it out.

use std::sync::Arc;
use std::time::Duration;

use fed_ari::ami::text::call_id;
use fed_ari::client::{AriClient, AriError, HangupReason};
use fed_ari::services::{PeerError, Services};
use fed_ari::services::{PeerRequest, Senders};
use fed_core::ids::{DeviceId, NodeId, Number};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::records::{Binding, Device, Technology};
use fed_core::route::{Dialled, resolve};
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;
use serde::{Deserialize, Serialize};

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::service::records::lookup::found;
use crate::service::records::write;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature = Feature::new(&[CALLS, DIALER])
    .with_routes(&[
        route(Verb::Post, "/v1/calls", "PlaceCall"),
        route(Verb::Post, "/v1/hangup", "Hangup"),
    ])
    .serving_peers(serve);

api! {
    CALLS = calls_server::{Calls, CallsServer} {}
    Originate: originate(pb::OriginateRequest) -> pb::OriginateReply, Operator, Audited;
    Hangup: hangup(pb::HangupRequest) -> pb::HangupReply, Operator, Audited;
}

api! {
    DIALER = dialer_server::{Dialer, DialerServer} {}
    PlaceCall: place_call(pb::OriginateRequest) -> pb::PlacedCall, Operator, Audited;
}

const SERVICE: PeerRequest<Action, Outcome> = PeerRequest::new("calls", Senders::Members);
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
fn serve(services: &Arc<Services>) {
    let shared = Arc::downgrade(services);
    services.peers.handle(SERVICE, move |_, action: Action| {
        let services = shared.upgrade();
        async move {
            let Some((services, ari)) = services.and_then(|of| of.ari.clone().map(|ari| (of, ari))) else {
                return Err("it has no Asterisk with ARI".to_owned());
            };
            match perform(&services, &ari, action).await {
                Ok(channel) => Ok(channel.map_or(Outcome::NotFound, |channel| Outcome::Done { channel })),
                Err(error @ AriError::Timeout { .. }) => Ok(Outcome::Unknown(error.to_string())),
                Err(error) => Err(error.to_string()),
            }
        }
    });
}

/// Returns the channel's unique id, or `None` if Asterisk has no such endpoint or channel.
async fn perform(services: &Services, ari: &AriClient, action: Action) -> Result<Option<String>, AriError> {
    match action {
        Action::Originate { device, to, timeout_s } => {
            let channel = ari.originate(device.as_str(), to.as_str(), timeout_s).await?;
            (channel.iter()).for_each(|channel| services.note_requested(&channel.name, to.as_str()));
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
            services.note_dropped(&live.name);
            Ok(ari.hangup(&live.id, HangupReason::Normal).await?.then_some(live.id))
        }
    }
}

/// The binding to ring: that of the named device, or one of a user's phones, first the desk at which the user is logged
/// in. A user's first device usually has the user's id, so that name does not rule out the others. `None` for an unknown
/// name.
fn phone(view: &MapView<'_>, from: &str) -> Result<Option<Option<Binding>>, StoreError> {
    let named = from
        .parse::<DeviceId>()
        .ok()
        .map(|id| view.device(&id))
        .transpose()?
        .flatten();
    let (user, phones) = match (named.map(|device| device.value), resolve(view, from)?) {
        (Some(device), _) if device.user.as_str() != from => (device.user, vec![device.id]),
        (Some(Device { user, .. }), _) | (None, Some(Dialled::User(user))) => (user.clone(), view.phones_of(&user)?),
        (None, _) => return Ok(None),
    };
    let mut ranked = Vec::new();
    for id in phones {
        if let Some(device) = view
            .device(&id)?
            .filter(|device| device.value.technology == Technology::Pjsip)
        {
            let rank = (device.value.user != user, id.as_str() == from);
            ranked.extend(view.live_bindings_of(&id)?.into_iter().map(|binding| (rank, binding)));
        }
    }
    let best = ranked
        .into_iter()
        .max_by_key(|(rank, binding)| (*rank, binding.modified));
    Ok(Some(best.map(|(_, binding)| binding.value)))
}

impl ApiService {
    pub(crate) async fn originate(
        &self,
        caller: &Caller,
        request: pb::OriginateRequest,
    ) -> ServiceResult<pb::OriginateReply> {
        let pb::PlacedCall {
            node, channel, device, ..
        } = self.place(caller, "Originate", request).await?;
        Ok(pb::OriginateReply { node, channel, device })
    }

    pub(crate) async fn place_call(
        &self,
        caller: &Caller,
        request: pb::OriginateRequest,
    ) -> ServiceResult<pb::PlacedCall> {
        self.place(caller, "PlaceCall", request).await
    }

    async fn place(&self, caller: &Caller, rpc: &str, request: pb::OriginateRequest) -> ServiceResult<pb::PlacedCall> {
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
                let Some(binding) = phone(&reader.view, from)? else {
                    return Ok(None);
                };
                let node = binding
                    .as_ref()
                    .map(|binding| reader.view.node(binding.node))
                    .transpose()?;
                Ok(Some(binding.zip(node.flatten())))
            });
            let (binding, node) = found("user, device or number", from, place.await?)?
                .ok_or_else(|| ServiceError::failed_precondition(format!("{from} has no registered PJSIP phone")))?;
            let (name, device) = (node.value.name, binding.device.to_string());
            let action = Action::Originate {
                device: binding.device,
                to,
                timeout_s,
            };
            let mut call = pb::PlacedCall::default();
            call.channel = self.act_at(caller, binding.node, &name, action).await?;
            (call.call_id, call.node, call.device) = (call_id(binding.node, &call.channel), name, device);
            Ok(call)
        };
        self.call(caller, rpc, run).await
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
        match self.0.services.peers.ask(node, SERVICE, &action, TIMEOUT).await {
            Ok(Outcome::Done { channel }) => Ok(channel),
            Ok(Outcome::NotFound) => Err(ServiceError::not_found(format!("node {name} has no {object}"))),
            Ok(Outcome::Unknown(why)) | Err(PeerError::Unreachable(why)) => Err(ServiceError::deadline_exceeded(
                format!("node {name} did not confirm the request, but may have carried it out: {why}"),
            )),
            Err(error) => Err(ServiceError::failed_precondition(format!("node {name}: {error}"))),
        }
    }
}
