//! What browsers may do with this listener: the content security policy, and the refusal of cross-origin requests.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::service::ServiceError;

/// Requiring trusted types without allowing a policy makes `innerHTML` and its like throw.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    media-src data: blob:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
    trusted-types 'none'";

const HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", CSP),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(super) async fn enforce(request: Request, next: Next) -> Response {
    // A login link may be followed from another site, such as webmail.
    let mut response = if request.uri().path() != "/" && is_cross_origin(request.headers()) {
        ServiceError::permission_denied("cross-origin requests are not allowed").into_response()
    } else {
        next.run(request).await
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Prefers `Sec-Fetch-Site`, which stays valid behind a proxy that rewrites `Host`. Only browsers send these headers.
fn is_cross_origin(headers: &HeaderMap) -> bool {
    let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    match (header("sec-fetch-site"), header("origin")) {
        (Some(site), _) => !matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => origin
            .split_once("://")
            .is_none_or(|(_, host)| Some(host) != header("host")),
        (None, None) => false,
    }
}
