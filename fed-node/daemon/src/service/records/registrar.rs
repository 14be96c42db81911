//! What an external registrar needs besides `Bind` and `Unbind` to be a member site.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use fed_ari::router::{Ask, Decision, Leg, Question};
use fed_ari::services::Gateway;
use fed_core::command::{Command, Refusal, Reply};
use fed_core::ids::{ContactUri, DeviceId, NodeId, Number};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::route::{self, Cause};
use fed_core::services::{self, Call};
use fed_proto::client as pb;
use md5::{Digest, Md5};
use subtle::ConstantTimeEq;

use super::bind::{open_session, own, said, tell};
use super::lookup::found;
use super::write;
use crate::service::error::damaged;
use crate::service::{ApiService, Caller, ServiceResult};

const FORBIDDEN: u16 = 403;

/// Proposals in flight during a sync.
const CONCURRENT: usize = 128;

impl ApiService {
    pub(crate) async fn check_digest(
        &self,
        caller: &Caller,
        request: pb::CheckDigestRequest,
    ) -> ServiceResult<pb::CheckDigestReply> {
        let run = async {
            own(&self.0, 0)?;
            let verified = verify(&self.0.services.port.local().view(), &request);
            Ok(verified.map_err(|error| damaged(&error))?.unwrap_or_default())
        };
        self.call(caller, "CheckDigest", run).await
    }

    pub(crate) async fn route_invite(
        &self,
        caller: &Caller,
        request: pb::RouteInviteRequest,
    ) -> ServiceResult<pb::RouteInviteReply> {
        let run = async {
            let here = own(&self.0, 0)?;
            let mut ask = Ask {
                question: Question::Trunk,
                dialled: request.dialled,
                device: None,
                number: None,
                rang: Vec::new(),
                again: false,
            };
            if !request.caller_device.is_empty() {
                let device = write::parse("device", &request.caller_device)?;
                if !self.may_dial(here, &device, &ask.dialled)? {
                    return Ok(refusal(FORBIDDEN));
                }
                let external = Gateway::for_call(&*self.0.services.port, &self.0.router, &device, &ask.dialled).await;
                if let Some(found) = external.map_err(|error| damaged(&error))? {
                    return Ok(pb::RouteInviteReply {
                        gateways: gateways(found),
                        ..refusal(Cause::Unavailable.sip_status())
                    });
                }
                (ask.question, ask.device) = (Question::Route, Some(device));
            }
            Ok(targets(ask.question, self.0.router.ask(&ask).await))
        };
        self.call(caller, "RouteInvite", run).await
    }

    pub(crate) async fn sync_bindings(
        &self,
        caller: &Caller,
        request: pb::SyncBindingsRequest,
    ) -> ServiceResult<pb::SyncBindingsReply> {
        let run = async {
            let node = own(&self.0, 0)?;
            let snapshot = self.0.services.port.local();
            let (changes, mut stale) = differences(&snapshot.view(), node, request)?;
            for chunk in changes.chunks(CONCURRENT) {
                let mut proposals = Vec::new();
                for (command, _) in chunk {
                    proposals.push(self.sync_one(caller, command.clone()));
                }
                let replies = futures::future::try_join_all(proposals).await?;
                for ((_, registration), reply) in chunk.iter().zip(replies) {
                    if let Reply::BindingRefused { .. } | Reply::Refused(Refusal::NotFound { .. }) = reply {
                        stale.extend(registration.clone());
                    }
                }
            }
            let emergencies = Gateway::for_emergencies(&*self.0.services.port, &self.0.router).await;
            let route = |(number, found)| pb::EmergencyRoute {
                number,
                gateways: gateways(found),
            };
            Ok(pb::SyncBindingsReply {
                stale,
                revision: snapshot.revision.0,
                emergency_routes: emergencies
                    .map_err(|error| damaged(&error))?
                    .into_iter()
                    .map(route)
                    .collect(),
            })
        };
        self.call(caller, "SyncBindings", run).await
    }

    async fn sync_one(&self, caller: &Caller, mut command: Command) -> ServiceResult<Reply> {
        let (node, mut bound) = (&self.0, None);
        if let Command::Bind {
            device, contact, basis, ..
        } = &mut command
        {
            *basis = node.pending.basis(&*node.services.port, device, contact).await?;
            bound = Some(device.clone());
        }
        let reply = tell(self, caller, command).await?.reply;
        if let Some(device) = bound.filter(|_| !matches!(reply, Reply::Refused(Refusal::SessionEnded { .. }))) {
            node.pending.remove(&device);
        }
        Ok(reply)
    }

    fn may_dial(&self, here: NodeId, device: &DeviceId, dialled: &str) -> ServiceResult<bool> {
        let (snapshot, live) = (self.0.services.port.local(), self.0.router.live(""));
        let (view, caller) = (snapshot.view(), route::Caller::default());
        found(
            "device",
            device.as_str(),
            view.device(device).map_err(|error| damaged(&error))?,
        )?;
        let mut call = Call::new(here, &caller, dialled);
        call.actor = Some(device.clone());
        call.live = Some(&live);
        let verdict = services::admit(&view, &call).map_err(|error| damaged(&error))?;
        Ok(verdict.is_none_or(|verdict| verdict.allowed))
    }
}

