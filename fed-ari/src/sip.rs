//! The SIP message parser shared by the redirect server and the simulator, and an OPTIONS probe.

mod message;

use std::{
    hash::{BuildHasher, RandomState},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use fed_core::ids::NodeId;
use tokio::{net::UdpSocket, time::timeout};

pub use self::message::{Message, head_end};
use crate::{names::contact_mark, port::MapPort};

/// Asks over UDP, once (OPTIONS, RFC 3261, 11). True for an answer that begins so, such as `SIP/2.0 ` for any, within that time.
///
/// # Errors
/// Where the question cannot be sent, or this host is told that nobody is there.
pub async fn answers(server: SocketAddr, expected: &[u8], within: Duration) -> io::Result<bool> {
    ask(server, None, expected, within).await
}

/// Whether another node's Asterisk gives any answer to the node `from`. Without that node's mark, it would log the
/// request as a stranger's, which fail2ban counts.
///
/// # Errors
/// As [`answers`].
#[doc(hidden)]
pub async fn answers_node(server: SocketAddr, from: NodeId, within: Duration) -> io::Result<bool> {
    ask(server, Some(from), b"SIP/2.0 ", within).await
}

async fn ask(server: SocketAddr, from: Option<NodeId>, expected: &[u8], within: Duration) -> io::Result<bool> {
    let any: SocketAddr = match (server, server.ip().is_loopback()) {
        (SocketAddr::V6(_), true) => (Ipv6Addr::LOCALHOST, 0).into(),
        (SocketAddr::V6(_), false) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        (SocketAddr::V4(_), true) => (Ipv4Addr::LOCALHOST, 0).into(),
        (SocketAddr::V4(_), false) => (Ipv4Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(server).await?;
    let own = socket.local_addr()?;
    // Different each time: an answer to an earlier question is not taken for one to this.
    let id = RandomState::new().hash_one(own);
    let contact = from.map_or_else(String::new, |node| {
        format!("Contact: <sip:{}@{own}>\r\n", contact_mark(node))
    });
    let request = format!(
        "OPTIONS sip:{server} SIP/2.0\r\nVia: SIP/2.0/UDP {own};branch=z9hG4bK{id:016x}\r\nMax-Forwards: 1\r\n{contact}\
         From: <sip:fed-node@{own}>;tag={id:016x}\r\nTo: <sip:{server}>\r\nCall-ID: {id:016x}@fed-node\r\nCSeq: 1 OPTIONS\r\nContent-Length: 0\r\n\r\n"
    );
    socket.send(request.as_bytes()).await?;
    let mut answer = [0; 1500];
    match timeout(within, socket.recv(&mut answer)).await {
        Ok(Ok(length)) => {
            let answer = &answer[..length];
            let status = Message::parse(answer).and_then(|message| message.status());
            Ok(status.is_some() && answer.starts_with(expected))
        }
        Ok(Err(error)) => Err(error),
        Err(_) => Ok(false),
    }
}

/// Whether a node's Asterisk answers, asked so often; true where nobody knows where it is.
pub(crate) async fn node_answers(port: &dyn MapPort, node: NodeId, tries: usize, within: Duration) -> bool {
    for _ in 0..tries {
        match probe_node(port, node, within).await {
            Ok(true) => return true,
            Ok(false) => {}
            Err(_) => tokio::time::sleep(within + port.round_trip(node)).await,
        }
    }
    false
}

/// One attempt of [`node_answers`]. It fails at once if the network rejects the request.
pub(crate) async fn probe_node(port: &dyn MapPort, node: NodeId, within: Duration) -> io::Result<bool> {
    let Some(server) = address_of(port, node).await else {
        return Ok(true);
    };
    answers_node(server, port.here(), within + port.round_trip(node)).await
}

/// Where a node's Asterisk receives SIP.
pub(crate) async fn address_of(port: &dyn MapPort, node: NodeId) -> Option<SocketAddr> {
    let record = port.local().view().node(node).ok()??;
    tokio::net::lookup_host(&record.value.sip_address).await.ok()?.next()
}

/// The address at which this host reaches a socket that is bound to `address`.
pub(crate) fn reachable(address: std::net::SocketAddr) -> std::net::SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    }
}
