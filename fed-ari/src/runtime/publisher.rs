//! Sets device and mailbox states in this node's Asterisk by SIP PUBLISH, which neither ARI nor AMI can do.

use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tokio::{net::UdpSocket, time::timeout};

use super::Fault;
use crate::{
    ami::Ami,
    client::{AriClient, ObjectType},
    digest::{md5_hex, random_hex},
    names::{PUBLISHER, PUBLISHER_SOURCE},
    sip::Message,
    sip::reachable,
};

/// Asterisk keeps one state per device and entity id, and shows the busiest.
const ENTITY_ID: &str = "02:66:65:64:00:01";

/// Asterisk accepts a nonce for 32 s.
const NONCE_LIFETIME: Duration = Duration::from_secs(25);

const RETRANSMIT: Duration = Duration::from_millis(500);
const TRANSMISSIONS: usize = 10;

/// The credentials of the publishing endpoint. They last for one AMI connection and are never stored.
pub(super) struct Account<'a> {
    ari: &'a AriClient,
    ami: &'a Ami,
    ha1: String,
    /// Asterisk refuses one of two concurrent requests to create an object.
    pushing: tokio::sync::Mutex<()>,
}

impl<'a> Account<'a> {
    pub(super) fn new(ari: &'a AriClient, ami: &'a Ami) -> Self {
        Self {
            ari,
            ami,
            ha1: random_hex(),
            pushing: tokio::sync::Mutex::default(),
        }
    }

    pub(super) async fn publisher(&self) -> Result<Publisher, Fault> {
        let transports = self.ami.command("pjsip show transports").await?;
        let server = udp_transport(&transports).ok_or("pjsip.conf has no UDP transport")?;
        let auth = [
            ("auth_type", "md5"),
            ("username", PUBLISHER),
            ("realm", PUBLISHER),
            ("md5_cred", self.ha1.as_str()),
        ];
        let _pushing = self.pushing.lock().await;
        self.ari.put_object(ObjectType::Auth, PUBLISHER, &auth).await?;
        let source: IpAddr = if server.is_ipv4() {
            PUBLISHER_SOURCE.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        };
        Ok(Publisher {
            socket: UdpSocket::bind((source, 0)).await?,
            server,
            ha1: self.ha1.clone(),
            authorization: (String::new(), Instant::now()),
        })
    }
}

/// The address of a UDP transport, preferring IPv4 and a wildcard.
fn udp_transport(listing: &str) -> Option<SocketAddr> {
    udp_transports(listing).into_iter().min().map(reachable)
}

/// Where the UDP transports in the output of `pjsip show transports` are bound.
pub(crate) fn udp_transports(listing: &str) -> Vec<SocketAddr> {
    let bound = listing
        .lines()
        .filter_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["Transport:", .., "udp", _, _, address] => address.parse::<SocketAddr>().ok(),
            _ => None,
        });
    bound.collect()
}

/// Sends one request at a time, which keeps the states of a device in order.
pub(super) struct Publisher {
    socket: UdpSocket,
    server: SocketAddr,
    ha1: String,
    /// The header line for the latest challenge, and when that arrived.
    authorization: (String, Instant),
}

impl Publisher {
    pub(super) async fn device_state(&mut self, device: &str, state: &str) -> Result<(), Fault> {
        let body = json!({ "type": "devicestate", "device": device, "state": state, "cachable": 1, "eid": ENTITY_ID });
        self.publish("asterisk-devicestate", &body).await
    }

    pub(super) async fn mailbox_state(&mut self, mailbox: &str, (new, old): (u32, u32)) -> Result<(), Fault> {
        let body = json!({ "type": "mailboxstate", "uniqueid": mailbox, "new": new, "old": old, "eid": ENTITY_ID });
        self.publish("asterisk-mwi", &body).await
    }

    /// Waits for any response to a request that changes nothing. On a publisher of its own, that is a challenge.
    pub(super) async fn probe(&self) -> Result<(), Fault> {
        self.transact("fed-probe", "").await.map(drop)
    }

    async fn publish(&mut self, event: &str, body: &Value) -> Result<(), Fault> {
        if self.authorization.1.elapsed() > NONCE_LIFETIME {
            self.authorization.0.clear();
        }
        let body = body.to_string();
        let mut response = self.transact(event, &body).await?;
        if response.status() == Some(401) {
            self.authorization = (self.authorize(response.get("WWW-Authenticate")), Instant::now());
            response = self.transact(event, &body).await?;
        }
        match response.status() {
            Some(200) => Ok(()),
            _ => Err(format!("Asterisk answered PUBLISH with {:?}", response.start_line()).into()),
        }
    }

    fn uri(&self) -> String {
        format!("sip:{PUBLISHER}@{}", self.server)
    }

    fn authorize(&self, challenge: &str) -> String {
        let after_name = challenge.split_once("nonce=\"").unwrap_or_default().1;
        let (nonce, uri) = (after_name.split('"').next().unwrap_or_default(), self.uri());
        let response = md5_hex(&format!("{}:{nonce}:{}", self.ha1, md5_hex(&format!("PUBLISH:{uri}"))));
        format!(
            "Authorization: Digest username=\"{PUBLISHER}\", realm=\"{PUBLISHER}\", nonce=\"{nonce}\", uri=\"{uri}\", \
             response=\"{response}\", algorithm=MD5\r\n"
        )
    }

    async fn transact(&self, event: &str, body: &str) -> Result<Message, Fault> {
        let (id, uri, local) = (random_hex(), self.uri(), self.socket.local_addr()?);
        // The state outlives the publication, which Asterisk would otherwise keep in memory for an hour.
        let request = format!(
            "PUBLISH {uri} SIP/2.0\r\nVia: SIP/2.0/UDP {local};rport;branch=z9hG4bK{id}\r\nMax-Forwards: 1\r\n\
             From: <{uri}>;tag={id}\r\nTo: <{uri}>\r\nCall-ID: {id}\r\nCSeq: 1 PUBLISH\r\n{}Event: {event}\r\n\
             Expires: 1\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.authorization.0,
            body.len()
        );
        for _ in 0..TRANSMISSIONS {
            self.socket.send_to(request.as_bytes(), self.server).await?;
            if let Ok(response) = timeout(RETRANSMIT, self.response(&id)).await {
                return response;
            }
        }
        Err(format!("Asterisk does not answer PUBLISH at {}", self.server).into())
    }

    async fn response(&self, call_id: &str) -> Result<Message, Fault> {
        let mut buffer = vec![0; 2_048];
        loop {
            let (length, _) = self.socket.recv_from(&mut buffer).await?;
            if let Some(message) = Message::parse(&buffer[..length])
                && message.get("Call-ID") == call_id
                && message.status() >= Some(200)
            {
                return Ok(message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::udp_transport;

    #[test]
    fn a_udp_transport_is_reached_where_it_is_bound() {
        let mut listing = String::new();
        for (line, expected) in [
            ("udp  tcp  0  0  0.0.0.0:5060", ""),
            ("v6  udp  0  0  [::]:5061", "[::1]:5061"),
            ("my lan  udp  3  96  10.0.0.1:5062", "10.0.0.1:5062"),
            ("any  udp  0  0  0.0.0.0:5063", "127.0.0.1:5063"),
        ] {
            listing += &format!("Transport:  {line}\n");
            assert_eq!(udp_transport(&listing), expected.parse().ok(), "{line}");
        }
    }
}
