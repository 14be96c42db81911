//! Finds out whether calls from other servers arrive on the administrator's own trunks. Such a leg cannot be hooked later.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures::future::join_all;
use ipnet::IpNet;
use tokio::time::timeout;

use crate::{
    ami::Ami,
    names::identify,
    runtime::{Fault, Services, config_file::unless_refused},
    sip::address_of,
};

const LOOKUP: Duration = Duration::from_secs(1);

/// `None` if the resolver is too slow to tell.
pub(super) async fn match_a_node(services: &Services, ami: &Ami) -> Result<Option<bool>, Fault> {
    let listing = unless_refused(ami.command("pjsip show identifies").await)?;
    let networks = networks(&listing.unwrap_or_default());
    if networks.is_empty() {
        return Ok(Some(false));
    }
    let (port, nodes) = (&*services.port, services.port.local().view().nodes()?);
    let others = nodes.iter().map(|node| node.value.id).filter(|id| *id != port.here());
    let addresses = timeout(LOOKUP, join_all(others.map(|node| address_of(port, node)))).await;
    let is_matched = |address: &SocketAddr| networks.iter().any(|network| network.contains(&address.ip()));
    Ok(addresses.ok().map(|all| all.iter().flatten().any(is_matched)))
}

/// What the administrator's own identifies match.
fn networks(listing: &str) -> Vec<IpNet> {
    let network = |text: &str| {
        let (address, bits) = text.split_once('/')?;
        let with_port = address.parse().map(|address: SocketAddr| address.ip());
        IpNet::new(with_port.or(address.parse::<IpAddr>()).ok()?, bits.parse().ok()?).ok()
    };
    let own = listing.split("Identify:").map(str::trim_start);
    let lines = own
        .filter(|block| !block.starts_with(&identify("")))
        .flat_map(str::lines);
    lines
        .filter_map(|line| network(line.trim().strip_prefix("Match: ")?))
        .collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_administrators_identifies_count() {
        let listing = " Identify:  <Identify/Endpoint...>\n      Match:  <criteria...>\n====\n\n \
            Identify:  pbx/pbx\n      Match: 10.1.0.0/16\n      Match: [2001:db8::2]:5060/128\n      Match: !10.1.2.0/24\n\n \
            Identify:  ~fed-node-2/fed-node-2\n      Match: 192.0.2.2/32\n";
        let found = Vec::from_iter(super::networks(listing).iter().map(ToString::to_string));
        assert_eq!(found, ["10.1.0.0/16", "2001:db8::2/128"]);
    }
}
