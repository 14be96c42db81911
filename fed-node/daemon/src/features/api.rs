//! Declares a gRPC service once: its RPCs, their roles and auditing, and the service methods that answer them.

use fed_core::records::Role;
use tonic::service::Routes;

use crate::service::ApiService;

/// One gRPC service. The HTTP API serves it too.
pub(crate) struct Api {
    pub(crate) name: &'static str,
    /// Each RPC with the least role that may call it.
    pub(crate) roles: &'static [(&'static str, Role)],
    /// In the same order.
    pub(crate) denials: &'static [Denial],
    pub(crate) mount: fn(Routes, &ApiService) -> Routes,
}

/// Whether the audit log notes a denied call: for those that change something or disclose much.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denial {
    Audited,
    Unaudited,
}

/// Defines the [`Api`] `NAME`, and implements the generated trait by forwarding each RPC to the method of
/// [`ApiService`] with its name. An RPC without a role does not compile.
macro_rules! api {
    (
        $name:ident = $module:ident::{$service:ident, $server:ident} $(limit $limit:ident)?
        { $($stream:ident = $item:ty),* }
        $($rpc:ident: $method:ident($request:ty) -> $reply:ty, $role:ident, $denial:ident;)*
    ) => {
        const $name: $crate::features::api::Api = $crate::features::api::Api {
            name: stringify!($service),
            roles: &[$((stringify!($rpc), fed_core::records::Role::$role)),*],
            denials: &[$($crate::features::api::Denial::$denial),*],
            mount: |routes, api| {
                let server = pb::$module::$server::new(api.clone())$(.max_decoding_message_size($limit))?;
                routes.add_service($crate::server::grpc::guard(api, server))
            },
        };

        #[tonic::async_trait]
        impl pb::$module::$service for $crate::service::ApiService {
            $(type $stream = tokio_stream::wrappers::ReceiverStream<Result<$item, tonic::Status>>;)*

            $(async fn $method(
                &self,
                request: tonic::Request<$request>,
            ) -> Result<tonic::Response<$reply>, tonic::Status> {
                let (_, mut extensions, request) = request.into_parts();
                let unauthenticated = || tonic::Status::permission_denied("the request was not authenticated");
                let caller = extensions.remove::<$crate::service::Caller>().ok_or_else(unauthenticated)?;
                let reply = $crate::service::ApiService::$method(self, &caller, request).await?;
                Ok(tonic::Response::new($crate::server::grpc::IntoReply::into_reply(reply)))
            })*
        }
    };
}
pub(super) use api;
