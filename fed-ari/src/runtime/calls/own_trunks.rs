//! Finds out how this Asterisk identifies requests, and whether calls from other servers arrive on the administrator's
//! own trunks. Such a leg cannot be hooked later.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use fed_core::{ids::NodeId, records::Node};
use futures::future::join_all;
use ipnet::IpNet;
use parking_lot::Mutex;
use tokio::{net::lookup_host, sync::watch, time::timeout};

use crate::{
    ami::{Ami, AmiError},
    names::{PREFIX, identify},
    runtime::{Fault, Services, config_file::unless_refused},
    trunk_marks,
};

const LOOKUP: Duration = Duration::from_secs(1);

/// A node's record holds at most 64 capabilities.
const MOST_RESOLVED: usize = 32;

#[derive(Default)]
struct Found {
    capabilities: watch::Sender<Option<Vec<String>>>,
    interceptors: Mutex<BTreeMap<NodeId, String>>,
}

/// What an Asterisk has loaded to find the endpoint of a request.
#[derive(Debug, Default)]
pub(crate) struct Identification {
    /// The identifiers in their order, which only a restart changes.
    order: Vec<String>,
    identifies: Vec<Identify>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Identify {
    id: String,
    endpoint: String,
    /// Each with whether it matches or is an exception. The last one that holds an address decides.
    networks: Vec<(IpNet, bool)>,
    pub(crate) has_header: bool,
}

impl Identify {
    pub(crate) fn has_addresses(&self) -> bool {
        !self.networks.is_empty()
    }

    /// Ports are ignored: Asterisk 16 tries identifies in no useful order, so any overlap sends some calls astray.
    fn matches(&self, address: &IpAddr) -> bool {
        let last = self.networks.iter().rfind(|(network, _)| network.contains(address));
        last.is_some_and(|(_, matches)| *matches)
    }
}

impl Identification {
    pub(crate) async fn read(ami: &Ami) -> Result<Self, AmiError> {
        let order = unless_refused(ami.command("pjsip show identifiers").await)?;
        let identifies = unless_refused(ami.command("pjsip show identifies").await)?;
        Ok(Self::parse(&order.unwrap_or_default(), &identifies.unwrap_or_default()))
    }

    pub(crate) fn parse(order: &str, listing: &str) -> Self {
        let network = |text: &str| {
            let (address, bits) = text.trim_start_matches('!').split_once('/')?;
            let with_port = address.parse().map(|address: SocketAddr| address.ip());
            let network = IpNet::new(with_port.or(address.parse::<IpAddr>()).ok()?, bits.parse().ok()?);
            Some((network.ok()?, !text.starts_with('!')))
        };
        let mut identifies = Vec::<Identify>::new();
        for (label, value) in listing.lines().filter_map(|line| line.split_once(':')) {
            match (label.trim(), value.trim(), identifies.last_mut()) {
                ("Identify", value, _) if !value.starts_with('<') => {
                    let (id, endpoint) = value.split_once('/').unwrap_or((value, ""));
                    identifies.push(Identify {
                        id: id.to_owned(),
                        endpoint: endpoint.to_owned(),
                        ..Identify::default()
                    });
                }
                // Asterisk 16 has one label for both.
                ("Match" | "Header", value, Some(identify)) if value.contains(": ") => identify.has_header = true,
                ("Match", value, Some(identify)) => identify.networks.extend(network(value)),
                _ => {}
            }
        }
        // Skips the heading, and the nameless identifier of outbound registrations, which needs a `line` parameter.
        let names = order.lines().map(str::trim);
        let order = names.filter(|name| !name.is_empty() && !name.contains(' '));
        Self {
            order: order.map(str::to_owned).collect(),
            identifies,
        }
    }

    pub(crate) fn is_header_first(&self) -> bool {
        self.order.first().is_some_and(|name| name == "header")
    }

    /// Whether an identify by address wins over an endpoint's user name.
    pub(crate) fn is_address_before_name(&self) -> bool {
        let first = self.order.iter().find(|name| *name == "ip" || *name == "username");
        first.is_some_and(|name| name == "ip")
    }

