//! The HTTPS service from which phones fetch their configuration. It listens only while a provisioning record exists.

mod account;
mod listener;
mod notify;
mod request;
mod resync;
mod template;
#[cfg(test)]
mod tests;
mod time_zone;

use std::sync::Arc;

use fed_ari::services::Services;

type Fault = Box<dyn std::error::Error + Send + Sync>;

/// Serves the phones until it is dropped.
pub(crate) async fn run(services: Arc<Services>) {
    tokio::join!(listener::run(services.port.clone()), resync::run(&services));
}
