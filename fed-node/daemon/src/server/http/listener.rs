//! The listener at `http.listen`, for clients that cannot easily trust the federation's CA, such as a local browser.

use fed_node_base::address::Address;
use fed_raft::security::Security;
use tokio::task::JoinSet;

use super::{api, console};
use crate::server::{grpc, listener};
use crate::service::ApiService;

/// Serves until the node stops: plain HTTP on loopback, HTTPS elsewhere. A port that is taken, perhaps by another node
/// on this host, does not keep the node from starting.
pub(crate) async fn serve(listen: &Address, service: &ApiService, security: &Security, tasks: &mut JoinSet<()>) {
    let (scheme, security) = match listen.is_loopback() {
        true => ("http", &Security::Plaintext),
        false => ("https", security),
    };
    let router = api::router(service.clone(), grpc::services(service));
    let router = console::attach(router, service.clone());
    match listener::bind(listen, service, security).await {
        Ok((address, socket)) => {
            let url = service.0.http_url.get_or_init(|| format!("{scheme}://{address}"));
            tracing::info!(%url, "listening for HTTP");
            tasks.spawn(listener::run(socket, None, router, service.0.stop.clone()));
        }
        Err(error) => {
            tracing::warn!(address = %listen, %error, "cannot listen for HTTP: change http.listen or stop the process that uses it");
        }
    }
}
