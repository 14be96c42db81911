//! The route table, from which the router and the OpenAPI document are built.

use std::sync::LazyLock;

use axum::routing::MethodFilter;
use prost_reflect::MethodDescriptor;

use crate::server::grpc::{DESCRIPTORS, PACKAGE};

/// Maps a path to an RPC. Path and query parameters set the request fields of the same name.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub(super) verb: Verb,
    pub(super) path: &'static str,
    /// Empty if the path names the RPC.
    pub(super) rpc: &'static str,
    /// The request field that the body sets; `None` for the whole request.
    pub(super) body: Option<&'static str>,
    /// The request field that `{id}` sets.
    pub(super) id: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    Put,
    Post,
    Delete,
}

impl Verb {
    pub(super) fn filter(self) -> MethodFilter {
        match self {
            Self::Get => MethodFilter::GET,
            Self::Put => MethodFilter::PUT,
            Self::Post => MethodFilter::POST,
            Self::Delete => MethodFilter::DELETE,
        }
    }
}

pub(crate) const fn route(verb: Verb, path: &'static str, rpc: &'static str) -> Route {
    Route {
        verb,
        path,
        rpc,
        body: None,
        id: "id",
    }
}

impl Route {
    const fn body(self, field: &'static str) -> Self {
        Self {
            body: Some(field),
            ..self
        }
    }

    pub(crate) const fn id(self, id: &'static str) -> Self {
        Self { id, ..self }
    }
}

pub(super) const ANY_RPC: Route = route(Verb::Post, "/v1/rpc/{rpc}", "");

#[rustfmt::skip]
pub(crate) const BASE: &[Route] = &[
    route(Verb::Get, "/v1/status", "Status"),
    route(Verb::Get, "/v1/nodes", "ListNodes"),
    route(Verb::Get, "/v1/nodes/{id}", "GetNode"),
    route(Verb::Get, "/v1/users", "ListUsers"),
    route(Verb::Get, "/v1/users/{id}", "GetUser"),
    route(Verb::Put, "/v1/users/{id}", "PutUser").body("user").id("user.id"),
    route(Verb::Delete, "/v1/users/{id}", "DeleteUser"),
    route(Verb::Get, "/v1/devices", "ListDevices"),
    route(Verb::Get, "/v1/devices/{id}", "GetDevice"),
    route(Verb::Put, "/v1/devices/{id}", "PutDevice").body("device").id("device.id"),
    route(Verb::Delete, "/v1/devices/{id}", "DeleteDevice"),
    route(Verb::Get, "/v1/settings", "ListSettings"),
    route(Verb::Get, "/v1/settings/{id}", "GetSetting"),
    route(Verb::Put, "/v1/settings/{id}", "PutSetting").id("key"),
    route(Verb::Delete, "/v1/settings/{id}", "DeleteSetting"),
    route(Verb::Get, "/v1/kinds", "ListKinds"),
    route(Verb::Get, "/v1/records/{kind}", "ListRecords"),
    route(Verb::Get, "/v1/records/{kind}/{id}", "GetRecord"),
    route(Verb::Put, "/v1/records/{kind}/{id}", "PutRecord").body("body"),
    route(Verb::Delete, "/v1/records/{kind}/{id}", "DeleteRecord"),
    route(Verb::Post, "/v1/batch", "WriteRecords"),
    route(Verb::Get, "/v1/where/{id}", "Where"),
    route(Verb::Get, "/v1/route", "Route"),
    route(Verb::Post, "/v1/sql", "Query"),
    route(Verb::Post, "/v1/bind", "Bind"),
    route(Verb::Post, "/v1/unbind", "Unbind"),
    route(Verb::Get, "/v1/warnings", "ListWarnings"),
    route(Verb::Get, "/v1/audit", "ListAudit"),
    route(Verb::Get, "/v1/events", "Events"),
    route(Verb::Get, "/v1/logs", "Logs"),
    route(Verb::Get, "/v1/watch", "Watch"),
];

pub(super) fn all() -> impl Iterator<Item = &'static Route> {
    crate::features::ALL.iter().flat_map(|feature| feature.routes)
}

/// The client RPCs that take a single request.
pub(super) static RPCS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
    let mut rpcs = Vec::new();
    for service in DESCRIPTORS
        .services()
        .filter(|service| service.package_name() == PACKAGE)
    {
        rpcs.extend(service.methods().filter(|rpc| !rpc.is_client_streaming()));
    }
    rpcs
});

pub(super) fn rpc(name: &str) -> Option<&'static MethodDescriptor> {
    RPCS.iter().find(|rpc| rpc.name() == name)
}
