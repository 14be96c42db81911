//! The servers' findings, test calls, and the reasons for which phones were refused.

use fed_ari::services::CallCheck;
use fed_core::ids::UserId;
use fed_core::records::Role;
use fed_proto::client as pb;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::service::error::damaged;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature = Feature::new(&[CHECKS, DIAGNOSIS]).with_routes(&[
    route(Verb::Post, "/v1/checks/calls", "CheckCalls"),
    route(Verb::Get, "/v1/checks/calls", "LastCallCheck"),
    route(Verb::Post, "/v1/checks/phone", "CheckPhone"),
    route(Verb::Get, "/v1/findings", "ListFindings"),
    route(Verb::Get, "/v1/refusals/{user}", "ListRefusals"),
]);

api! {
    CHECKS = checks_server::{Checks, ChecksServer} {}
    CheckCalls: check_calls(pb::CheckCallsRequest) -> pb::CallCheck, Operator, Audited;
    LastCallCheck: last_call_check(pb::LastCallCheckRequest) -> pb::CallCheck, Reader, Unaudited;
    ListRefusals: list_refusals(pb::ListRefusalsRequest) -> pb::ListRefusalsReply, Operator, Unaudited;
}

api! {
    DIAGNOSIS = diagnosis_server::{Diagnosis, DiagnosisServer} {}
    CheckPhone: check_phone(pb::CheckPhoneRequest) -> pb::CallCheck, Operator, Audited;
    ListFindings: list_findings(pb::ListFindingsRequest) -> pb::ListFindingsReply, Reader, Unaudited;
}

impl ApiService {
    pub(crate) async fn check_calls(
        &self,
        caller: &Caller,
        request: pb::CheckCallsRequest,
    ) -> ServiceResult<pb::CallCheck> {
        let run = async {
            let check = self.0.services.check_calls(&request.nodes).await;
            check.map(reply).map_err(ServiceError::failed_precondition)
        };
        self.call(caller, "CheckCalls", run).await
    }

    pub(crate) async fn last_call_check(
        &self,
        caller: &Caller,
        _: pb::LastCallCheckRequest,
    ) -> ServiceResult<pb::CallCheck> {
        let run = async { Ok(reply(self.0.services.last_call_check().await.unwrap_or_default())) };
        self.call(caller, "LastCallCheck", run).await
    }

    pub(crate) async fn check_phone(
        &self,
        caller: &Caller,
        request: pb::CheckPhoneRequest,
    ) -> ServiceResult<pb::CallCheck> {
        let run = async {
            let check = self.0.services.check_phone(&request.user).await;
            check.map(reply).map_err(ServiceError::failed_precondition)
        };
        self.call(caller, "CheckPhone", run).await
    }

    pub(crate) async fn list_findings(
        &self,
        caller: &Caller,
        request: pb::ListFindingsRequest,
    ) -> ServiceResult<pb::ListFindingsReply> {
        let run = async {
            let found = self.0.services.findings(&request.nodes, request.is_thorough).await;
            let mut reply = pb::ListFindingsReply::default();
            for mut finding in found.map_err(|error| damaged(&error))? {
                // As for the logs of fed-node.
                if !caller.role.holds(Role::Operator) {
                    finding.quote.clear();
                }
                reply.findings.push(fed_node_base::inspection::message(finding));
            }
            Ok(reply)
        };
        self.call(caller, "ListFindings", run).await
    }

    pub(crate) async fn list_refusals(
        &self,
        caller: &Caller,
        request: pb::ListRefusalsRequest,
    ) -> ServiceResult<pb::ListRefusalsReply> {
        let run = async {
            let user = UserId::new(&request.user).map_err(|why| ServiceError::invalid_argument(why.to_string()))?;
            let (services, mut reply) = (&self.0.services, pb::ListRefusalsReply::default());
            for (node, refusal) in services.refusals_of(&user).await.map_err(|error| damaged(&error))? {
                let mut row = pb::RefusedRequest::default();
                (row.account, row.unix_ms, row.reason) = (refusal.account, refusal.unix_ms, refusal.reason);
                (row.node, row.source) = (
                    super::node_name(&services.port.local(), node),
                    refusal.source.to_string(),
                );
                reply.refusals.push(row);
            }
            Ok(reply)
        };
        self.call(caller, "ListRefusals", run).await
    }
}

fn reply(check: CallCheck) -> pb::CallCheck {
    let mut reply = pb::CallCheck::default();
    reply.unix_ms = check.unix_ms;
    for call in check.calls {
        let mut row = pb::CheckedCall::default();
        (row.from, row.to, row.signalling, row.delay_ms) = (call.from, call.to, call.signalling, call.delay_ms);
        (row.audio_out, row.audio_back, row.keys) = (call.audio_out, call.audio_back, call.keys);
        reply.calls.push(row);
    }
    for server in check.servers {
        let mut row = pb::CheckedServer::default();
        (row.name, row.sound, row.queue, row.mailbox) = (server.name, server.sound, server.queue, server.mailbox);
        row.bridge = server.bridge;
        reply.servers.push(row);
    }
    for problem in check.problems {
        let mut row = pb::CheckProblem::default();
        (row.is_failure, row.cause, row.remedy) = (problem.is_failure, problem.cause, problem.remedy);
        row.quote = problem.quote;
        reply.problems.push(row);
    }
    reply
}
