//! The services for the map, the cluster and the node itself. A record kind or an SQL table may need a higher role.

use fed_proto::client as pb;
use tonic::Streaming;

use super::Feature;
use super::api::api;
use crate::server::grpc::LARGEST_REQUEST;
use crate::server::http::api::routes;

pub(super) const FEATURE: Feature = Feature::new(&[
    FEDERATION,
    BATCHES,
    OPERATIONS,
    CONSOLE,
    PLACEMENT,
    EDGE,
    REGISTRAR,
    REGISTRAR_ACCESS,
    RECORDS,
    SQL,
    WARNINGS,
])
.with_routes(routes::BASE);

api! {
    FEDERATION = federation_server::{Federation, FederationServer} limit LARGEST_REQUEST { WatchStream = pb::WatchItem, PipelineStream = pb::PipelineReply, BackupStream = pb::BackupPart }
    Status: status(pb::StatusRequest) -> pb::StatusReply, Reader, Unaudited;
    GetUser: get_user(pb::GetRequest) -> pb::UserRecord, Reader, Unaudited;
    ListUsers: list_users(pb::ListRequest) -> pb::ListUsersReply, Reader, Unaudited;
    PutUser: put_user(pb::PutUserRequest) -> pb::WriteReply, Operator, Audited;
    DeleteUser: delete_user(pb::DeleteRequest) -> pb::WriteReply, Operator, Audited;
    GetDevice: get_device(pb::GetRequest) -> pb::DeviceRecord, Reader, Unaudited;
    ListDevices: list_devices(pb::ListRequest) -> pb::ListDevicesReply, Reader, Unaudited;
    PutDevice: put_device(pb::PutDeviceRequest) -> pb::WriteReply, Operator, Audited;
    DeleteDevice: delete_device(pb::DeleteRequest) -> pb::WriteReply, Operator, Audited;
    Write: write(pb::WriteManyRequest) -> pb::WriteManyReply, Operator, Audited;
    // Its reads; each change in it needs what the single call would.
    Pipeline: pipeline(Streaming<pb::PipelineRequest>) -> Self::PipelineStream, Reader, Audited;
    Where: r#where(pb::GetRequest) -> pb::WhereReply, Reader, Unaudited;
    Route: route(pb::RouteRequest) -> pb::RouteReply, Reader, Unaudited;
    ListNodes: list_nodes(pb::ListRequest) -> pb::ListNodesReply, Reader, Unaudited;
    GetNode: get_node(pb::GetRequest) -> pb::NodeRecord, Reader, Unaudited;
    RemoveNode: remove_node(pb::RemoveNodeRequest) -> pb::WriteReply, Admin, Audited;
    PlanMembers: plan_members(pb::PlanMembersRequest) -> pb::MembersPlan, Operator, Unaudited;
    ApplyPlan: apply_plan(pb::ApplyPlanRequest) -> pb::WriteReply, Admin, Audited;
    // Whoever joins has the map with every digest in it.
    CreateJoinToken: create_join_token(pb::CreateJoinTokenRequest) -> pb::CreateJoinTokenReply, Admin, Audited;
    TransferLeadership: transfer_leadership(pb::TransferLeadershipRequest) -> pb::TransferLeadershipReply, Admin, Audited;
    // The digests and the key that opens them are in it.
    Backup: backup(pb::BackupRequest) -> Self::BackupStream, Admin, Audited;
    ListSettings: list_settings(pb::ListRequest) -> pb::ListSettingsReply, Reader, Unaudited;
    GetSetting: get_setting(pb::GetRequest) -> pb::SettingRecord, Reader, Unaudited;
    PutSetting: put_setting(pb::PutSettingRequest) -> pb::WriteReply, Operator, Audited;
    DeleteSetting: delete_setting(pb::DeleteRequest) -> pb::WriteReply, Operator, Audited;
    Watch: watch(pb::WatchRequest) -> Self::WatchStream, Reader, Unaudited;
    Bind: bind(pb::BindRequest) -> pb::BindReply, Registrar, Audited;
    Unbind: unbind(pb::UnbindRequest) -> pb::WriteReply, Registrar, Audited;
    CreateToken: create_token(pb::CreateTokenRequest) -> pb::CreateTokenReply, Admin, Audited;
    ListTokens: list_tokens(pb::ListRequest) -> pb::ListTokensReply, Admin, Audited;
    RevokeToken: revoke_token(pb::GetRequest) -> pb::WriteReply, Admin, Audited;
    ListAudit: list_audit(pb::ListAuditRequest) -> pb::ListAuditReply, Operator, Unaudited;
    Drift: drift(pb::DriftRequest) -> pb::DriftReply, Operator, Unaudited;
}

