//! The DNS sockets. hickory's own accept loops limit neither tasks nor connections, which Raft shares with them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_server::net::xfer::Protocol;
use parking_lot::RwLock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::message::{self, MAX_DATAGRAM};
use super::zone::Catalog;
use crate::server::sip::limiter::Limiter;

/// Full UDP responses per second and source. Beyond that, a forged source gains no amplification.
const RATE: u32 = 1_000;
const MAX_CONNECTIONS: usize = 128;
const CONNECTION_LIFETIME: Duration = Duration::from_secs(10);

type Shared = Arc<RwLock<Catalog>>;

#[derive(Default)]
pub(super) struct Listeners {
    open: BTreeMap<SocketAddr, AbortOnDropHandle<((), ())>>,
    /// Addresses whose failure has been logged.
    failed: BTreeSet<SocketAddr>,
}

impl Listeners {
    /// Listens on those of `wanted` that this host has, and on nothing else.
    pub(super) async fn update(&mut self, wanted: BTreeSet<SocketAddr>, catalog: &Shared) {
        self.open.retain(|address, _| wanted.contains(address));
        self.failed.retain(|address| wanted.contains(address));
        for address in wanted {
            if self.open.contains_key(&address) {
                continue;
            }
            match tokio::try_join!(UdpSocket::bind(address), TcpListener::bind(address)) {
                Ok((udp, tcp)) => {
                    tracing::info!(%address, "serving DNS");
                    let both = futures::future::join(serve_udp(udp, catalog.clone()), serve_tcp(tcp, catalog.clone()));
                    self.open.insert(address, AbortOnDropHandle::new(tokio::spawn(both)));
                }
                // A public address in front of NAT.
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
                Err(error) => {
                    if self.failed.insert(address) {
                        tracing::warn!(%address, %error, "cannot serve DNS: free the port, or change the domain's --dns-port");
                    }
                }
            }
        }
    }
}

async fn serve_udp(socket: UdpSocket, catalog: Shared) {
    let (mut limiter, started) = (Limiter::new(RATE, RATE), Instant::now());
    let mut buffer = vec![0; MAX_DATAGRAM.into()];
    loop {
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else {
            continue;
        };
        let response = message::parse(&buffer[..length], client, Protocol::Udp).and_then(|request| {
            if limiter.admit(client.ip(), started.elapsed()) {
                message::respond(&catalog.read(), &request)
            } else {
                message::truncated(&request)
            }
        });
        if let Some(response) = response {
            // The client retransmits.
            let _ = socket.send_to(&response, client).await;
        }
    }
}

/// At the limit a new connection evicts the oldest, so idle connections cannot lock clients out.
async fn serve_tcp(listener: TcpListener, catalog: Shared) {
    let mut connections = VecDeque::new();
    loop {
        let Ok((stream, client)) = listener.accept().await else {
            // Back off: the process may be out of file descriptors.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let served = timeout(CONNECTION_LIFETIME, serve_connection(stream, client, catalog.clone()));
        connections.push_front(AbortOnDropHandle::new(tokio::spawn(served)));
        connections.retain(|connection| !connection.is_finished());
        connections.truncate(MAX_CONNECTIONS);
    }
}

/// Ends at the first error of any kind.
async fn serve_connection(mut stream: TcpStream, client: SocketAddr, catalog: Shared) -> Option<()> {
    loop {
        let length = stream.read_u16().await.ok().filter(|length| *length <= MAX_DATAGRAM)?;
        let mut bytes = vec![0; length.into()];
        stream.read_exact(&mut bytes).await.ok()?;
        let request = message::parse(&bytes, client, Protocol::Tcp)?;
        let response = message::respond(&catalog.read(), &request)?;
        let framed = [&u16::try_from(response.len()).ok()?.to_be_bytes()[..], &response[..]].concat();
        stream.write_all(&framed).await.ok()?;
    }
}
