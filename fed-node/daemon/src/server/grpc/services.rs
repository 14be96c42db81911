//! The list of gRPC services. The HTTP API serves the same list.

use std::sync::LazyLock;

use fed_proto::client as pb;
use prost_reflect::DescriptorPool;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tonic_reflection::server::{Builder, Error};

use super::health::Readiness;
use super::middleware::guard;
use crate::service::{ApiService, RULES};

/// Largest request: a full batch of changes with room to spare.
pub(crate) const LARGEST_REQUEST: usize = 8 << 20;
pub(crate) const PACKAGE: &str = "federated.client.v1";

pub(crate) static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(fed_proto::DESCRIPTORS).expect("the build validated the descriptors"));

/// The client API.
pub(crate) fn services(api: &ApiService) -> Routes {
    let federation = pb::federation_server::FederationServer::new(api.clone());
    let records = pb::records_server::RecordsServer::new(api.clone());
    let sounds = pb::sounds_server::SoundsServer::new(api.clone());
    Routes::new(guard(api, federation.max_decoding_message_size(LARGEST_REQUEST)))
        .add_service(guard(api, records.max_decoding_message_size(LARGEST_REQUEST)))
        .add_service(guard(api, sounds.max_decoding_message_size(LARGEST_REQUEST)))
        .add_service(guard(api, pb::batches_server::BatchesServer::new(api.clone())))
        .add_service(guard(api, pb::calls_server::CallsServer::new(api.clone())))
        .add_service(guard(api, pb::console_server::ConsoleServer::new(api.clone())))
        .add_service(guard(api, pb::operations_server::OperationsServer::new(api.clone())))
        .add_service(guard(api, pb::edge_server::EdgeServer::new(api.clone())))
        .add_service(guard(api, pb::placement_server::PlacementServer::new(api.clone())))
        .add_service(guard(api, pb::registrar_server::RegistrarServer::new(api.clone())))
        .add_service(guard(api, pb::sql_server::SqlServer::new(api.clone())))
        .add_service(guard(api, pb::storage_server::StorageServer::new(api.clone())))
        .add_service(guard(api, pb::voicemail_server::VoicemailServer::new(api.clone())))
        .add_service(guard(api, pb::rooms_server::RoomsServer::new(api.clone())))
        .add_service(guard(api, pb::recordings_server::RecordingsServer::new(api.clone())))
        .add_service(guard(api, pb::warnings_server::WarningsServer::new(api.clone())))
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
