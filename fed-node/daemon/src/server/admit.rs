//! Authenticates and authorizes a gRPC or HTTP request from its headers, before its body is read.

use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::http::{Extensions, HeaderMap};
use fed_core::ids::Revision;
use fed_raft::Consistency;
use fed_raft::security::Visit;

use crate::service::auth::request_id::RequestId;
use crate::service::error::not_read;
use crate::service::records::lookup::READ_WITHIN;
use crate::service::{ApiService, Caller, Credentials, ErrorKind, ServiceError, ServiceResult};

/// The newest revision that the client has seen at another node.
const AT_LEAST: &str = "fed-at-least";

/// Admits a request for the RPC at `path`.
pub(crate) async fn admit(
    service: &ApiService,
    path: &str,
    headers: &HeaderMap,
    extensions: &Extensions,
) -> ServiceResult<Caller> {
    let (node, visit) = (&service.0, extensions.get::<Visit>());
    let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let credentials = Credentials {
        authorization: header("authorization"),
        certificate: visit.and_then(|visit| visit.caller.certificate),
        source: visit.map_or(Ipv4Addr::UNSPECIFIED.into(), |visit| visit.caller.address.ip()),
    };
    let caller = node.door.authenticate(path, credentials).await;
    match (&caller, visit) {
        (Ok(_), Some(visit)) => visit.make_known(),
        (Err(error), Some(visit)) if error.kind == ErrorKind::Unauthenticated => visit.refused(),
        _ => {}
    }
    let mut caller = node.door.authorize(&caller?, path)?;
    if path.ends_with("/UploadSound") {
        caller.upload = Some(Arc::new(node.sounds.admit_upload()?));
    }
    if let Some(id) = header(fed_client::REQUEST_ID) {
        caller.request_id = Some(RequestId::parse(
            id,
            &caller.who,
            caller.authorized_for.unwrap_or(path),
        )?);
    }
    if let Some(seen) = header(AT_LEAST) {
        let malformed = |_| ServiceError::invalid_argument(format!("{AT_LEAST}: the revision must be a number"));
        let seen = Consistency::AtLeast(Revision(seen.parse().map_err(malformed)?));
        node.cluster
            .read(seen, READ_WITHIN)
            .await
            .map_err(|error| not_read(&error))?;
    }
    Ok(caller)
}
