//! The web console: static files, the manual, login and its own routes. Its pages, in `assets/`, are clients of the JSON API.

mod files;
mod manual;
mod policy;
mod queries;

use axum::extract::rejection::JsonRejection;
use axum::extract::{DefaultBodyLimit, State};
use axum::routing::post;
use axum::{Extension, Json, Router, middleware};
use fed_raft::security::Visit;
use serde::Deserialize;
use serde_json::{Value, json};

pub use self::manual::provide_manual;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

/// Adds the console to the API's routes, and applies the browser policy to both.
pub(super) fn attach(api: Router, service: ApiService) -> Router {
    let sessions = Router::new()
        .route("/console/login", post(log_in))
        .route("/console/logout", post(log_out))
        .layer(DefaultBodyLimit::max(1024))
        .route("/console/query/{name}", post(queries::handle))
        .with_state(service);
    api.merge(sessions)
        .merge(files::router())
        .merge(manual::router())
        .layer(middleware::from_fn(policy::enforce))
}

/// A login code, or the token of a session.
#[derive(Deserialize)]
struct Credential {
    secret: String,
}

type Body = Result<Json<Credential>, JsonRejection>;

fn secret(body: Body) -> ServiceResult<String> {
    body.map(|body| body.0.secret)
        .map_err(|_| ServiceError::invalid_argument(r#"send {"secret": "..."} as application/json"#))
}

async fn log_in(
    State(service): State<ApiService>,
    Extension(visit): Extension<Visit>,
    body: Body,
) -> ServiceResult<Json<Value>> {
    let (token, role) = service.log_in(&secret(body)?, visit.caller.address.ip()).await?;
    visit.make_known();
    let internal = fed_core::kinds::all().iter().filter(|kind| kind.internal);
    let internal: Vec<_> = internal.map(|kind| kind.name).collect();
    Ok(Json(
        json!({ "token": token, "role": role.name(), "internal_kinds": internal }),
    ))
}

async fn log_out(State(service): State<ApiService>, body: Body) -> ServiceResult<Json<Value>> {
    service.log_out(&secret(body)?);
    Ok(Json(json!({})))
}

/// The console's own routes take no other credentials, so a foreign page cannot use them with `security.plaintext`.
fn require_session(caller: &Caller) -> ServiceResult<()> {
    let refusal = || ServiceError::permission_denied("this route needs a console session");
    caller.session.map(drop).ok_or_else(refusal)
}
