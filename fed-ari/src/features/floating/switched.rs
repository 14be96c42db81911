//! Ties the contact of a phone that has switched to a floating address to that address.
//!
//! Only a new contact gets the name of its transport. Asterisk takes such a phone's REGISTER for a refresh and keeps the
//! old URI, so it would call the phone from its own address, and no heir would take the contact.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use fed_core::{features::floating::FloatingAddress, ids::DeviceId};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};

use super::dialogs::host_of;
use crate::{
    ami::Packet,
    client::{AriClient, AriError, Ended, Fields, alias},
    runtime::Services,
};

/// The event precedes the registrar's write.
const SETTLE: Duration = Duration::from_millis(250);

/// An authenticated request to a floating address, over UDP.
struct Request {
    address: IpAddr,
    source: SocketAddr,
    call_id: String,
}

/// At most one request for each device of the map.
#[derive(Default)]
struct Pending {
    requests: Mutex<BTreeMap<DeviceId, Request>>,
    arrived: Notify,
}

/// Parses a header like `IPV4/UDP/192.0.2.1/5060`.
fn udp_socket(header: &str) -> Option<SocketAddr> {
    let [_, "UDP", ip, port] = Vec::from_iter(header.split('/'))[..] else {
        return None;
    };
    Some(SocketAddr::new(ip.parse().ok()?, port.parse().ok()?))
}

/// The URI with the transport of `address`. `None` if it names one already, or cannot hold it.
fn tied(uri: &str, address: IpAddr) -> Option<String> {
    let mut parameters = uri.rsplit('@').next()?.split(';').map(str::to_ascii_lowercase);
    let has_transport = parameters
        .any(|one| one.starts_with("x-ast-txp=") || one.strip_prefix("transport=").is_some_and(|name| name != "udp"));
    let tied = format!("{uri};x-ast-txp={}", FloatingAddress::transport(address, "udp"));
    (!has_transport && !uri.contains('?') && FloatingAddress::of_contact(&alias(&tied)).is_some()).then_some(tied)
}

/// Takes each `SuccessfulAuth` event.
pub(in crate::features) fn note(services: &Services, event: &Packet) {
    let request = || {
        let address = udp_socket(event.get("LocalAddress"))?.ip();
        services.floating.current().holds(address).then_some(())?;
        let device = DeviceId::new(event.get("AccountID")).ok()?;
        let bindings = services.port.local().view().bindings_of(&device).ok()?;
        let mut own = bindings.iter().filter(|one| one.value.node == services.port.here());
        own.find_map(|one| tied(one.value.contact.as_str(), address))?;
        let request = Request {
            address,
            source: udp_socket(event.get("RemoteAddress"))?,
            call_id: event.get("SessionID").to_owned(),
        };
        Some((device, request))
    };
    if let Some((device, request)) = request() {
        let pending = services.state::<Pending>();
        pending.requests.lock().insert(device, request);
        pending.arrived.notify_one();
    }
}

pub(super) async fn follow(services: &Services) {
    let (Some(ari), pending) = (&services.ari, services.state::<Pending>()) else {
        return;
    };
    loop {
        pending.arrived.notified().await;
        let requests = std::mem::take(&mut *pending.requests.lock());
        sleep(SETTLE).await;
        for (device, request) in requests {
            if let Err(error) = tie(ari, &device, &request).await {
                tracing::warn!(%device, %error, "failed to tie a contact to its floating address");
            }
        }
    }
}

async fn tie(ari: &AriClient, device: &DeviceId, request: &Request) -> Result<(), AriError> {
    let (_turn, aor) = (ari.turn(device).await, device.as_str());
    let source = format!("sip:{}", request.source);
    for contact in ari.live_contacts_of(aor).await? {
        let is_senders =
            host_of(&contact.uri) == host_of(&source) || contact.call_id.as_ref() == Some(&request.call_id);
        if is_senders
            && let Some(Fields(mut fields)) = ari.contact_fields(aor, &contact.uri).await?
            && let Some((_, uri)) = fields.iter_mut().find(|(name, _)| name == "uri")
            && let Some(tied) = tied(uri, request.address)
            // The old contact goes first, because the device may be limited to one.
            && ari.run_out(aor, &contact.uri).await?
            && ari.clear_away(aor, &contact.uri).await? == Ended::Gone
        {
            uri.clone_from(&tied);
            ari.put_contact_back(aor, &tied, &Fields(fields)).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: [u8; 4] = [192, 0, 2, 10];

    #[test]
    fn only_a_udp_contact_without_a_transport_is_tied() {
        for uri in ["sip:a@192.0.2.9", "sip:a@192.0.2.9:5062;transport=UDP"] {
            let once = tied(uri, ADDRESS.into()).expect("it has no transport");
            assert_eq!(FloatingAddress::of_contact(&once), Some(ADDRESS.into()));
            assert_eq!(tied(&once, ADDRESS.into()), None);
        }
        let long = format!("sip:a@192.0.2.9;pn-prid={}", "x".repeat(220));
        for uri in ["sip:a@192.0.2.9;transport=TLS", "sip:a@192.0.2.9?X=y", &long] {
            assert_eq!(tied(uri, ADDRESS.into()), None, "{uri}");
        }
    }

    mod fuzz {
        use super::*;

        #[test]
        fn a_tied_contact_names_its_address() {
            let corpus = [b"IPV4/UDP/192.0.2.1/5060 sip:a@192.0.2.9;ob".to_vec()];
            crate::fuzzing::fuzz("switched phone", &corpus, &["/", ";", "@", "x-ast-txp="], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                let (header, uri) = text.split_once(' ').unwrap_or_default();
                let address = udp_socket(header).map_or(ADDRESS.into(), |socket| socket.ip());
                tied(uri, address)
                    .inspect(|tied| assert!(FloatingAddress::of_contact(tied).is_some(), "{tied}"))
                    .is_some()
            });
        }
    }
}
