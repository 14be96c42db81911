//! The listener for gRPC and HTTP clients, and its connection limits.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fed_node_base::address::Address;
use fed_node_cluster::transport;
use fed_raft::security::{self, Limits, Security};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use super::{grpc, http};
use crate::service::{ANSWER_WITHIN, ApiService};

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

/// Serves until `stop`.
pub(super) async fn run(socket: security::Door, grpc: Option<Routes>, http: axum::Router, stop: CancellationToken) {
    if let Err(error) = transport::serve(socket, grpc, http, ANSWER_WITHIN, stop).await {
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
