//! Probes which ports respond and which are free.

use std::net::SocketAddr;
use std::time::Duration;

use fed_ari::sip;
use fed_core::ids::NodeId;
use fed_node_base::address::Address;
use fed_node_base::config::Config;
use futures::future::join_all;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::client::access::default_server;
use crate::doctor::{Neighbour, NodeFacts, Port};

/// Longest wait for an answer on this host.
const WITHIN: Duration = Duration::from_secs(1);

/// Every TCP port that the node listens on.
pub(super) async fn listeners(config: &Config) -> Vec<Port> {
    let mut wanted = vec![
        ("peer.listen", config.peer.listen.clone()),
        ("client.listen", config.client.listen.clone()),
        ("redirect.listen", config.redirect.listen.clone()),
        ("agi.listen", config.agi.listen.clone()),
    ];
    wanted.extend(config.metrics.listen.clone().map(|listen| ("metrics.listen", listen)));
    let mut found = Vec::new();
    for (key, address) in wanted.into_iter().filter(|(_, address)| address.port() != 0) {
        found.push(look(key, &address).await);
    }
    found
}

async fn look(key: &'static str, address: &Address) -> Port {
    let mut port = Port {
        key,
        address: address.to_string(),
        answers: false,
        free: false,
    };
    // A wildcard is listened on, but not talked to.
    if let Ok(reached) = default_server(address.clone()).resolve_one().await {
        port.answers = matches!(timeout(WITHIN, TcpStream::connect(reached)).await, Ok(Ok(_)));
    }
    if !port.answers
        && let Ok(own) = address.resolve_one().await
    {
        port.free = TcpListener::bind(own).await.is_ok();
    }
    port
}

/// Whether the redirect server answers OPTIONS over UDP; none where it is to listen nowhere fixed.
pub(super) async fn redirect_answers(config: &Config) -> Option<bool> {
    let listen = &config.redirect.listen;
    if listen.port() == 0 {
        return None;
    }
    let server = default_server(listen.clone()).resolve_one().await.ok()?;
    Some(sip::answers(server, b"SIP/2.0 200", WITHIN).await.unwrap_or(false))
}

/// Where this host's Asterisk was asked, and whether it answers. A NAT router may not pass this host's requests back to
/// it, so an outside address that is silent is left to the other servers' probes.
pub(super) async fn own_sip(advertised: Address, bound: Option<SocketAddr>) -> (String, bool) {
    let answers = speaks_sip(&advertised).await;
    let is_own = async |at: SocketAddr| super::server::is_of_this_host(at.ip()).await;
    match (bound, advertised.resolve_one().await) {
        (Some(bound), Ok(outside)) if !answers && !is_own(outside).await => {
            let inside = default_server(bound.into());
            (
                format!("{inside} ({advertised} is not an address of this host)"),
                speaks_sip(&inside).await,
            )
        }
        _ => (advertised.to_string(), answers),
    }
}

/// Whether something speaks SIP there over UDP, be it to refuse, or takes connections.
async fn speaks_sip(address: &Address) -> bool {
    let Ok(server) = address.resolve_one().await else {
        return false;
    };
    let (udp, tcp) = tokio::join!(
        sip::answers(server, b"SIP/2.0 ", WITHIN),
        timeout(WITHIN, TcpStream::connect(server))
    );
    udp.unwrap_or(false) || matches!(tcp, Ok(Ok(_)))
}

/// The Asterisks of the other nodes that are up and have one. Of a node that is not up, other checks tell.
pub(super) async fn neighbours(node: &NodeFacts) -> Vec<Neighbour> {
    let (own, members) = (node.status.node, &node.status.members);
    let up = |name: &str| {
        members
            .iter()
            .any(|member| member.name == name && member.id != own && member.up)
    };
    let has_none = |name: &str| {
        let answers = node.nodes.iter().filter(|answer| answer.name == name);
        let mut asterisks = answers.filter_map(|answer| answer.about.as_ref()?.asterisk.as_ref());
        asterisks.any(|asterisk| asterisk.version == "none")
    };
    let others = node.sip_addresses.iter();
    let others = others.filter(|(name, _)| up(name) && !has_none(name));
    join_all(others.map(|(name, address)| async {
        let answers = match address.parse::<Address>() {
            Ok(address) => answers_over_udp(&address, NodeId(own)).await,
            Err(_) => false,
        };
        Neighbour {
            name: name.clone(),
            address: address.clone(),
            answers,
        }
    }))
    .await
}

async fn answers_over_udp(address: &Address, from: NodeId) -> bool {
    let Ok(server) = address.resolve_one().await else {
        return false;
    };
    // One of them may be lost on the way.
    for _ in 0..2 {
        if sip::answers_node(server, from, WITHIN).await.unwrap_or(false) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use fed_proto::client as pb;

    use super::*;
    use crate::doctor::facts::testing::facts;

    #[tokio::test]
    async fn only_nodes_with_an_asterisk_are_to_answer_sip() {
        let Ok(mut node) = facts().node else { panic!("a node") };
        assert_eq!(neighbours(&node).await.len(), 1);
        let none = pb::AsteriskStatus {
            version: "none".to_owned(),
            ..pb::AsteriskStatus::default()
        };
        node.nodes[1].about.as_mut().unwrap().asterisk = Some(none);
        assert!(neighbours(&node).await.is_empty());
    }

    #[tokio::test]
    async fn a_port_answers_is_free_or_is_no_address_of_this_host() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: Address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let taken = look("agi.listen", &address).await;
        assert!(taken.answers && !taken.free);
        assert!(speaks_sip(&address).await, "it takes connections");
        assert!(!answers_over_udp(&address, NodeId(1)).await, "it does so over TCP only");
        drop(listener);
        let free = look("agi.listen", &address).await;
        assert!(!free.answers && free.free);
        assert!(!speaks_sip(&address).await);
        let foreign = look("agi.listen", &"192.0.2.1:9".parse().unwrap()).await;
        assert!(!foreign.answers && !foreign.free);
    }
}
