//! Service methods for users, devices, settings and bindings.

use fed_core::ids::{DeviceId, UserId};
use fed_node_base::records::settings_write;
use fed_proto::client as pb;
use futures::Stream;

use super::lookup::{after, found, page};
use super::{bind, pipeline, watch, write};
use crate::service::auth::rules;
use crate::service::{ApiService, Caller, Replies, ServiceError, ServiceResult};

impl ApiService {
    pub(crate) async fn get_user(&self, caller: &Caller, request: pb::GetRequest) -> ServiceResult<pb::UserRecord> {
        let run = async {
            let id: UserId = write::parse("user", &request.id)?;
            let record = self.read(request.consistency, false, |reader| reader.user(&id)).await?;
            found("user", &request.id, record)
        };
        self.call(caller, "GetUser", run).await
    }

    pub(crate) async fn list_users(
        &self,
        caller: &Caller,
        request: pb::ListRequest,
    ) -> ServiceResult<pb::ListUsersReply> {
        let run = async {
            let after = after("user", &request.after)?;
            let limit = page(request.limit);
            self.read_many(request.consistency, false, |reader| reader.users(after.as_ref(), limit))
                .await
        };
        self.call(caller, "ListUsers", run).await
    }

    pub(crate) async fn put_user(&self, caller: &Caller, request: pb::PutUserRequest) -> ServiceResult<pb::WriteReply> {
        let run = async { self.propose(caller, write::put_user(request)?).await };
        self.call(caller, "PutUser", run).await
    }

    pub(crate) async fn delete_user(
        &self,
        caller: &Caller,
        request: pb::DeleteRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async { self.propose(caller, write::delete_user(request)?).await };
        self.call(caller, "DeleteUser", run).await
    }

    pub(crate) async fn get_device(&self, caller: &Caller, request: pb::GetRequest) -> ServiceResult<pb::DeviceRecord> {
        let run = async {
            self.may_see(caller, request.with_credentials)?;
            let id: DeviceId = write::parse("device", &request.id)?;
            let record = self
                .read(request.consistency, request.with_credentials, |reader| {
                    reader.device(&id)
                })
                .await?;
            found("device", &request.id, record)
        };
        self.call(caller, "GetDevice", run).await
    }

    pub(crate) async fn list_devices(
        &self,
        caller: &Caller,
        request: pb::ListRequest,
    ) -> ServiceResult<pb::ListDevicesReply> {
        let run = async {
            self.may_see(caller, request.with_credentials)?;
            let after = after("device", &request.after)?;
            let user: Option<UserId> = if request.user.is_empty() {
                None
            } else {
                Some(write::parse("user", &request.user)?)
            };
            let limit = page(request.limit);
            let reply = self.read_many(request.consistency, request.with_credentials, |reader| match &user {
                Some(user) => reader.devices_of(user),
                None => reader.devices(after.as_ref(), limit),
            });
            reply.await
        };
        self.call(caller, "ListDevices", run).await
    }

    pub(crate) async fn put_device(
        &self,
        caller: &Caller,
        request: pb::PutDeviceRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async { self.propose(caller, write::put_device(request)?).await };
        self.call(caller, "PutDevice", run).await
    }

    pub(crate) async fn delete_device(
        &self,
        caller: &Caller,
        request: pb::DeleteRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async { self.propose(caller, write::delete_device(request)?).await };
        self.call(caller, "DeleteDevice", run).await
    }

    pub(crate) async fn write(
        &self,
        caller: &Caller,
        request: pb::WriteManyRequest,
    ) -> ServiceResult<pb::WriteManyReply> {
        let run = async { self.write_many(caller, request).await };
        self.call(caller, "Write", run).await
    }

    pub(crate) async fn pipeline<E: Into<ServiceError> + Send + 'static>(
        &self,
        caller: &Caller,
        request: impl Stream<Item = Result<pb::PipelineRequest, E>> + Send + Unpin + 'static,
    ) -> ServiceResult<Replies<pb::PipelineReply>> {
        let run = async { Ok(pipeline::start(self, request, caller.clone())) };
        self.stream(caller, "Pipeline", run).await
    }

    pub(crate) async fn r#where(&self, caller: &Caller, request: pb::GetRequest) -> ServiceResult<pb::WhereReply> {
        let run = async {
            write::name(&request.id)?;
            let reply = self
                .read(request.consistency, false, |reader| reader.whereabouts(&request.id))
                .await?;
            found("user, device or number", &request.id, reply)
        };
        self.call(caller, "Where", run).await
    }

    pub(crate) async fn route(&self, caller: &Caller, request: pb::RouteRequest) -> ServiceResult<pb::RouteReply> {
        let run = async { self.route_now(request).await };
        self.call(caller, "Route", run).await
    }

    pub(crate) async fn list_settings(
        &self,
        caller: &Caller,
        request: pb::ListRequest,
    ) -> ServiceResult<pb::ListSettingsReply> {
        let run = async { self.read(request.consistency, false, |reader| reader.settings()).await };
        self.call(caller, "ListSettings", run).await
    }

    pub(crate) async fn get_setting(
        &self,
        caller: &Caller,
        request: pb::GetRequest,
    ) -> ServiceResult<pb::SettingRecord> {
        let run = async {
            let record = self
                .read(request.consistency, false, |reader| reader.setting(&request.id))
                .await?;
            found("setting", &request.id, record)
        };
        self.call(caller, "GetSetting", run).await
    }

    pub(crate) async fn put_setting(
        &self,
        caller: &Caller,
        request: pb::PutSettingRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            caller.needs(rules::of_setting(&request.key), "changing this setting")?;
            self.propose(caller, settings_write::put_setting(request)?).await
        };
        self.call(caller, "PutSetting", run).await
    }

    pub(crate) async fn delete_setting(
        &self,
        caller: &Caller,
        request: pb::DeleteRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            caller.needs(rules::of_setting(&request.id), "changing this setting")?;
            self.propose(caller, settings_write::delete_setting(request)?).await
        };
        self.call(caller, "DeleteSetting", run).await
    }

    pub(crate) async fn watch(
        &self,
        caller: &Caller,
        request: pb::WatchRequest,
    ) -> ServiceResult<Replies<pb::WatchItem>> {
        let run = async {
            let after = request.after;
            if let Some(after) = after {
                self.has_reached(after).await?;
            }
            Ok(watch::start(&self.0, after, caller.clone()))
        };
        self.stream(caller, "Watch", run).await
    }

    pub(crate) async fn bind(&self, caller: &Caller, request: pb::BindRequest) -> ServiceResult<pb::BindReply> {
        let run = async { bind::bind(self, caller, request).await };
        self.call(caller, "Bind", run).await
    }

    pub(crate) async fn unbind(&self, caller: &Caller, request: pb::UnbindRequest) -> ServiceResult<pb::WriteReply> {
        let run = async { bind::unbind(self, caller, request).await };
        self.call(caller, "Unbind", run).await
    }
}
