//! Computes the routing plan for a call without placing it.

use fed_core::ids::{DeviceId, NodeId};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::route::{Caller, Cause, Outcome, Place, RoutePlan, Stage, StageCondition, Target};
use fed_core::services::{self, Call};
use fed_core::trunks::Inbound;
use fed_proto::client as pb;

use super::lookup::found;
use super::write;
use crate::service::error::damaged;
use crate::service::{ApiService, ServiceError};

impl ApiService {
    /// Where a call would go, as this node would send it now.
    pub(crate) async fn route_now(&self, asked: pb::RouteRequest) -> Result<pb::RouteReply, ServiceError> {
        write::name(&asked.dialled)?;
        let device: Option<DeviceId> = if asked.caller_device.is_empty() {
            None
        } else {
            Some(write::parse("device", &asked.caller_device)?)
        };
        let number = Some(asked.caller_number).filter(|number| !number.is_empty());
        let mut caller = Caller {
            device,
            number,
            hops: 0,
        };
        // As a call would: fresh if it can be had, else from what this node has.
        let fresh = self.snapshot(pb::Consistency::Linearizable as i32).await;
        let isolated = fresh.is_err();
        let (snapshot, freshness) = match fresh {
            Ok(fresh) => fresh,
            Err(_) => self.snapshot(pb::Consistency::Local as i32).await?,
        };
        let (view, here) = (MapView::new(&snapshot), self.0.cluster.id());
        if let Some(device) = &caller.device {
            let known = view.device(device).map_err(|error| damaged(&error))?;
            let user = view
                .user_at(&found("device", device.as_str(), known)?.value)
                .and_then(|user| view.user(&user));
            let number = user
                .map_err(|error| damaged(&error))?
                .and_then(|user| user.value.numbers.into_iter().next());
            caller.number = caller.number.or(number.map(String::from));
        }
        let live = self.0.router.live("");
        let mut call = Call::new(here, &caller, &asked.dialled);
        call.isolated = isolated;
        call.live = Some(&live);
        decide(&view, &call, freshness).map_err(|error| damaged(&error))
    }
}

/// The class check and then the plan, in the order in which the dialplan requests them.
fn decide(view: &MapView<'_>, call: &Call<'_>, freshness: pb::Freshness) -> Result<pb::RouteReply, StoreError> {
    let verdict = services::admit(view, call)?;
    let mut reply = if verdict.as_ref().is_none_or(|verdict| verdict.allowed) {
        route_reply(Inbound::explain(view, call)?.into(), view, call.here, freshness)?
    } else {
        pb::RouteReply {
            cause: Some(pb::Cause {
                name: "barred".to_owned(),
                sip_status: 403,
                q850: 21,
            }),
            freshness: Some(freshness),
            ..pb::RouteReply::default()
        }
    };
    reply.explanation.splice(..0, verdict.map(|verdict| verdict.reason));
    Ok(reply)
}

/// The plan made at node `here` from `view`, with the freshness of that.
fn route_reply(
    plan: RoutePlan,
    view: &MapView<'_>,
    here: NodeId,
    freshness: pb::Freshness,
) -> Result<pb::RouteReply, StoreError> {
    let (stages, last) = match plan.outcome {
        Outcome::Ring { stages, otherwise } => (stages, otherwise),
        Outcome::Refuse(cause) => (Vec::new(), cause),
    };
    Ok(pb::RouteReply {
        stages: stages
            .into_iter()
            .map(|one| stage(one, view, here))
            .collect::<Result<_, _>>()?,
        cause: Some(cause(last)),
        explanation: plan.explanation,
        freshness: Some(freshness),
    })
}

fn stage(stage: Stage, view: &MapView<'_>, here: NodeId) -> Result<pb::Stage, StoreError> {
    let on = match stage.on {
        StageCondition::Always => "always",
        StageCondition::Busy => "busy",
        StageCondition::NoAnswer => "no_answer",
    };
    let outside = stage.outside.map(|outside| (outside.number.into(), outside.context));
    let (outside, outside_context) = outside.unwrap_or_default();
    Ok(pb::Stage {
        outside,
        outside_context,
        targets: stage
            .targets
            .into_iter()
            .map(|one| target(one, view, here))
            .collect::<Result<_, _>>()?,
        timeout_s: stage.timeout_s.into(),
        on: on.to_owned(),
        after: u32::try_from(stage.after).unwrap_or(u32::MAX),
    })
}

fn target(target: Target, view: &MapView<'_>, here: NodeId) -> Result<pb::Target, StoreError> {
    let (is_here, node, sip_address) = match target.place {
        Place::Here => (true, here, String::new()),
        Place::There { node, sip_address } => (false, node, sip_address),
    };
    let record = view.node(node)?;
    Ok(pb::Target {
        device: target.device.into(),
        here: is_here,
        node: node.0,
        sip_address,
        node_name: record.map(|record| record.value.name).unwrap_or_default(),
    })
}

fn cause(cause: Cause) -> pb::Cause {
    pb::Cause {
        name: cause.to_string(),
        sip_status: cause.sip_status().into(),
        q850: cause.q850().into(),
    }
}
