//! The generated gRPC traits, implemented by forwarding each RPC to the service method of the same name.

use fed_proto::client as pb;
use fed_proto::client::batches_server::Batches;
use fed_proto::client::calls_server::Calls;
use fed_proto::client::console_server::Console;
use fed_proto::client::edge_server::Edge;
use fed_proto::client::federation_server::Federation;
use fed_proto::client::operations_server::Operations;
use fed_proto::client::placement_server::Placement;
use fed_proto::client::recordings_server::Recordings;
use fed_proto::client::records_server::Records;
use fed_proto::client::registrar_server::Registrar;
use fed_proto::client::rooms_server::Rooms;
use fed_proto::client::sounds_server::Sounds;
use fed_proto::client::sql_server::Sql;
use fed_proto::client::storage_server::Storage;
use fed_proto::client::voicemail_server::Voicemail;
use fed_proto::client::warnings_server::Warnings;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::convert::IntoReply;
use crate::service::{ApiService, Caller};

macro_rules! rpcs {
    (
        $service:ident { $($stream:ident = $item:ty),* }
        $($method:ident($request:ty) -> $reply:ty;)*
    ) => {
        #[tonic::async_trait]
        impl $service for ApiService {
            $(type $stream = ReceiverStream<Result<$item, Status>>;)*

            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$reply>, Status> {
                let (_, mut extensions, request) = request.into_parts();
                let caller = extensions.remove::<Caller>();
                let caller = caller.ok_or_else(|| Status::permission_denied("the request was not authenticated"))?;
                let reply = ApiService::$method(self, &caller, request).await?;
                Ok(Response::new(reply.into_reply()))
            })*
        }
    };
}

rpcs! {
    Federation { WatchStream = pb::WatchItem, PipelineStream = pb::PipelineReply, BackupStream = pb::BackupPart }
    status(pb::StatusRequest) -> pb::StatusReply;
    get_user(pb::GetRequest) -> pb::UserRecord;
    list_users(pb::ListRequest) -> pb::ListUsersReply;
    put_user(pb::PutUserRequest) -> pb::WriteReply;
    delete_user(pb::DeleteRequest) -> pb::WriteReply;
    get_device(pb::GetRequest) -> pb::DeviceRecord;
    list_devices(pb::ListRequest) -> pb::ListDevicesReply;
    put_device(pb::PutDeviceRequest) -> pb::WriteReply;
    delete_device(pb::DeleteRequest) -> pb::WriteReply;
    write(pb::WriteManyRequest) -> pb::WriteManyReply;
    pipeline(Streaming<pb::PipelineRequest>) -> Self::PipelineStream;
    r#where(pb::GetRequest) -> pb::WhereReply;
    route(pb::RouteRequest) -> pb::RouteReply;
    list_nodes(pb::ListRequest) -> pb::ListNodesReply;
    get_node(pb::GetRequest) -> pb::NodeRecord;
    remove_node(pb::RemoveNodeRequest) -> pb::WriteReply;
    plan_members(pb::PlanMembersRequest) -> pb::MembersPlan;
    apply_plan(pb::ApplyPlanRequest) -> pb::WriteReply;
    create_join_token(pb::CreateJoinTokenRequest) -> pb::CreateJoinTokenReply;
    transfer_leadership(pb::TransferLeadershipRequest) -> pb::TransferLeadershipReply;
    backup(pb::BackupRequest) -> Self::BackupStream;
    list_settings(pb::ListRequest) -> pb::ListSettingsReply;
    get_setting(pb::GetRequest) -> pb::SettingRecord;
    put_setting(pb::PutSettingRequest) -> pb::WriteReply;
    delete_setting(pb::DeleteRequest) -> pb::WriteReply;
    watch(pb::WatchRequest) -> Self::WatchStream;
    bind(pb::BindRequest) -> pb::BindReply;
    unbind(pb::UnbindRequest) -> pb::WriteReply;
    create_token(pb::CreateTokenRequest) -> pb::CreateTokenReply;
    list_tokens(pb::ListRequest) -> pb::ListTokensReply;
    revoke_token(pb::GetRequest) -> pb::WriteReply;
    list_audit(pb::ListAuditRequest) -> pb::ListAuditReply;
    drift(pb::DriftRequest) -> pb::DriftReply;
}

