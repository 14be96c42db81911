//! A listener that asks who comes, counts, and lets nobody wait for somebody slow.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fed_machine::ids::NodeId;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered, Stream};
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_rustls::TlsAcceptor;

use super::client_certificate::fingerprint_of;
use super::connection::{Caller, Connection};
use super::credentials::is_newcomers;
use super::guests::{Guests, Seat, Standing};
use super::{Keyring, Security, name_in};
use crate::platform::net::{self, Listener};

/// How often connections of nodes that are gone are looked for.
const SWEEP: Duration = Duration::from_millis(500);
/// Pause after the system could not accept, which is mostly for want of file descriptors.
const BREATH: Duration = Duration::from_millis(50);

/// Tells whether a node was removed, so that its connections are closed.
pub type Gone = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// The connection limits of a [listener](Door). The defaults suit peer traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Connections in all. Default 2,048.
    pub connections: usize,
    /// Connections of one node. Default 64.
    pub connections_per_node: usize,
    /// Connections without a certificate from one [network](super::network_of). Default 8.
    pub strangers_per_network: usize,
    /// Of those, connections not yet [authenticated](super::Visit::make_known). A further one evicts the oldest.
    /// Default 8.
    pub unknown_per_network: usize,
    /// Handshakes in progress. A further one evicts the oldest of the busiest network. Default 256.
    pub arriving: usize,
    /// Handshakes in progress from one network. A further one evicts the oldest. Default 128.
    pub arriving_per_network: usize,
    /// The handshake timeout. Default 3 s.
    pub arrive_within: Duration,
    /// The bytes and the time allowed to an unauthenticated connection without a certificate. `None` treats it as
    /// authenticated. Default 64 KiB and 30 s, which suffices to join.
    pub stranger: Option<(usize, Duration)>,
    /// Whether [self-signed certificates](super::ClientCertificate) are accepted. Such a connection still counts as
    /// unauthenticated. Default `false`.
    pub self_signed: bool,
}

impl Limits {
    /// Where nobody shows a certificate and all are members: [`Security::Plaintext`] between nodes.
    pub(crate) fn without_certificates() -> Self {
        Self {
            strangers_per_network: usize::MAX,
            unknown_per_network: usize::MAX,
            stranger: None,
            ..Self::default()
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 2048,
            connections_per_node: 64,
            strangers_per_network: 8,
            unknown_per_network: 8,
            arriving: 256,
            arriving_per_network: 128,
            arrive_within: Duration::from_secs(3),
            stranger: Some((64 << 10, Duration::from_secs(30))),
            self_signed: false,
        }
    }
}

/// A TLS listener with client authentication and connection limits.
pub struct Door {
    listener: Listener,
    limits: Limits,
    tls: Option<(TlsAcceptor, Keyring)>,
    gone: Gone,
    guests: Arc<Guests>,
    arriving: FuturesUnordered<BoxFuture<'static, Option<Connection>>>,
    sweep: Interval,
}

impl std::fmt::Debug for Door {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Door")
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

impl Door {
    /// Listens on `host:port`, and offers `protocols` through ALPN. The connections of a node are closed within a
    /// second after `gone` becomes true for it.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub async fn open(
        address: &str,
        security: &Security,
        protocols: &[&[u8]],
        limits: Limits,
        gone: Gone,
    ) -> io::Result<Self> {
        Self::around(Listener::bind(address).await?, security, protocols, limits, gone)
    }

