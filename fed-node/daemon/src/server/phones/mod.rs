//! The HTTPS service from which phones fetch their configuration. It listens only while a provisioning record exists.

mod account;
pub(crate) mod activity;
mod listener;
mod notify;
mod request;
mod resync;
mod template;
#[cfg(test)]
mod tests;
mod time_zone;

use std::sync::Arc;

use fed_ari::port::MapSnapshot;
use fed_ari::services::Services;
use fed_core::features::phone::Phone;
use fed_core::features::site::address_of;
use fed_core::ids::DeviceId;

pub(crate) use self::template::resync_event;

type Fault = Box<dyn std::error::Error + Send + Sync>;

/// Serves the phones until it is dropped.
pub(crate) async fn run(services: Arc<Services>) {
    let log = Arc::new(activity::ActivityLog::default());
    let served = Arc::clone(&log);
    let answer = move |_, mac: String| std::future::ready(Ok(served.of(&mac)));
    services.peers.handle(activity::ACTIVITY, answer);
    tokio::join!(listener::run(services.port.clone(), log), resync::run(&services));
}

/// A file as the phone would get it from where it is registered; by default that with its account.
pub(crate) fn file(
    snapshot: &MapSnapshot,
    (mac, phone): (&str, Phone),
    name: &str,
    last_source: Option<std::net::IpAddr>,
) -> Result<String, Fault> {
    let view = snapshot.view();
    let service = account::service(&view)?.ok_or("provisioning is off: see `fed-node provisioning add --help`")?;
    let name = match name {
        "" => template::account_file(&phone.vendor, mac),
        name => name.to_ascii_lowercase(),
    };
    let binding = view.live_bindings_of(&DeviceId::new(&phone.device)?)?.pop();
    let address = last_source.or_else(|| address_of(binding?.value.contact.as_str()));
    let account = account::Account::read(&view, &service, (mac, phone), address)?;
    let missing = || format!("a phone of {} has no file {name:?}", account.vendor).into();
    template::render(&account, &name, snapshot)?.ok_or_else(missing)
}
