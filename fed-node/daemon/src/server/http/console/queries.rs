//! The reads that only the console needs. They are no part of the API, and are admitted like `ListRecords`.

use axum::Json;
use axum::extract::{Path, Request, State};
use fed_node_base::records::settings::{KNOWN, choices};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::server::admit::admit;
use crate::service::auth::rules::path_of;
use crate::service::{ApiService, ServiceError, ServiceResult};

/// More than the largest record.
const MAX_BYTES: usize = 32 << 10;

pub(super) async fn handle(
    State(service): State<ApiService>,
    Path(name): Path<String>,
    request: Request,
) -> ServiceResult<Json<Value>> {
    let (head, body) = request.into_parts();
    let caller = admit(&service, &path_of("ListRecords"), &head.headers, &head.extensions).await?;
    super::require_session(&caller)?;
    let body = axum::body::to_bytes(body, MAX_BYTES).await;
    let body = body.map_err(|_| ServiceError::invalid_argument("the request is too large"))?;
    let reply = match name.as_str() {
        "kinds" => service.describe_kinds(&caller, parse(&body)?).await,
        "choices" => Ok(setting_choices()),
        "search" => service.search(&caller, parse(&body)?).await,
        "problems" => service.find_problems(&caller, parse(&body)?).await,
        "spell" => service.spell(&caller, parse(&body)?).await,
        "flow" => service.call_flow(&caller, parse(&body)?).await,
        _ => Err(ServiceError::not_found("no such query")),
    };
    reply.map(Json)
}

/// The values of each setting that has a fixed set of them, by key.
fn setting_choices() -> Value {
    let all = KNOWN.iter().map(|known| (known.key, choices(known.key)));
    all.filter(|(_, values)| !values.is_empty()).collect()
}

/// The parser's own message could quote a secret.
fn parse<T: DeserializeOwned>(body: &[u8]) -> ServiceResult<T> {
    serde_json::from_slice(body).map_err(|_| ServiceError::invalid_argument("the request is not valid"))
}
