//! The server and the client channel of the API.

use std::time::Duration;

use axum::http::Request;
use fed_raft::security::{Connector, Door};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Error, Server};
use tower::ServiceExt;

/// Concurrent calls on one connection.
const MAX_CALLS: u32 = 256;
/// Bytes of one call's headers.
const MAX_HEADERS: u32 = 16 << 10;
/// A connection is closed gracefully at this age, so that its client is verified again. Calls in progress get the same
/// time to finish.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// The idle time before a ping, and the time allowed for its reply. This also drops a client that has stopped reading.
const KEEPALIVE: Duration = Duration::from_secs(20);

/// Serves until `stop`, and allows each request `timeout`. The content type selects the protocol, because gRPC answers
/// any path with status 200.
pub fn serve(
    socket: Door,
    grpc: Option<Routes>,
    http: axum::Router,
    timeout: Duration,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), Error>> {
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
    Box::pin(async move {
        let served = Server::builder()
            .accept_http1(true)
            .max_concurrent_streams(MAX_CALLS)
            .concurrency_limit_per_connection(MAX_CALLS as usize)
            .load_shed(true)
            .http2_max_pending_accept_reset_streams(Some(64))
            .http2_max_header_list_size(MAX_HEADERS)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .max_connection_age(MAX_AGE)
            .max_connection_age_grace(MAX_AGE)
            .timeout(timeout)
            .serve_with_incoming_shutdown(dispatch, Box::pin(socket.incoming()), stop.cancelled_owned());
        served.await
    })
}

/// [`Endpoint::connect_with_connector`].
pub fn connect(endpoint: Endpoint, connector: Connector) -> BoxFuture<'static, Result<Channel, Error>> {
    Box::pin(async move { endpoint.connect_with_connector(connector).await })
}
