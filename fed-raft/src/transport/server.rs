//! The listener for peers. It calls upward only through the generated [`Peer`] trait.

use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{LARGEST_MESSAGE, LARGEST_REPLIES};
use crate::protocol::proto::peer_server::{Peer, PeerServer};
use crate::security::Door;

/// Serves until `stop`, then ends gracefully.
pub(crate) async fn serve(service: impl Peer, door: Door, stop: CancellationToken) {
    let service = PeerServer::new(service)
        .max_decoding_message_size(LARGEST_MESSAGE)
        .max_encoding_message_size(LARGEST_REPLIES);
    let served = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(2)))
        .http2_keepalive_timeout(Some(Duration::from_secs(4)))
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        .max_concurrent_streams(1024)
        .http2_max_header_list_size(16 << 10)
        .add_service(service)
        .serve_with_incoming_shutdown(Box::pin(door.incoming()), stop.cancelled())
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the peer server stopped");
    }
}

/// What a caller is told when consensus has stopped here.
pub(crate) fn core_stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
