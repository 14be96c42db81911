//! `route NUMBER --explain`.

use std::fmt::Write;

use fed_core::features::home::HomeExtension;
use fed_core::kinds::Schema;
use fed_core::services::ServiceCall;
use fed_node_admin::client::{Client, records};
use fed_node_base::{Failure, Outcome, talk};
use fed_proto::client as pb;
use serde::Serialize;

use crate::cli::args::{Output, RouteArgs};
use crate::cli::output::{Show, print};

#[derive(Serialize)]
struct RouteView {
    dialled: String,
    stages: Vec<StageView>,
    otherwise: CauseView,
    explanation: Vec<String>,
    revision: u64,
    stale: bool,
    #[serde(skip)]
    explain: bool,
}

#[derive(Serialize)]
struct StageView {
    targets: Vec<TargetView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outside: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outside_context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<String>,
    timeout_s: u32,
    on: String,
    after: u32,
}

#[derive(Serialize)]
struct TargetView {
    device: String,
    here: bool,
    node: u64,
    node_name: String,
    sip_address: Option<String>,
}

#[derive(Serialize)]
struct CauseView {
    name: String,
    sip_status: u32,
    q850: u32,
}

pub(super) async fn route(client: &Client, args: RouteArgs, output: Output) -> Outcome {
    let (caller_device, caller_number) = match args.from.starts_with('+') {
        true => (String::new(), args.from),
        false => (args.from, String::new()),
    };
    let request = pb::RouteRequest {
        dialled: args.number.clone(),
        caller_device: caller_device.clone(),
        caller_number,
    };
    let reply = client.api.clone().route(request).await;
    let reply = reply.map_err(Failure::of_read)?.into_inner();
    note_home(client, &caller_device, &args.number).await;
    let freshness = reply.freshness.unwrap_or_default();
    let cause = reply.cause.unwrap_or_default();
    print(
        output,
        &RouteView {
            dialled: args.number,
            stages: reply.stages.into_iter().map(stage).collect(),
            otherwise: CauseView {
                name: cause.name,
                sip_status: cause.sip_status,
                q850: cause.q850,
            },
            explanation: reply.explanation,
            revision: freshness.revision,
            stale: freshness.stale,
            explain: args.explain,
        },
    )
}

/// The federation does not see the calls that a home's own dialplan handles.
async fn note_home(client: &Client, device: &str, number: &str) {
    if device.is_empty() {
        return;
    }
    let found = records::get(client, Schema::of::<HomeExtension>(), device).await;
    if let Ok(HomeExtension { home, .. }) = found.and_then(|found| found.typed()) {
        talk!(
            "note: the dialplan of {home} decides the calls of {device}. This route applies only if it passes {number} \
             to the federation; check with `dialplan show {number}@CONTEXT` there"
        );
    }
}

fn stage(stage: pb::Stage) -> StageView {
    let target = |target: pb::Target| TargetView {
        node: target.node,
        node_name: target.node_name,
        sip_address: (!target.here).then_some(target.sip_address),
        device: target.device,
        here: target.here,
    };
    let service = ServiceCall::decode(&stage.outside_context, &stage.outside).map(|call| call.to_string());
    StageView {
        outside: Some(stage.outside).filter(|number| !number.is_empty() && service.is_none()),
        outside_context: Some(stage.outside_context).filter(|context| !context.is_empty() && service.is_none()),
        service,
        targets: stage.targets.into_iter().map(target).collect(),
        timeout_s: stage.timeout_s,
        on: stage.on,
        after: stage.after,
    }
}

impl Show for RouteView {
    fn text(&self) -> String {
        let mut text = String::new();
        for (index, stage) in self.stages.iter().enumerate() {
            let when = match stage.on.as_str() {
                _ if index == 0 => String::new(),
                "busy" => format!(" when step {} was busy", stage.after + 1),
                "no_answer" => format!(" when step {} did not answer", stage.after + 1),
                _ => format!(" after step {}", stage.after + 1),
            };
            if let Some(service) = &stage.service {
                let _ = writeln!(text, "{}. {service}{when}", index + 1);
                continue;
            }
            let targets = stage.targets.iter().map(|target| match &target.sip_address {
                Some(address) => format!("{} at {} ({address})", target.device, target.node_name),
                None => format!("{} here", target.device),
            });
            let outside = stage.outside.iter().zip(&stage.outside_context);
            let outside = outside.map(|(number, context)| format!("the external number {number} in context {context}"));
            let targets = targets.chain(outside).collect::<Vec<_>>().join(" and ");
            let _ = writeln!(text, "{}. ring {targets} for {} s{when}", index + 1, stage.timeout_s);
        }
        let lead = if self.stages.is_empty() { "refuse" } else { "otherwise" };
        let _ = write!(
            text,
            "{lead}: {} (SIP {})",
            self.otherwise.name, self.otherwise.sip_status
        );
        // A service as the only step cannot go unanswered.
        if let [
            StageView {
                service: Some(service), ..
            },
        ] = &self.stages[..]
        {
            text = format!("1. {service}");
        }
        if self.stale {
            text.push_str("\nstale: no quorum; based on the node's local replica");
        }
        if self.explain {
            text.push_str("\n\nwhy:");
            for line in &self.explanation {
                let _ = write!(text, "\n  {line}");
            }
        }
        text
    }
}
