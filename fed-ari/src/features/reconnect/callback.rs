//! Where a phone can be called back after its server has failed.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use fed_core::{
    features::floating::FloatingAddress,
    ids::{DeviceId, NodeId},
    records::{Binding, Record},
};

use crate::{
    call::{Context, Result, contacts},
    live::Next,
    sip,
};

const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

/// The dial string for the device's live registrations, or else for its last contact at `failed` if the phone answers
/// there. Empty if it cannot be reached.
pub(super) async fn dial_string(cx: &mut Context<'_>, device: &DeviceId, failed: NodeId) -> Result<String> {
    let (snapshot, here) = (cx.map(), cx.services.port.here());
    let (live, bindings) = (
        snapshot.view().live_bindings_of(device)?,
        snapshot.view().bindings_of(device)?,
    );
    let holder = |binding: &Record<Binding>| {
        let address = FloatingAddress::of_contact(binding.value.contact.as_str())?;
        cx.services.holders(address).first().copied()
    };
    let fixed = live.iter().filter(|binding| holder(binding).is_none());
    let mut nodes = Vec::from_iter((fixed.map(|binding| binding.value.node)).chain(bindings.iter().filter_map(holder)));
    cx.services.inherit(std::slice::from_ref(device)).await;
    nodes.sort_unstable();
    nodes.dedup();
    let (silent, mut legs) = (cx.router.still_silent(nodes.iter().copied()).await, Vec::new());
    let checked = |dial: &str| contacts(std::slice::from_ref(device), dial).into_values().next();
    for node in nodes.into_iter().filter(|node| !silent.contains(node)) {
        if node == here {
            let [registered] = cx.read([&format!("PJSIP_DIAL_CONTACTS({device},{device})")]).await?;
            legs.extend(checked(&registered));
        } else {
            legs.push(cx.router.device_leg(node, device).await?);
        }
    }
    let zone = |node| Result::Ok(snapshot.view().node(node)?.and_then(|node| node.value.zone));
    let is_same_site = zone(here)? == zone(failed)?;
    for last in bindings.iter().map(|binding| &binding.value) {
        // An INVITE that a NAT drops would block for half a minute, in which the phone may register elsewhere.
        if legs.is_empty()
            && last.node == failed
            && last.path.is_none()
            && let Some(address) = udp_address(last.contact.as_str())
            && (is_same_site || !is_private(address.ip()))
            && matches!(sip::answers(address, b"SIP/2.0 ", PROBE_TIMEOUT).await, Ok(true))
        {
            legs.extend(checked(&format!("PJSIP/{device}/{}", last.contact)));
            // For `fed-recall`, because the phone may park or transfer the call before it registers again.
            cx.set(&format!("FED_CONTACT_{device}"), &legs.concat()).await?;
        }
    }
    Ok(legs.join("&"))
}

/// Whether the party is a phone on a floating address.
pub(super) fn floats(cx: &Context<'_>, party: &Next) -> Result<bool> {
    let Next::Phone(device) = party else { return Ok(false) };
    let bindings = cx.map().view().bindings_of(device)?;
    Ok((bindings.iter()).any(|binding| FloatingAddress::of_contact(binding.value.contact.as_str()).is_some()))
}

/// At another site, such an address can be another phone's.
fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_private() || address.is_link_local(),
        IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
    }
}

/// `None` for a host name, and for a transport whose connection has died with the server.
fn udp_address(contact: &str) -> Option<SocketAddr> {
    let contact = contact.to_ascii_lowercase();
    let mut parts = contact.strip_prefix("sip:")?.rsplit('@').next()?.split(';');
    let host = parts.next()?;
    let is_udp = parts.all(|parameter| parameter.strip_prefix("transport=").is_none_or(|name| name == "udp"));
    let address = host.parse().or_else(|_| format!("{host}:5060").parse());
    address.ok().filter(|_| is_udp)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_contact_with_an_address_and_udp_is_probed() {
        for (contact, expected) in [
            ("sip:a@192.0.2.9", Some("192.0.2.9:5060")),
            (
                "sip:a;x@[2001:db8::1]:5070;ob;transport=UDP",
                Some("[2001:db8::1]:5070"),
            ),
            ("sip:a@192.0.2.9:5070;transport=TCP", None),
            ("sips:a@192.0.2.9", None),
            ("sip:a@phone.example", None),
        ] {
            assert_eq!(
                super::udp_address(contact).map(|found| found.to_string()).as_deref(),
                expected,
                "{contact}"
            );
        }
    }

    mod fuzz {
        #[test]
        fn a_damaged_contact_has_an_address_or_none() {
            let corpus = [b"sip:ann@[2001:db8::1]:5062;transport=udp".to_vec()];
            crate::fuzzing::fuzz("last contact", &corpus, &["@", ";", ":", "["], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                super::super::udp_address(&text).is_some()
            });
        }
    }
}
