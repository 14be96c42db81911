//! Why a floating address cannot work, as far as the map tells. `floating-address install` checks each host.

use std::net::{IpAddr, SocketAddr};

use super::FloatingAddress;
use crate::call::Objection;
use crate::edge::is_edge;
use crate::map::MapView;
use crate::records::Node;

pub(super) fn objection(record: &FloatingAddress, view: &MapView<'_>, id: &str) -> Objection {
    let Some(address) = FloatingAddress::address(id).filter(|address| is_usable(*address)) else {
        return Ok(Some("name it by a unicast IP address, such as 192.0.2.10".to_owned()));
    };
    let nodes = Vec::from_iter(view.nodes()?.into_iter().map(|node| node.value));
    if let Some(why) = nodes.iter().find_map(|node| is_own_address(node, address)) {
        return Ok(Some(why));
    }
    for name in &record.candidate {
        let why = match nodes.iter().find(|node| node.name == *name) {
            Some(node) => unfit(record, address, node),
            None => Some("does not exist".to_owned()),
        };
        if let Some(why) = why {
            return Ok(Some(format!("node {name} {why}")));
        }
    }
    let router_id = record.router_id_of(address);
    let clashes = |(other, theirs): &(IpAddr, FloatingAddress)| {
        *other != address
            && !(record.external || theirs.external)
            && other.is_ipv4() == address.is_ipv4()
            && theirs.router_id_of(*other) == router_id
            && theirs.candidate.iter().any(|name| record.candidate.contains(name))
    };
    let clash = FloatingAddress::all(view)?.into_iter().find(clashes);
    Ok(clash.map(|(other, _)| format!("{other} has the VRRP router id {router_id} too: set another with --router-id")))
}

fn is_usable(address: IpAddr) -> bool {
    let is_local = match address {
        IpAddr::V4(address) => address.is_broadcast() || address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !(is_local || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}

/// Other servers would take the next holder for this node.
fn is_own_address(node: &Node, address: IpAddr) -> Option<String> {
    let own = [
        ("sip", &node.sip_address),
        ("peer", &node.peer_address),
        ("client", &node.client_address),
    ];
    let is_it = |text: &str| text.parse::<SocketAddr>().is_ok_and(|own| own.ip() == address);
    let (key, _) = own.into_iter().find(|(_, text)| is_it(text))?;
    Some(format!(
        "it is the {key}.advertise of node {}: give that server another address of its own first",
        node.name
    ))
}

fn unfit(record: &FloatingAddress, address: IpAddr, node: &Node) -> Option<String> {
    let own = node.sip_address.parse::<SocketAddr>().ok();
    let port = node.sip_address.rsplit(':').next().and_then(|port| port.parse().ok());
    let why = if is_edge(node) {
        "is an edge node, which has only its own users".to_owned()
    } else if node.capabilities.iter().any(|name| name == "without_pjsip") {
        "has no PJSIP".to_owned()
    } else if port == Some(record.port) {
        format!(
            "has its own SIP on port {}, so Asterisk would answer phones from its own address: move its transports and \
             sip.advertise to another port, such as 5070",
            record.port
        )
    } else if own.is_none_or(|own| own.is_ipv4() != address.is_ipv4()) {
        format!(
            "needs an IP address of the same family in sip.advertise, and has {}",
            node.sip_address
        )
    } else {
        return None;
    };
    Some(why)
}