    pub(crate) fn of_trunk(&self, trunk: &str) -> Option<&Identify> {
        self.identifies.iter().find(|found| found.id == identify(trunk))
    }

    /// The administrator's endpoint whose identify matches one of these addresses.
    pub(crate) fn own_endpoint(&self, addresses: &[IpAddr]) -> Option<&str> {
        let mut own = self.own();
        let found = own.find(|identify| addresses.iter().any(|address| identify.matches(address)));
        found.map(|identify| identify.endpoint.as_str())
    }

    fn own(&self) -> impl Iterator<Item = &Identify> {
        let is_own = |found: &&Identify| !found.id.starts_with(&identify("")) && !found.endpoint.starts_with(PREFIX);
        self.identifies.iter().filter(is_own)
    }
}

/// The sorted addresses of `host:port`. `None` if the resolver is too slow to tell.
pub(crate) async fn resolve(address: &str) -> Option<Vec<IpAddr>> {
    let found = timeout(LOOKUP, lookup_host(address)).await.ok()?;
    let addresses = BTreeSet::from_iter(found.into_iter().flatten().map(|address| address.ip()));
    Some(Vec::from_iter(addresses))
}

/// The capabilities of [`trunk_marks::READS`], and the endpoints that take the calls of nodes without a mark.
fn decide(loaded: &Identification, peers: &[(&Node, Vec<IpAddr>)]) -> (Vec<String>, BTreeMap<NodeId, String>) {
    let mut capabilities = Vec::new();
    if loaded.is_header_first() {
        capabilities.push(trunk_marks::READS.to_owned());
        for (node, addresses) in peers {
            let is_named = node.sip_address.parse::<SocketAddr>().is_err();
            if is_named && capabilities.len() + addresses.len() <= 1 + MOST_RESOLVED {
                capabilities.extend(addresses.iter().map(|address| trunk_marks::resolved(node.id, *address)));
            }
        }
    }
    let interceptors = peers
        .iter()
        .filter(|(node, _)| trunk_marks::sources(&capabilities, node).is_none())
        .filter_map(|(node, addresses)| Some((node.id, loaded.own_endpoint(addresses)?.to_owned())))
        .collect();
    (capabilities, interceptors)
}

/// Updates what this node knows, and returns whether an own trunk takes a node's calls. `None` if the resolver is too
/// slow to tell.
pub(super) async fn inspect(services: &Services, ami: &Ami) -> Result<Option<bool>, Fault> {
    let (loaded, found) = (Identification::read(ami).await?, services.state::<Found>());
    let nodes = services.port.local().view().nodes()?;
    let (own, mut others): (Vec<_>, Vec<_>) = nodes
        .iter()
        .map(|node| &node.value)
        .partition(|node| node.id == services.port.here());
    if !loaded.is_header_first() && loaded.own().next().is_none() {
        others.clear();
    }
    let resolved = join_all(others.iter().map(|node| resolve(&node.sip_address))).await;
    let is_complete = resolved.iter().all(Option::is_some);
    let peers = others.into_iter().zip(resolved).map(|(node, addresses)| {
        // A failing resolver must not replace a working trunk.
        let before = || own.first().map(|own| trunk_marks::recorded(&own.capabilities, node.id));
        let addresses = addresses.filter(|all| !all.is_empty()).or_else(before);
        (node, addresses.unwrap_or_default())
    });
    let (capabilities, interceptors) = decide(&loaded, &Vec::from_iter(peers));
    let is_intercepted = !interceptors.is_empty();
    *found.interceptors.lock() = interceptors;
    let now = Some(capabilities);
    found
        .capabilities
        .send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
    Ok((is_complete || is_intercepted).then_some(is_intercepted))
}

impl Services {
    /// This node's capabilities that begin with [`trunk_marks::READS`]; `None` until AMI has told.
    #[doc(hidden)]
    pub fn reads_trunk_marks(&self) -> watch::Receiver<Option<Vec<String>>> {
        self.state::<Found>().capabilities.subscribe()
    }

