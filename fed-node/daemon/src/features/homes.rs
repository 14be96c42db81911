//! Surveys this node's Asterisk for `fed-node adopt`.

use fed_core::kinds::Body;

use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature =
    Feature::new(&[HOMES]).with_routes(&[route(Verb::Post, "/v1/homes/survey", "SurveyHome")]);

api! {
    HOMES = homes_server::{Homes, HomesServer} {}
    SurveyHome: survey_home(pb::SurveyHomeRequest) -> pb::SurveyHomeReply, Admin, Unaudited;
}

impl ApiService {
    pub(crate) async fn survey_home(
        &self,
        caller: &Caller,
        request: pb::SurveyHomeRequest,
    ) -> ServiceResult<pb::SurveyHomeReply> {
        let run = async {
            let changes = match request.changes.as_str() {
                "" => Body::new(),
                json => serde_json::from_str(json)
                    .map_err(|_| BadRequest::field("the request", "changes", "must be a JSON object"))?,
            };
            let report = self.0.services.survey_home((!request.undo).then_some(changes)).await;
            let report = report.map_err(ServiceError::failed_precondition)?;
            let mut reply = pb::SurveyHomeReply::default();
            for number in report.numbers {
                let mut entry = pb::HomeEntry::default();
                (entry.number, entry.published) = (number.number, number.published);
                (entry.endpoint, entry.user, entry.roams) = (number.endpoint, number.user, number.roams);
                reply.numbers.push(entry);
            }
            for (endpoint, reason) in report.unadopted {
                let mut entry = pb::UnadoptedEndpoint::default();
                (entry.endpoint, entry.reason) = (endpoint, reason);
                reply.unadopted.push(entry);
            }
            for row in report.emergency {
                let mut entry = pb::HomeEmergencyNumber::default();
                [entry.number, entry.evidence, entry.way] = row;
                reply.emergency.push(entry);
            }
            (reply.questions, reply.trunks) = (report.questions, report.trunks);
            let body = report.home.map(|home| serde_json::json!(home).to_string());
            (reply.node, reply.body) = (report.node, body.unwrap_or_default());
            (reply.conflicts, reply.notes, reply.obstacles) = (report.conflicts, report.notes, report.obstacles);
            reply.pending = u32::try_from(report.pending).unwrap_or(u32::MAX);
            Ok(reply)
        };
        self.call(caller, "SurveyHome", run).await
    }
}
