//! `grpc.health.v1.Health`, which reports the same as `/readyz`.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use tokio_stream::wrappers::IntervalStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::PACKAGE;
use crate::service::{ApiService, RULES};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Readiness(pub(super) ApiService);

impl Readiness {
    fn of(&self, service: &str) -> ServingStatus {
        if !service.is_empty() && !RULES.iter().any(|(name, _)| service == format!("{PACKAGE}.{name}")) {
            return ServingStatus::ServiceUnknown;
        }
        self.0
            .readiness()
            .map_or(ServingStatus::NotServing, |()| ServingStatus::Serving)
    }
}

#[tonic::async_trait]
impl Health for Readiness {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        match self.of(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("unknown service")),
            status => Ok(Response::new(HealthCheckResponse { status: status.into() })),
        }
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (this, service, mut last) = (self.clone(), request.into_inner().service, None);
        let changes = IntervalStream::new(tokio::time::interval(POLL_INTERVAL)).filter_map(move |_| {
            let status = i32::from(this.of(&service));
            std::future::ready((last.replace(status) != Some(status)).then_some(Ok(HealthCheckResponse { status })))
        });
        Ok(Response::new(
            changes.take_until(self.0.0.stop.clone().cancelled_owned()).boxed(),
        ))
    }
}