rpcs! {
    Batches {}
    check_batches(Streaming<pb::WriteRecordsRequest>) -> pb::CheckBatchesReply;
}

rpcs! {
    Calls {}
    originate(pb::OriginateRequest) -> pb::OriginateReply;
    hangup(pb::HangupRequest) -> pb::HangupReply;
}

rpcs! {
    Operations { EventsStream = pb::Happening, LogsStream = pb::LogLine }
    nodes(pb::NodesRequest) -> pb::NodesReply;
    events(pb::EventsRequest) -> Self::EventsStream;
    logs(pb::LogsRequest) -> Self::LogsStream;
    perf(pb::PerfRequest) -> pb::PerfReply;
    ready(pb::ReadyRequest) -> pb::ReadyReply;
    replicas(pb::ReplicasRequest) -> pb::ReplicasReply;
}

rpcs! {
    Console {}
    create_login(pb::CreateLoginRequest) -> pb::CreateLoginReply;
    search_users(pb::SearchUsersRequest) -> pb::SearchUsersReply;
}

rpcs! {
    Placement {}
    set_node_state(pb::SetNodeStateRequest) -> pb::WriteReply;
    list_phones(pb::ListPhonesRequest) -> pb::ListPhonesReply;
    get_capacity(pb::GetCapacityRequest) -> pb::GetCapacityReply;
}

rpcs! {
    Edge { AttachStream = pb::EdgeFrame }
    attach(Streaming<pb::EdgeFrame>) -> Self::AttachStream;
}

rpcs! {
    Registrar {}
    check_digest(pb::CheckDigestRequest) -> pb::CheckDigestReply;
    route_invite(pb::RouteInviteRequest) -> pb::RouteInviteReply;
    sync_bindings(pb::SyncBindingsRequest) -> pb::SyncBindingsReply;
}

rpcs! {
    Records {}
    list_kinds(pb::ListKindsRequest) -> pb::ListKindsReply;
    get_record(pb::GetRecordRequest) -> pb::Record;
    list_records(pb::ListRecordsRequest) -> pb::ListRecordsReply;
    put_record(pb::PutRecordRequest) -> pb::WriteReply;
    delete_record(pb::DeleteRecordRequest) -> pb::WriteReply;
    write_records(pb::WriteRecordsRequest) -> pb::WriteManyReply;
}

rpcs! {
    Sounds {}
    upload_sound(pb::UploadSoundRequest) -> pb::UploadSoundReply;
    download_sound(pb::DownloadSoundRequest) -> pb::DownloadSoundReply;
}

rpcs! {
    Sql {}
    query(pb::SqlRequest) -> pb::SqlReply;
}

rpcs! {
    Storage {}
    get_voicemail_copies(pb::GetVoicemailCopiesRequest) -> pb::VoicemailCopies;
}

rpcs! {
    Voicemail {}
    list_messages(pb::ListMessagesRequest) -> pb::ListMessagesReply;
    get_audio(pb::GetAudioRequest) -> pb::GetAudioReply;
}

rpcs! {
    Rooms {}
    control_room(pb::ControlRoomRequest) -> pb::ControlRoomReply;
}

rpcs! {
    Recordings {}
    get_recording(pb::GetRecordingRequest) -> pb::GetRecordingReply;
    delete_recording(pb::DeleteRecordingRequest) -> pb::DeleteRecordingReply;
}

rpcs! {
    Warnings {}
    list_warnings(pb::ListWarningsRequest) -> pb::ListWarningsReply;
}