    pub(crate) fn around(
        listener: Listener,
        security: &Security,
        protocols: &[&[u8]],
        limits: Limits,
        gone: Gone,
    ) -> io::Result<Self> {
        let tls = match security {
            Security::Plaintext => None,
            Security::Tls(keyring) => {
                let config: Arc<ServerConfig> = keyring
                    .serving(protocols, limits.self_signed)
                    .map_err(io::Error::other)?;
                Some((TlsAcceptor::from(config), keyring.clone()))
            }
        };
        let mut sweep = tokio::time::interval(SWEEP);
        sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Self {
            listener,
            limits,
            tls,
            gone,
            guests: Arc::default(),
            arriving: FuturesUnordered::new(),
            sweep,
        })
    }

    /// The bound address.
    ///
    /// # Errors
    /// If the system call fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Waits for the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> Connection {
        loop {
            tokio::select! {
                Some(arrived) = self.arriving.next() => {
                    if let Some(connection) = arrived {
                        return connection;
                    }
                }
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, from)) => {
                        if let Some(connection) = self.greet(stream, from) {
                            return connection;
                        }
                    }
                    Err(error) => {
                        tracing::warn!(%error, "a connection could not be accepted");
                        tokio::time::sleep(BREATH).await;
                    }
                },
                _ = self.sweep.tick() => self.sweep_out(),
            }
        }
    }

    /// The stream of accepted connections.
    pub fn incoming(self) -> impl Stream<Item = io::Result<Connection>> {
        stream::unfold(self, |mut door| async {
            let connection = door.accept().await;
            Some((Ok(connection), door))
        })
    }

    /// Cuts off the nodes that are gone, and those whom only an authority let in that is believed no more.
    fn sweep_out(&self) {
        let current = self.tls.as_ref().map(|(_, keyring)| keyring.current());
        let believed = |authority| current.as_ref().is_none_or(|current| current.believes(authority));
        self.guests
            .cut(|node, authority| (self.gone)(node) || !believed(authority));
    }

    /// One has come; it is returned at once when nothing has to be asked.
    fn greet(&mut self, stream: net::Stream, from: SocketAddr) -> Option<Connection> {
        let Some(seat) = self.guests.arrive(from.ip(), &self.limits) else {
            tracing::debug!(%from, "connection closed: too many connections");
            return None;
        };
        let Some((tls, keyring)) = &self.tls else {
            let settled = seat.settle(Standing::Stranger, &self.limits);
            return settled.then(|| limited(Connection::plain(stream, from, seat), &self.limits));
        };
        let keys = (tls.clone(), keyring.clone());
        let arrival = arrive(keys, stream, from, seat, self.limits, self.gone.clone());
        self.arriving.push(Box::pin(arrival));
        None
    }
}

async fn arrive(
    (tls, keyring): (TlsAcceptor, Keyring),
    stream: net::Stream,
    from: SocketAddr,
    seat: Seat,
    limits: Limits,
    gone: Gone,
) -> Option<Connection> {
    let shaken = tokio::select! {
        shaken = tokio::time::timeout(limits.arrive_within, tls.accept(stream)) => shaken,
        () = seat.cut.cancelled() => {
            tracing::debug!(%from, "connection closed: evicted by newer connections");
            return None;
        }
    };
    let stream = match shaken {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            tracing::debug!(%from, %error, "connection closed: TLS handshake failed");
            return None;
        }
        Err(_) => {
            tracing::debug!(%from, "connection closed: TLS handshake timed out");
            return None;
        }
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let shown = chain.first();
    let name = shown.and_then(|certificate| name_in(certificate));
    // What names no node, or was signed by nobody who is believed, is nobody's here.
    let authority = name.and_then(|_| keyring.current().standing_for(chain, UnixTime::now()));
    let name = name.filter(|_| authority.is_some());
    // One that was removed may ask why, and gets no more than that.
    let member = name.filter(|name| !gone(name.node));
    let standing = match member.zip(authority) {
        Some((name, authority)) => Standing::Node(name, authority),
        None => Standing::Stranger,
    };
    if !seat.settle(standing, &limits) {
        tracing::debug!(%from, ?name, "connection closed: too many connections of this kind");
        return None;
    }
    let caller = Caller {
        name,
        authority,
        certificate: shown.map(|certificate| fingerprint_of(certificate)),
        newcomer: shown.is_some_and(is_newcomers),
        secure: true,
        address: from,
    };
    let renewable = keyring
        .current()
        .renewable(chain, SystemTime::now())
        .filter(|_| name.is_none());
    let mut connection = Connection::tls(stream, caller, seat);
    connection.renewable = renewable;
    Some(if member.is_some() {
        connection
    } else {
        limited(connection, &limits)
    })
}

/// A stranger's connection.
fn limited(mut connection: Connection, limits: &Limits) -> Connection {
    if let Some((bytes, stay)) = limits.stranger {
        connection.limit(bytes, stay);
    }
    connection
}
