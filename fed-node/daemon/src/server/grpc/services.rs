//! Mounts the gRPC services of all features. The HTTP API serves the same ones.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tonic_reflection::server::{Builder, Error};

use super::health::Readiness;
use super::middleware::guard;
use crate::features::apis;
use crate::service::{ApiService, RULES};

/// Largest request: a full batch of changes with room to spare.
pub(crate) const LARGEST_REQUEST: usize = 8 << 20;
pub(crate) const PACKAGE: &str = "federated.client.v1";

pub(crate) static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(fed_proto::DESCRIPTORS).expect("the build validated the descriptors"));

/// The client API.
pub(crate) fn services(api: &ApiService) -> Routes {
    apis()
        .fold(Routes::default(), |routes, service| (service.mount)(routes, api))
        .prepare()
}

/// The client API with the standard health and reflection services.
pub(crate) fn all_services(api: &ApiService) -> Result<Routes, Error> {
    let reflection = || {
        let builder = Builder::configure()
            .register_encoded_file_descriptor_set(fed_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .with_service_name("grpc.health.v1.Health");
        // The descriptors include the peer protocol, which this port does not serve.
        RULES.iter().fold(builder, |builder, (name, _)| {
            builder.with_service_name(format!("{PACKAGE}.{name}"))
        })
    };
    Ok(services(api)
        .add_service(HealthServer::new(Readiness(api.clone())))
        .add_service(guard(api, reflection().build_v1()?))
        .add_service(guard(api, reflection().build_v1alpha()?))
        .prepare())
}