api! {
    BATCHES = batches_server::{Batches, BatchesServer} {}
    CheckBatches: check_batches(Streaming<pb::WriteRecordsRequest>) -> pb::CheckBatchesReply, Operator, Unaudited;
}

api! {
    OPERATIONS = operations_server::{Operations, OperationsServer} { EventsStream = pb::Happening, LogsStream = pb::LogLine }
    Nodes: nodes(pb::NodesRequest) -> pb::NodesReply, Reader, Unaudited;
    Events: events(pb::EventsRequest) -> Self::EventsStream, Reader, Unaudited;
    // Names of objects and people, and what somebody else tried.
    Logs: logs(pb::LogsRequest) -> Self::LogsStream, Operator, Unaudited;
    // They cost the disks something.
    Perf: perf(pb::PerfRequest) -> pb::PerfReply, Operator, Unaudited;
    Ready: ready(pb::ReadyRequest) -> pb::ReadyReply, Reader, Unaudited;
    Replicas: replicas(pb::ReplicasRequest) -> pb::ReplicasReply, Operator, Unaudited;
}

api! {
    CONSOLE = console_server::{Console, ConsoleServer} {}
    CreateLogin: create_login(pb::CreateLoginRequest) -> pb::CreateLoginReply, Reader, Unaudited;
    SearchUsers: search_users(pb::SearchUsersRequest) -> pb::SearchUsersReply, Reader, Unaudited;
}

api! {
    PLACEMENT = placement_server::{Placement, PlacementServer} {}
    SetNodeState: set_node_state(pb::SetNodeStateRequest) -> pb::WriteReply, Operator, Audited;
    ListPhones: list_phones(pb::ListPhonesRequest) -> pb::ListPhonesReply, Reader, Unaudited;
    GetCapacity: get_capacity(pb::GetCapacityRequest) -> pb::GetCapacityReply, Reader, Unaudited;
}

api! {
    EDGE = edge_server::{Edge, EdgeServer} { AttachStream = pb::EdgeFrame }
    Attach: attach(Streaming<pb::EdgeFrame>) -> Self::AttachStream, Node, Audited;
}

api! {
    REGISTRAR = registrar_server::{Registrar, RegistrarServer} {}
    CheckDigest: check_digest(pb::CheckDigestRequest) -> pb::CheckDigestReply, Registrar, Audited;
    RouteInvite: route_invite(pb::RouteInviteRequest) -> pb::RouteInviteReply, Registrar, Audited;
    SyncBindings: sync_bindings(pb::SyncBindingsRequest) -> pb::SyncBindingsReply, Registrar, Audited;
}

api! {
    REGISTRAR_ACCESS = registrar_access_server::{RegistrarAccess, RegistrarAccessServer} {}
    CheckSource: check_source(pb::CheckSourceRequest) -> pb::CheckSourceReply, Registrar, Audited;
}

api! {
    RECORDS = records_server::{Records, RecordsServer} limit LARGEST_REQUEST {}
    ListKinds: list_kinds(pb::ListKindsRequest) -> pb::ListKindsReply, Reader, Unaudited;
    GetRecord: get_record(pb::GetRecordRequest) -> pb::Record, Reader, Unaudited;
    ListRecords: list_records(pb::ListRecordsRequest) -> pb::ListRecordsReply, Reader, Unaudited;
    PutRecord: put_record(pb::PutRecordRequest) -> pb::WriteReply, Operator, Audited;
    DeleteRecord: delete_record(pb::DeleteRecordRequest) -> pb::WriteReply, Operator, Audited;
    WriteRecords: write_records(pb::WriteRecordsRequest) -> pb::WriteManyReply, Operator, Audited;
}

api! {
    SQL = sql_server::{Sql, SqlServer} {}
    Query: query(pb::SqlRequest) -> pb::SqlReply, Reader, Unaudited;
}

api! {
    WARNINGS = warnings_server::{Warnings, WarningsServer} {}
    ListWarnings: list_warnings(pb::ListWarningsRequest) -> pb::ListWarningsReply, Reader, Unaudited;
}
