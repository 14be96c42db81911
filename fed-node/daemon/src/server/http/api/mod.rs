//! The HTTP/JSON API. Each request is transcoded and passed to the gRPC services in this process, so both protocols
//! have the same operations, roles, limits and audit.

mod bounded;
mod handler;
mod invoke;
pub mod jobs;
mod json;
mod openapi;
pub(crate) mod routes;

use std::future::ready;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::routing::{get, on};
use axum::{Json, Router};
use tonic::service::Routes;

use crate::service::{ApiService, ServiceError};

const JSON_HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/json"),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
];

pub(crate) fn router(service: ApiService, grpc: Routes) -> Router {
    let api = handler::Api {
        service: service.clone(),
        grpc,
    };
    let mut router = jobs::router(service.clone());
    for route in routes::all().copied().chain([routes::ANY_RPC]) {
        let api = api.clone();
        router = router.route(
            route.path,
            on(route.verb.filter(), move |request: Request| api.handle(route, request)),
        );
    }
    let ok = || Json(serde_json::json!({"status": "ok"}));
    router
        .route("/healthz", get(move || ready(ok())))
        .route("/readyz", get(move || ready(service.readiness().map(|()| ok()))))
        .route(
            "/openapi.json",
            get(|| ready((JSON_HEADERS, openapi::DOCUMENT.as_str()))),
        )
        .fallback(|| {
            ready(ServiceError::not_found(
                "no such path; see /healthz, /readyz and /openapi.json",
            ))
        })
        .method_not_allowed_fallback(|| {
            let error = ServiceError::invalid_argument("this path does not support the method; see /openapi.json");
            ready((StatusCode::METHOD_NOT_ALLOWED, error))
        })
}
