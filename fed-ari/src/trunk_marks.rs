//! How a server tells the federation's requests from those of the administrator's own trunk to the same node.
//!
//! See "Beside the administrator's trunks" in `docs/internals/routing-design.md`.

use std::net::{IpAddr, SocketAddr};

use fed_core::{ids::NodeId, records::Node};

/// The capability of a node whose trunks put its mark into their requests.
pub const SENDS: &str = "sends_trunk_mark";

/// The capability of a node whose Asterisk looks at headers before addresses and user names. It also begins each
/// resolved address.
pub const READS: &str = "reads_trunk_mark";

/// The capability that records an address of a node that advertises a host name. An ACL cannot hold a name.
pub(crate) fn resolved(node: NodeId, address: IpAddr) -> String {
    format!("{READS}:{node}={address}")
}

/// The addresses of `node` among these capabilities.
pub(crate) fn recorded(capabilities: &[String], node: NodeId) -> Vec<IpAddr> {
    let prefix = format!("{READS}:{node}=");
    let addresses = capabilities.iter().filter_map(|name| name.strip_prefix(&prefix));
    addresses.filter_map(|address| address.parse().ok()).collect()
}

/// The addresses from which a node with the capabilities `own` accepts the mark of `peer`. `None` if it identifies that
/// peer by address alone.
pub(crate) fn sources(own: &[String], peer: &Node) -> Option<Vec<IpAddr>> {
    let sends = peer.capabilities.iter().any(|name| name == SENDS);
    let addresses = match peer.sip_address.parse::<SocketAddr>() {
        Ok(address) => vec![address.ip()],
        Err(_) => recorded(own, peer.id),
    };
    (sends && own.iter().any(|name| name == READS) && !addresses.is_empty()).then_some(addresses)
}

#[cfg(test)]
pub(crate) mod testing {
    use fed_core::records::NodeState;

    use super::*;

    pub(crate) fn node(id: u64, sip_address: &str, capabilities: &[&str]) -> Node {
        Node {
            id: NodeId(id),
            name: format!("n{id}"),
            peer_address: "192.0.2.9:7401".to_owned(),
            client_address: "192.0.2.9:7400".to_owned(),
            sip_address: sip_address.to_owned(),
            asterisk_version: Some("22.0.0".to_owned()),
            capabilities: capabilities.iter().map(ToString::to_string).collect(),
            state: NodeState::Up,
            weight: 100,
            zone: None,
        }
    }
}
