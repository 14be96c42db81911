//! A NOTIFY from fed-node itself, for a phone whose device has been deleted: Asterisk needs an endpoint to send one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use fed_core::features::site::address_of;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::Fault;

/// SIP's timer T1, which doubles with each retransmission.
const FIRST_WAIT: Duration = Duration::from_millis(500);
const TRANSMISSIONS: u32 = 4;

/// `None` for a host name, and for a transport whose connection only Asterisk has.
pub(super) fn udp_address(contact: &str) -> Option<SocketAddr> {
    let contact = contact.to_ascii_lowercase();
    let mut parts = contact.strip_prefix("sip:")?.split(';');
    let port = parts.next()?.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let is_udp = parts.all(|part| part.strip_prefix("transport=").is_none_or(|name| name == "udp"));
    is_udp.then_some(SocketAddr::new(address_of(&contact)?, port.unwrap_or(5060)))
}

/// Succeeds when the phone accepts the event.
pub(super) async fn send(contact: &str, event: &str) -> Result<(), Fault> {
    let phone = udp_address(contact).ok_or("its contact is not a UDP address")?;
    let any: IpAddr = if phone.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(phone).await?;
    let (here, id) = (socket.local_addr()?, rand::random::<u64>());
    let request = format!(
        "NOTIFY {contact} SIP/2.0\r\nVia: SIP/2.0/UDP {here};rport;branch=z9hG4bK{id}\r\nMax-Forwards: 70\r\n\
         From: <sip:fed-node@{here}>;tag={id}\r\nTo: <{contact}>\r\nContact: <sip:fed-node@{here}>\r\n\
         Call-ID: {id}\r\nCSeq: 1 NOTIFY\r\nEvent: {event}\r\nSubscription-State: terminated\r\n\
         Content-Length: 0\r\n\r\n"
    );
    let mut reply = [0; 16];
    for attempt in 0..TRANSMISSIONS {
        socket.send(request.as_bytes()).await?;
        if let Ok(received) = timeout(FIRST_WAIT * (1 << attempt), socket.recv(&mut reply)).await
            && reply[..received?].starts_with(b"SIP/2.0 2")
        {
            return Ok(());
        }
    }
    Err("it did not accept the NOTIFY".into())
}