    /// The administrator's endpoint at which the calls of this node may arrive.
    pub(crate) fn interceptor(&self, node: NodeId) -> Option<String> {
        self.state::<Found>().interceptors.lock().get(&node).cloned()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;
    use crate::trunk_marks::{SENDS, testing::node};

    const HEADER_FIRST: &str = "Identifier Names:   \nname not specified  \nheader              \nip\nusername\n";
    const DEFAULT: &str = "Identifier Names:   \nname not specified  \nip                  \nusername\nheader\n";
    const LISTING: &str = " Identify:  <Identify/Endpoint...>\n      Match:  <criteria...>\n====\n\n \
        Identify:  in/pbx\n      Match: 10.1.0.0/16\n      Match: [2001:db8::2]:5060/128\n      Match: !10.1.2.0/24\n\n \
        Identify:  !fed-visit/fed-visit\n      Match: 192.0.2.1:5060/32\n\n \
        Identify:  ~fed-node-2/fed-node-2\n      Match: 192.0.2.2/32\n     Header: Contact: /:fed-from-2@/\n";

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn only_the_administrators_identifies_count() {
        let loaded = Identification::parse(DEFAULT, LISTING);
        let addresses = ["10.1.0.1", "2001:db8::2", "10.1.2.1", "192.0.2.1", "192.0.2.2"];
        let found = addresses.map(|address| loaded.own_endpoint(&[ip(address)]));
        assert_eq!(found, [Some("pbx"), Some("pbx"), None, None, None]);
        for label in ["Header:", "Match:"] {
            let loaded = Identification::parse(DEFAULT, &LISTING.replace("Header:", label));
            assert!(loaded.of_trunk("fed-node-2").is_some_and(|ours| ours.has_header));
        }
    }

    #[test]
    fn a_peer_is_intercepted_unless_it_sends_a_mark_that_is_read_first() {
        let (reads, pinned) = (trunk_marks::READS, "reads_trunk_mark:2=10.1.0.1");
        for (order, address, sends, capabilities, is_intercepted) in [
            (HEADER_FIRST, "10.1.0.1:5060", true, &[reads][..], false),
            (HEADER_FIRST, "pbx.example:5060", true, &[reads, pinned], false),
            (HEADER_FIRST, "10.1.0.1:5060", false, &[reads], true),
            (DEFAULT, "10.1.0.1:5060", true, &[], true),
            (
                "No such command 'pjsip show identifiers'",
                "10.1.0.1:5060",
                true,
                &[],
                true,
            ),
        ] {
            let node = node(2, address, sends.then_some(SENDS).as_slice());
            let found = decide(&Identification::parse(order, LISTING), &[(&node, vec![ip("10.1.0.1")])]);
            assert_eq!(found.0, capabilities, "{order} {address}");
            assert_eq!(
                found.1.contains_key(&node.id),
                is_intercepted,
                "{order} {address} {sends}"
            );
        }
    }

    #[test]
    fn resolved_addresses_leave_room_in_the_record() {
        let nodes = Vec::from_iter((2..80).map(|id| node(id, "pbx.example:5060", &[])));
        let peers = Vec::from_iter(nodes.iter().map(|node| (node, vec![ip("10.1.0.1")])));
        let (capabilities, _) = decide(&Identification::parse(HEADER_FIRST, ""), &peers);
        assert_eq!(capabilities.len(), 1 + MOST_RESOLVED);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(98), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_listed_network_matches_its_address(address: IpAddr, bits in 0..=32_u8, endpoint in "[a-e][a-z0-9-]{0,9}") {
            let listing = format!(" Identify:  x/{endpoint}\n      Match: {address}/{bits}\n");
            let loaded = Identification::parse("", &listing);
            prop_assert_eq!(loaded.own_endpoint(&[address]), Some(endpoint.as_str()));
        }
    }

    mod fuzz {
        #[test]
        fn damaged_listings_give_identifies_or_nothing() {
            let words = ["Identify:", "Match:", "Header:", "/", "!", "[", "\n"];
            crate::fuzzing::fuzz("own identifies", &[super::LISTING.into()], &words, |bytes| {
                let text = String::from_utf8_lossy(bytes);
                let loaded = super::Identification::parse(&text, &text);
                loaded.own_endpoint(&[super::ip("10.1.0.1")]).is_some()
            });
        }
    }
}
