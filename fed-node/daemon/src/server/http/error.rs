//! The HTTP form of a service error.

use axum::Json;
use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::service::{ErrorKind, ServiceError};

/// The HTTP status, and the name of the gRPC code.
pub(super) fn status_of(kind: ErrorKind) -> (StatusCode, &'static str) {
    match kind {
        ErrorKind::InvalidArgument => (StatusCode::BAD_REQUEST, "INVALID_ARGUMENT"),
        ErrorKind::OutOfRange => (StatusCode::BAD_REQUEST, "OUT_OF_RANGE"),
        ErrorKind::Unauthenticated => (StatusCode::UNAUTHORIZED, "UNAUTHENTICATED"),
        ErrorKind::PermissionDenied => (StatusCode::FORBIDDEN, "PERMISSION_DENIED"),
        ErrorKind::NotFound => (StatusCode::NOT_FOUND, "NOT_FOUND"),
        ErrorKind::AlreadyExists => (StatusCode::CONFLICT, "ALREADY_EXISTS"),
        ErrorKind::Aborted => (StatusCode::CONFLICT, "ABORTED"),
        ErrorKind::FailedPrecondition => (StatusCode::CONFLICT, "FAILED_PRECONDITION"),
        ErrorKind::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, "RESOURCE_EXHAUSTED"),
        ErrorKind::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL"),
        ErrorKind::DataLoss => (StatusCode::INTERNAL_SERVER_ERROR, "DATA_LOSS"),
        ErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
        ErrorKind::DeadlineExceeded => (StatusCode::GATEWAY_TIMEOUT, "DEADLINE_EXCEEDED"),
    }
}

pub(super) fn body_of(error: &ServiceError) -> Value {
    let mut details =
        json!({"status": status_of(error.kind).1, "code": error.code.to_string(), "message": error.message});
    if let Some(index) = error.refused_change {
        details["refused_change"] = index.into();
    }
    json!({ "error": details })
}

impl IntoResponse for ServiceError {
    fn into_response(self) -> Response {
        let mut response = (status_of(self.kind).0, Json(body_of(&self))).into_response();
        if let Some(millis) = self.retry_after_ms {
            response.headers_mut().insert(RETRY_AFTER, millis.div_ceil(1000).into());
        }
        if self.kind == ErrorKind::Unauthenticated {
            response
                .headers_mut()
                .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}