/// `None` unless the device exists and the response is correct.
fn verify(view: &MapView<'_>, request: &pb::CheckDigestRequest) -> Result<Option<pb::CheckDigestReply>, StoreError> {
    let device = DeviceId::new(&request.device).ok().map(|id| view.device(&id));
    let Some(device) = device.transpose()?.flatten() else {
        return Ok(None);
    };
    let expected = response(&view.ha1(&device.value)?, request);
    let valid = bool::from(expected.as_bytes().ct_eq(request.response.as_bytes()));
    let user = view
        .user(&view.user_at(&device.value)?)?
        .filter(|_| valid)
        .map(|user| user.value);
    Ok(user.map(|user| pb::CheckDigestReply {
        valid,
        number: user.numbers.first().map_or(user.id.as_str(), Number::as_str).to_owned(),
        name: user.display_name,
    }))
}

/// RFC 2617, section 3.2.2.1.
fn response(ha1: &str, request: &pb::CheckDigestRequest) -> String {
    let md5 = |parts: &[&str]| HEXLOWER.encode(&Md5::digest(parts.join(":")));
    let ha2 = md5(&[&request.method, &request.uri]);
    md5(&[ha1, &request.nonce, &request.nc, &request.cnonce, "auth", &ha2])
}

fn refusal(status: u16) -> pb::RouteInviteReply {
    pb::RouteInviteReply {
        sip_status: status.into(),
        ..pb::RouteInviteReply::default()
    }
}

fn gateways(found: Vec<Gateway>) -> Vec<pb::Gateway> {
    let convert = |Gateway { uri, header, .. }| pb::Gateway { uri, header };
    found.into_iter().map(convert).collect()
}

fn targets(question: Question, decision: Decision) -> pb::RouteInviteReply {
    use Cause::{Busy, Loop, NoAnswer, Offline, Unavailable, UnknownUser};
    let stage = match decision {
        // A call from another node has a second stage only if the device has moved on.
        Decision::Dial { mut stages, .. } if question == Question::Trunk => stages.pop(),
        Decision::Dial { stages, .. } => stages.into_iter().next(),
        Decision::Refuse { cause, .. } => {
            let mut causes = [UnknownUser, Offline, NoAnswer, Busy, Loop, Unavailable].into_iter();
            return refusal(
                causes
                    .find(|known| known.q850() == cause)
                    .map_or(FORBIDDEN, Cause::sip_status),
            );
        }
    };
    let target = |leg: &Leg| {
        let uri = match leg {
            Leg::Registered(_) => "",
            Leg::There { dial, .. } => &dial[dial.find("/sip:")? + 1..],
            Leg::Outside { .. } => return None,
        };
        let (device, uri) = (leg.whom().to_owned(), uri.to_owned());
        Some(pb::InviteTarget { device, uri })
    };
    pb::RouteInviteReply {
        targets: stage.iter().flat_map(|stage| &stage.legs).filter_map(target).collect(),
        timeout_s: stage.map_or(0, |stage| stage.timeout_s.into()),
        ..refusal(Offline.sip_status())
    }
}

/// A command, and the registration that it binds.
type Difference = (Command, Option<pb::BindRequest>);

/// What to propose, and the registrations that are invalid.
fn differences(
    view: &MapView<'_>,
    node: NodeId,
    request: pb::SyncBindingsRequest,
) -> ServiceResult<(Vec<Difference>, Vec<pb::BindRequest>)> {
    let session = open_session(view, node)?;
    let bound = view.bindings_at(node).map_err(|error| damaged(&error))?.into_iter();
    let mut unlisted: BTreeMap<_, _> = bound
        .map(|binding| {
            (
                (binding.value.device.clone(), binding.value.contact.to_string()),
                binding,
            )
        })
        .collect();
    let (mut changes, mut invalid) = (Vec::new(), Vec::new());
    for listed in request.registrations {
        let (Ok(device), Ok(contact)) = (DeviceId::new(&listed.device), ContactUri::new(&listed.contact)) else {
            invalid.push(listed);
            continue;
        };
        let binding = unlisted.remove(&(device.clone(), contact.to_string()));
        if binding.is_none_or(|binding| binding.value.session != session) {
            let (user_agent, path) = (said(&listed.user_agent), said(&listed.path));
            let bind = Command::Bind {
                device,
                contact,
                node,
                session,
                basis: None,
                user_agent,
                path,
            };
            changes.push((bind, Some(listed)));
        }
    }
    for binding in unlisted
        .into_values()
        .filter(|binding| binding.modified.0 <= request.since)
    {
        let (device, contact) = (binding.value.device, binding.value.contact);
        changes.push((Command::Unbind { device, contact, node }, None));
    }
    Ok((changes, invalid))
}
