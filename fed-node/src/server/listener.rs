//! The listener for gRPC and HTTP clients, and its connection limits.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use fed_raft::security::{self, Limits, Security};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;
use tower::ServiceExt;

use super::{grpc, http};
use crate::base::address::Address;
use crate::service::{ANSWER_WITHIN, ApiService};

/// Calls at once on one connection; a client waits with the next.
const MOST_CALLS: u32 = 256;
/// Most bytes of the headers of one call.
const LARGEST_HEADERS: u32 = 16 << 10;
/// A connection is ended gracefully after this time, so that a client takes another one and is looked at anew; what it has under
/// way then may take as long again.
const AGE: Duration = Duration::from_secs(24 * 3600);
/// Silence after which the other side is asked whether it is there, and how long it may take to answer: one that reads nothing
/// cannot, and is let go.
const SILENCE: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(20));

/// Why the API cannot be served.
#[derive(Debug, thiserror::Error)]
#[error("cannot serve clients on {address}: {source}; change client.listen or stop the process that uses it")]
pub struct ServeError {
    address: Address,
    source: std::io::Error,
}

/// Takes the address and serves in the background until `stop`. Returns the address really bound and the task.
///
/// # Errors
/// [`ServeError`] when the address cannot be had.
pub async fn serve(
    listen: &Address,
    service: ApiService,
    security: &Security,
    stop: CancellationToken,
) -> Result<(SocketAddr, tokio::task::JoinHandle<()>), ServeError> {
    let failed = |source| ServeError {
        address: listen.clone(),
        source,
    };
    let services = grpc::all_services(&service)
        .map_err(std::io::Error::other)
        .map_err(failed)?;
    let (bound, socket) = bind(listen, &service, security).await.map_err(failed)?;
    let router = http::api::router(service, services.clone());
    Ok((bound, tokio::spawn(run(socket, Some(services), router, stop))))
}

pub(super) async fn bind(
    listen: &Address,
    service: &ApiService,
    security: &Security,
) -> std::io::Result<(SocketAddr, security::Door)> {
    let address = listen.resolve_one().await?.to_string();
    let cluster = service.0.cluster.clone();
    let gone = Arc::new(move |node| cluster.was_removed(node));
    let socket = security::Door::open(&address, security, &[b"h2", b"http/1.1"], limits(), gone).await?;
    Ok((socket.local_addr()?, socket))
}

/// Serves until `stop`. The content type selects the protocol, because gRPC answers any path with status 200.
pub(super) async fn run(socket: security::Door, grpc: Option<Routes>, http: axum::Router, stop: CancellationToken) {
    let http = Routes::from(http).prepare();
    let dispatch = tower::service_fn(move |request: Request<Body>| {
        let content_type = request.headers().get("content-type");
        let is_grpc = content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
        grpc.as_ref()
            .filter(|_| is_grpc)
            .unwrap_or(&http)
            .clone()
            .oneshot(request)
    });
    let served = Server::builder()
        .accept_http1(true)
        .max_concurrent_streams(MOST_CALLS)
        .concurrency_limit_per_connection(MOST_CALLS as usize)
        .load_shed(true)
        .http2_max_pending_accept_reset_streams(Some(64))
        .http2_max_header_list_size(LARGEST_HEADERS)
        .http2_keepalive_interval(Some(SILENCE.0))
        .http2_keepalive_timeout(Some(SILENCE.1))
        .max_connection_age(AGE)
        .max_connection_age_grace(AGE)
        .timeout(ANSWER_WITHIN)
        .serve_with_incoming_shutdown(dispatch, Box::pin(socket.incoming()), stop.cancelled_owned());
    if let Err(error) = served.await {
        tracing::error!(%error, "the client API stopped");
    }
}

/// Time in which a connection has to make a call that is let in, and what it may send until then: HTTP/2's window, a MiB, can be full before the first call
/// is looked at, and there are headers. Each byte more is work for whoever asks for it without a token: with 16 MiB a few such clients held up the heartbeats.
const FIRST_CALL: Duration = Duration::from_secs(10);
const BEFORE_IT: usize = 3 << 19;

/// Clients show certificates that they made themselves: what one is good for is asked with each call, since it stands in the hash of its token, and the
/// gate makes a connection known whose call it lets in.
fn limits() -> Limits {
    Limits {
        strangers_per_network: 512,
        unknown_per_network: 256,
        stranger: Some((BEFORE_IT, FIRST_CALL)),
        self_signed: true,
        ..Limits::default()
    }
}
