//! Service methods for status, logs and consistency checks.

use fed_core::map::MapView;
use fed_proto::client as pb;

use super::{audit, drift, history, node_info, perf, replicas, status};
use crate::service::error::damaged;
use crate::service::{ApiService, Caller, Replies, ServiceResult};

impl ApiService {
    pub(crate) async fn status(&self, caller: &Caller, _: pb::StatusRequest) -> ServiceResult<pb::StatusReply> {
        let run = async {
            let node = self.0.clone();
            let asked = async move { status::status(&node).await.map_err(|error| damaged(&error)) };
            self.0.asked.status.ask(asked).await
        };
        self.call(caller, "Status", run).await
    }

    pub(crate) async fn nodes(&self, caller: &Caller, _: pb::NodesRequest) -> ServiceResult<pb::NodesReply> {
        let run = async {
            let node = self.0.clone();
            let asked = async move { node_info::nodes(&node).await.map_err(|error| damaged(&error)) };
            self.0.asked.nodes.ask(asked).await
        };
        self.call(caller, "Nodes", run).await
    }

    pub(crate) async fn events(
        &self,
        caller: &Caller,
        request: pb::EventsRequest,
    ) -> ServiceResult<Replies<pb::Happening>> {
        let run = async { Ok(history::follow_happenings(&self.0, request)) };
        self.stream(caller, "Events", run).await
    }

    pub(crate) async fn logs(&self, caller: &Caller, request: pb::LogsRequest) -> ServiceResult<Replies<pb::LogLine>> {
        let run = async { history::follow_lines(&self.0, request) };
        self.stream(caller, "Logs", run).await
    }

    pub(crate) async fn perf(&self, caller: &Caller, request: pb::PerfRequest) -> ServiceResult<pb::PerfReply> {
        let run = async { perf::at(&self.0, request.node).await };
        self.call(caller, "Perf", run).await
    }

    pub(crate) async fn replicas(&self, caller: &Caller, _: pb::ReplicasRequest) -> ServiceResult<pb::ReplicasReply> {
        let run = async { replicas::all(&self.0).await };
        self.call(caller, "Replicas", run).await
    }

    pub(crate) async fn list_audit(
        &self,
        caller: &Caller,
        request: pb::ListAuditRequest,
    ) -> ServiceResult<pb::ListAuditReply> {
        let run = async {
            let (snapshot, freshness) = self.snapshot(request.consistency).await?;
            let listed = audit::list(&MapView::new(&snapshot), &request, freshness);
            listed.map_err(|error| damaged(&error))
        };
        self.call(caller, "ListAudit", run).await
    }

    pub(crate) async fn drift(&self, caller: &Caller, request: pb::DriftRequest) -> ServiceResult<pb::DriftReply> {
        let run = async { drift::at(&self.0, request.node).await };
        self.call(caller, "Drift", run).await
    }
}
