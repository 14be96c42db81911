//! The calls of the operations service: how the nodes are. Each works without a quorum.

use fed_proto::client as pb;
use fed_proto::client::operations_server::Operations;
use tonic::{Request, Response, Status};

use crate::service::ApiService;
use crate::service::cluster::ready;
use crate::service::diagnostics::{history, node_info, perf, replicas};
use crate::service::error::damaged;

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Operations for ApiService {
    type EventsStream = history::Stream<pb::Happening>;
    type LogsStream = history::Stream<pb::LogLine>;

    async fn nodes(&self, _: Request<pb::NodesRequest>) -> Answer<pb::NodesReply> {
        let node = self.0.clone();
        let asked = async move { node_info::nodes(&node).await.map_err(|error| damaged(&error)) };
        self.0.asked.nodes.ask(asked).await.map(Response::new)
    }

    async fn events(&self, request: Request<pb::EventsRequest>) -> Answer<Self::EventsStream> {
        Ok(Response::new(history::follow_happenings(&self.0, request.into_inner())))
    }

    async fn logs(&self, request: Request<pb::LogsRequest>) -> Answer<Self::LogsStream> {
        history::follow_lines(&self.0, request.into_inner()).map(Response::new)
    }

    async fn perf(&self, request: Request<pb::PerfRequest>) -> Answer<pb::PerfReply> {
        perf::at(&self.0, request.into_inner().node).await.map(Response::new)
    }

    async fn ready(&self, request: Request<pb::ReadyRequest>) -> Answer<pb::ReadyReply> {
        ready::everywhere(&self.0, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn replicas(&self, _: Request<pb::ReplicasRequest>) -> Answer<pb::ReplicasReply> {
        replicas::all(&self.0).await.map(Response::new)
    }
}
